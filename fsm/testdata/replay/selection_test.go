package fsm_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

// selection makes a corpus of a transcript. For each feature that any transition shows, it keeps the transition that needs the fewest
// entries before it. A feature is a refusal, the shape of an event, a field of a successful command, or a field in a snapshot.
type selection struct {
	best  map[string]selected
	shown map[int][]string // by position: the features of a transition, without those of its snapshot
}

type selected struct {
	position, depth int
	state           *fsm.State // if its snapshot shows the feature
}

// Refusals that take more than this are of limits, and would be most of the corpus.
const (
	maxRefusalDepth = 50
	maxRefusedBytes = 2048
)

var (
	variablePart = regexp.MustCompile(`"[^"]*"|\S*[0-9/=@]\S*|\b\w\b`)
	detailName   = regexp.MustCompile(`\b\w+=`)
)

func (s *selection) offer(o fsm.Observed, position, depth int) {
	shows := func(state *fsm.State) func(string) {
		return func(feature string) {
			if state == nil {
				s.shown[position] = append(s.shown[position], feature)
			}
			if best, known := s.best[feature]; !known || depth < best.depth {
				s.best[feature] = selected{position, depth, state}
			}
		}
	}
	if o.Result.Code != fsm.CodeOK && (depth > maxRefusalDepth || len(o.Entry) > maxRefusedBytes) {
		return
	}
	e, _ := fsm.DecodeEntry(o.Entry) // bytes that are no entry have no action
	action := fsm.ActionOf(e.Command)
	words := strings.Fields(variablePart.ReplaceAllString(o.Result.Message, ""))
	shows(nil)(fmt.Sprint(action, o.Result.Code, o.Result.Barrier != 0, len(o.Events) > 0, words[:min(len(words), 4)]))
	shows(nil)(fmt.Sprint("repeat ", o.Result.Repeat))
	for _, e := range o.Events {
		states := variablePart.ReplaceAllString(e.From+" > "+e.To, "")
		shows(nil)(fmt.Sprint(action, e.Action, states, detailName.FindAllString(e.Detail, -1), e.Reason != "", e.Command != nil))
	}
	if o.Result.Code != fsm.CodeOK {
		return
	}
	fieldPaths(string(action), o.Entry[8:], shows(nil))
	if len(o.Events) == 0 && o.After.Digest()[0]%4 != 0 {
		return
	}
	snapshotPaths(o.After, shows(o.After))
}

// snapshotPaths yields the fields that the records of a state's snapshot have.
func snapshotPaths(state *fsm.State, yield func(string)) {
	_, rest, _ := bytes.Cut(snapshotBytes(state), []byte("\n"))
	for size := binary.BigEndian.Uint32(rest); size > 0; size = binary.BigEndian.Uint32(rest) {
		fieldPaths(fmt.Sprint("kind ", rest[8]), rest[9:8+size], yield)
		rest = rest[8+size:]
	}
}

// fieldPaths yields the numbers that lead to each field of a CBOR value.
func fieldPaths(path string, value []byte, yield func(string)) {
	const array, object = 4, 5 // major types
	yield(path)
	var items []cbor.RawMessage
	var fields map[int]cbor.RawMessage
	switch {
	case value[0]>>5 == array && cbor.Unmarshal(value, &items) == nil:
		for _, item := range items {
			fieldPaths(path, item, yield)
		}
	case value[0]>>5 == object && cbor.Unmarshal(value, &fields) == nil:
		for number, field := range fields {
			fieldPaths(fmt.Sprint(path, ".", number), field, yield)
		}
	}
}

// of returns the selected transitions with those that lead to them.
func (s *selection) of(all []recordedTransition) (kept []recordedTransition) {
	keep := make([]bool, len(all))
	// The longest logs come first, because they show the features of many shorter ones.
	chosen := slices.SortedFunc(maps.Keys(s.best), func(a, b string) int {
		return cmp.Or(s.best[b].depth-s.best[a].depth, strings.Compare(a, b))
	})
	covered := map[string]bool{}
	for _, feature := range chosen {
		one := s.best[feature]
		if covered[feature] {
			continue
		}
		if one.state != nil {
			all[one.position].Snapshot = snapshotBytes(one.state)
			snapshotPaths(one.state, func(path string) { covered[path] = true })
		}
		for at := one.position; at >= 0 && !keep[at]; at = all[at].parent {
			keep[at] = true
			for _, also := range s.shown[at] {
				covered[also] = true
			}
		}
	}
	for at, tr := range all {
		if keep[at] {
			kept = append(kept, tr)
		}
	}
	return kept
}
