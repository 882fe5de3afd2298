package fsm_test

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

var (
	recordTo     = flag.String("record", "", "write a transcript of all that the tests apply to this file")
	recordLevel  = flag.Uint("record.level", 1, "the newest feature level that is recorded")
	recordCorpus = flag.Bool("record.corpus", false, "keep only a small selection, see selection_test.go")
	recordSeed   = flag.Uint64("record.seed", 1, "of the mixed sequences")
	recordMixed  = flag.Int("record.mixed", 0, "how many sequences to add that mix the commands of all tests")
	replayFrom   = flag.String("replay", "", "the transcript that TestReplayOfAnotherBuild reads")
	replayLater  = flag.Bool("replay.later", false, "a later build wrote the transcript")
)

func TestMain(m *testing.M) {
	if flag.Parse(); *recordTo == "" {
		os.Exit(m.Run())
	}
	r := &recorder{reached: map[[32]byte]int{}, seen: map[[32]byte]bool{}, samples: map[fsm.Action][]entrySample{}}
	if *recordCorpus {
		r.selection = &selection{map[string]selected{}, map[int][]string{}}
	}
	var second repetition
	fsm.Observe = func(o fsm.Observed) {
		r.observe(o)
		second.follow(o)
	}
	code := m.Run()
	if err := errors.Join(r.mix(), r.write()); err != nil {
		fmt.Println(err)
		code = 1
	}
	os.Exit(code)
}

// recorder makes a transcript. An entry that was applied to the same state before is recorded once.
type recorder struct {
	mu        sync.Mutex
	all       []recordedTransition
	reached   map[[32]byte]int  // for each digest, the position in all that first led to it
	seen      map[[32]byte]bool // hashes of a state and an entry
	samples   map[fsm.Action][]entrySample
	selection *selection // nil: everything is kept
}

type recordedTransition struct {
	transition
	parent, depth int // parent is a position in recorder.all, or -1
}

// entrySample is an entry that succeeded, and the state in which it did.
type entrySample struct {
	id    [32]byte
	state *fsm.State
	entry fsm.Entry
}

const (
	samplesPerAction = 32
	snapshotEvery    = 32 // states, on average
)

var emptyDigest = fsm.New().State().Digest()

func (r *recorder) observe(o fsm.Observed) {
	if uint(o.After.FeatureLevel()) > *recordLevel {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	tr := transition{From: o.Before.Digest(), Index: o.Index, Entry: slices.Clone(o.Entry), Alone: o.Alone, Result: o.Result}
	id := sha256.Sum256(append(fmt.Appendf(nil, "%x %d %t ", tr.From, tr.Index, tr.Alone), tr.Entry...))
	if r.seen[id] {
		return
	}
	r.seen[id] = true
	if _, known := r.reached[tr.From]; !known && tr.From != emptyDigest { // the test restored it, or called TakeAgain
		r.add(transition{To: tr.From, Snapshot: snapshotBytes(o.Before)})
	}
	tr.Result.Message, tr.Events, tr.To = "", hashEvents(o.Events), o.After.Digest()
	if r.selection == nil && tr.To[0]%snapshotEvery == 0 {
		tr.Snapshot = snapshotBytes(o.After)
	}
	r.add(tr)
	// Lower levels have the corpora of their own releases.
	if r.selection != nil && (uint(o.After.FeatureLevel()) == *recordLevel || !o.After.Initialised()) {
		r.selection.offer(o, len(r.all)-1, r.all[len(r.all)-1].depth)
	}
	if e, err := fsm.DecodeEntry(tr.Entry); err == nil && fsm.ActionOf(e.Command) != "" && tr.Result.Code == fsm.CodeOK && !tr.Alone {
		// Those with the lowest hashes are kept, so the samples do not depend on the order in which tests run.
		all := append(r.samples[fsm.ActionOf(e.Command)], entrySample{id, o.Before, e})
		slices.SortFunc(all, func(a, b entrySample) int { return bytes.Compare(a.id[:], b.id[:]) })
		r.samples[fsm.ActionOf(e.Command)] = all[:min(len(all), samplesPerAction)]
	}
}

func (r *recorder) add(tr transition) {
	next := recordedTransition{transition: tr, parent: -1}
	if at, known := r.reached[tr.From]; known {
		next.parent, next.depth = at, r.all[at].depth+1
	} else if tr.restores() {
		next.depth = 50 // a snapshot is about as large as so many entries
	}
	if _, known := r.reached[tr.To]; !known {
		r.reached[tr.To] = len(r.all)
	}
	r.all = append(r.all, next)
}

func snapshotBytes(s *fsm.State) []byte {
	var b bytes.Buffer
	if err := s.WriteSnapshot(&b); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// mix applies random sequences of the commands of all tests to the states of other tests. The generators of the property tests know
// about a third of the commands; here each one is as likely as any other.
func (r *recorder) mix() error {
	samples := map[fsm.Action][]entrySample{}
	for action, all := range r.samples {
		samples[action] = slices.Clone(all)
	}
	actions, random := slices.Sorted(maps.Keys(samples)), rand.New(rand.NewPCG(*recordSeed, 0))
	draw := func() entrySample {
		all := samples[actions[random.IntN(len(actions))]]
		return all[random.IntN(len(all))]
	}
	for range *recordMixed {
		first := draw()
		m, e := fsm.Continue(first.state), first.entry
		for n := range 30 {
			data, err := fsm.EncodeEntry(e)
			if err == nil {
				_, _, err = m.Apply(m.Applied()+1, data)
			}
			if err != nil {
				return fmt.Errorf("a mixed sequence: %w", err)
			}
			e = draw().entry
			e.Time = m.Publish().Time().Add(time.Second << random.IntN(14))
			e.RequestID = requestID(e.Time, n)
		}
	}
	return nil
}

func (r *recorder) write() error {
	all, level := r.all, gzip.BestSpeed
	if r.selection != nil {
		all, level = r.selection.of(all), gzip.BestCompression
	}
	var file bytes.Buffer
	packed, err := gzip.NewWriterLevel(&file, level)
	if err != nil {
		return err
	}
	out := cbor.NewEncoder(packed)
	for _, tr := range all {
		if err := out.Encode(tr.transition); err != nil {
			return err
		}
	}
	if err := packed.Close(); err != nil {
		return err
	}
	return os.WriteFile(*recordTo, file.Bytes(), 0o644)
}

func TestReplayOfAnotherBuild(t *testing.T) {
	all := readTranscript(t, *replayFrom)
	compared, unknown := replayTranscript(t, all, *replayLater)
	continued, succeeded := map[[32]byte]bool{}, map[fsm.Action]int{}
	for _, tr := range all {
		continued[tr.From] = true
	}
	var sequences, entries, refusals, snapshots int
	for _, tr := range all {
		if !continued[tr.To] {
			sequences++
		}
		if tr.Snapshot != nil {
			snapshots++
		}
		if tr.restores() {
			continue
		}
		if entries++; tr.Result.Code != fsm.CodeOK {
			refusals++
		} else {
			succeeded[tr.action()]++
		}
	}
	commands := 0
	for d := range fsm.Deeds() {
		if d.Writes() && succeeded[d.Action] > 0 {
			commands++
		}
	}
	fmt.Printf("%d sequences, %d entries (%d refused), %d snapshots; %d actions succeed; %d of %d transitions are equal, and %d unknown\n",
		sequences, entries, refusals, snapshots, commands, compared, len(all), unknown)
	if testing.Verbose() {
		fmt.Println("successful entries:", succeeded)
	}
	// What follows an unknown entry is not compared either, and must stay rare.
	if compared < (len(all)-unknown)*999/1000 || entries-unknown < 10_000 {
		t.Error("too little was compared")
	}
}
