package fsm_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

// moment is a cluster after one entry.
type moment struct {
	action fsm.Action
	events []fsm.Event
	state  *fsm.State
	facts  facts
}

func (m moment) urgency() fsm.Urgency {
	most := fsm.Incidental
	for _, e := range m.events {
		most = min(most, e.Urgency())
	}
	return most
}

// timeline begins with the moment of a backup.
type timeline []moment

func (h timeline) String() (text string) {
	for _, m := range h[1:] {
		for _, e := range m.events {
			text += fmt.Sprintf("\n  %d %s %s v%d %s %.100s", e.Index, e.Action, e.Subject, e.Version, e.To, e.Detail)
		}
	}
	return text
}

// restoreProperty has the table of DESIGN.md, and the commands that have taken part.
type restoreProperty struct {
	*testing.T
	random  *rand.Rand
	claims  map[fsm.Action]string
	covered map[fsm.Action]bool
	// replayed has the actions that were seen to repeat a restriction.
	replayed map[fsm.Action]bool
}

// TestARestoreLoosensNothingSilently takes random histories, and the entries that each release has recorded, which include ceremonies
// and the reports of nodes.
func TestARestoreLoosensNothingSilently(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := restoreProperty{t, seed.Rand(t), restoreTable(t), map[fsm.Action]bool{}, map[fsm.Action]bool{}}
	p.checkExamples()
	p.checkRareHistories()
	for level := range uint32(fsm.FeatureLevel) {
		start := populated(t, level+1)
		for round := range 8 * len(subjectsOfChange) {
			p.check(p.randomTimeline(*start, subjectsOfChange[round%len(subjectsOfChange)]))
		}
	}
	for _, release := range releases.Upgradable() {
		p.checkRecorded(readTranscript(t, filepath.Join("testdata", release.Corpus(), "entries.cbor.gz")))
	}
	p.requireReplays()
	for d := range fsm.Deeds() {
		if d.Writes() && !p.covered[d.Action] {
			t.Errorf("%s takes no part: add it to subjectsOfChange, and what it decides to factsOf", d.Action)
		}
	}
}

func (p restoreProperty) randomTimeline(s stage, subject func(changer)) timeline {
	s.m, s.log, s.serials = fsm.Continue(s.m.State()), nil, maps.Clone(s.serials)
	c := changer{&s, p.random}
	other := oneOf(c, subjectsOfChange...)
	change := func(times int) {
		for range times {
			if c.IntN(8) == 0 {
				c.raiseTo(min(c.m.State().FeatureLevel()+1, fsm.FeatureLevel))
			}
			oneOf(c, subject, subject, other)(c)
		}
	}
	change(c.IntN(10))
	return p.record(&s, func() { change(1 + c.IntN(16)) })
}

// record takes a backup, and returns the entries that change then applies to the cluster.
func (p restoreProperty) record(s *stage, change func()) timeline {
	h, m := timeline{{state: s.m.State(), facts: factsOf(s.m.State())}}, fsm.Continue(s.m.State())
	s.log = nil
	change()
	for _, entry := range s.log {
		if next, ok := advance(p.T, m, transition{Index: m.Applied() + 1, Entry: entry}); ok {
			next.facts = factsOf(next.state)
			h = append(h, next)
		}
	}
	return h
}

// advance applies an entry, and reports whether it succeeded.
func advance(t *testing.T, m *fsm.Machine, tr transition) (next moment, ok bool) {
	var r fsm.Result
	e, err := fsm.DecodeEntry(tr.Entry)
	switch {
	case tr.restores():
		err = m.Restore(bytes.NewReader(tr.Snapshot))
	case tr.Alone:
		r, next.events = m.ApplyAlone(tr.Index, e)
	default:
		r, next.events, err = m.Apply(tr.Index, tr.Entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	next.action, next.state = tr.action(), m.Publish()
	return next, r.Code == fsm.CodeOK && !tr.restores()
}

// checkRecorded puts a backup before some entries of each command. Time is advanced first, so that what expires is not blamed on them.
func (p restoreProperty) checkRecorded(all []transition) {
	empty := fsm.New().State()
	states, byAction := map[[32]byte]*fsm.State{{}: empty, empty.Digest(): empty}, map[fsm.Action][]timeline{}
	for _, tr := range all {
		before := states[tr.From]
		next, ok := advance(p.T, fsm.Continue(before), tr)
		if states[tr.To] = next.state; ok {
			byAction[next.action] = append(byAction[next.action], timeline{{state: before}, next})
		}
	}
	for _, action := range slices.Sorted(maps.Keys(byAction)) {
		some := byAction[action]
		for _, i := range p.random.Perm(len(some))[:min(len(some), 8)] {
			p.check(withFacts(some[i]))
		}
		if p.isReplayed(action) && !p.replayed[action] && !slices.Contains(withoutFacts, action) {
			p.replayed[action] = slices.ContainsFunc(some, func(h timeline) bool { return p.checkReplay(withFacts(h)) })
		}
	}
}

// withFacts completes the timeline of one recorded entry.
func withFacts(h timeline) timeline {
	h[0].state = h[0].state.At(h[1].state.Time())
	h[0].facts = factsOf(h[0].state)
	h[1].facts = factsOf(h[1].state)
	return h
}

// check restores with each combination of files. Each file ends at a moment of its own.
func (p restoreProperty) check(h timeline) {
	increments, last := []int{0}, len(h)-1
	for i := 1; i <= last; i++ {
		if p.covered[h[i].action] = true; h[i].urgency() == fsm.Administrative {
			increments = append(increments, i)
		}
	}
	if _, mastered := h[0].state.Master(); !mastered {
		return // no backup exists yet
	}
	for i := range last {
		p.checkEntry(h[i : i+2])
		p.checkReplay(h[i : i+2])
	}
	tried := map[restoreFiles]bool{}
	for _, increment := range []int{0, increments[p.random.IntN(len(increments))]} {
		for _, log := range []int{0, p.random.IntN(len(h)), last} {
			for _, files := range []restoreFiles{{}, {restrictions: last}, {restrictions: last, sparse: true}} {
				if files.increment, files.log = increment, log; !tried[files] {
					tried[files] = true
					p.checkRestore(h, files)
				}
			}
		}
	}
}

// checkEntry checks the table's claim about one entry, the rule for increments, and the list of added access.
func (p restoreProperty) checkEntry(h timeline) {
	before, m := h[0], h[1]
	ofNewKey := func(f fact) bool { return f.key != "" && before.state.KeyRecord(f.key) == nil }
	if taken := slices.DeleteFunc(before.facts.looserThan(m.facts), ofNewKey); len(taken) > 0 {
		if strings.HasPrefix(p.claims[m.action], "nothing: ") {
			p.Errorf("DESIGN.md says that %s restricts nothing, but it does: %v%s", m.action, taken, h)
		}
		enrolled := m.state.Factors().CountConfirmed() != before.state.Factors().CountConfirmed()
		if m.urgency() != fsm.Administrative && !enrolled && !slices.ContainsFunc(m.events, fsm.Event.SignedByWallet) {
			p.Errorf("no increment follows %s, which restricts: %v%s", m.action, taken, h)
		}
	}
	given := slices.DeleteFunc(m.facts.looserThan(before.facts), ofNewKey)
	exempt := m.urgency() == fsm.Routine || slices.ContainsFunc(m.events, fsm.Event.AddsIrreplaceableData)
	// A sign-off lets nobody use a key, and an incomplete restore withdraws it. A folder's retirement makes them too.
	exempt = exempt || (len(m.events) > 0 && m.events[0].Action == fsm.ActionSignOff)
	if m.action == fsm.ActionActivate && m.state.Time() == before.state.Time() {
		return // a recorded clock stands still, so the activation looks like part of the creation
	}
	if len(given) > 0 && !exempt && !slices.ContainsFunc(m.events, m.state.AddsAccess) {
		p.Errorf("%s is not listed as added access: %v%s", m.action, given, h)
	}
}

// restoreFiles has the moment at which each file ends; 0 if it is not given.
type restoreFiles struct {
	increment, restrictions, log int
	sparse                       bool // the file of restrictions has only commands, as that of an earlier release
}

// read returns the events of the moment number i that the files have.
func (f restoreFiles) read(h timeline, i int) []fsm.Event {
	return slices.DeleteFunc(slices.Clone(h[i].events), func(e fsm.Event) bool {
		inLog := i <= f.log && (e.MattersToRestore() || e.InWalletHistory())
		inRestrictions := i <= f.restrictions && (len(e.Command) > 0 || !f.sparse && e.MattersToRestore())
		return !inLog && !inRestrictions
	})
}

// checkRestore begins no epoch, whose hold of all keys and wallets would hide every difference.
func (p restoreProperty) checkRestore(h timeline, files restoreFiles) {
	reach := max(files.increment, files.restrictions, files.log)
	lost := fsm.LostLog{Sparse: files.sparse && files.log < reach}
	for i := files.increment + 1; i <= reach; i++ {
		lost.Events = append(lost.Events, files.read(h, i)...)
	}
	m, now := fsm.Continue(h[files.increment].state), h[reach].state.Time()
	done, _, err := m.Replay(now, alice, lost)
	if err != nil {
		p.Fatal(err)
	}
	m.RecountSignatures(m.Publish().Applied()+1, now, m.State(), lost.Events)
	s, named := m.Publish(), map[uint64]bool{}
	for _, e := range done.Lost {
		named[e.Index] = true
	}
	for _, c := range done.Commands {
		named[c.Event.Index] = named[c.Event.Index] || !c.Outcome.Applied && c.Outcome.Why != ""
	}
	restored := factsOf(s)
	if given := givenByReplay(h[files.increment].state.At(now), restored, done); len(given) > 0 {
		p.Errorf("with %+v, the replay gives %+v:%s", files, given, h[files.increment:reach+1])
	}
	for _, f := range restored.looserThan(h[reach].facts) {
		if k := s.KeyRecord(f.key); f.key != "" && (k == nil || s.Cluster().Hold.Holds(k)) {
			continue
		}
		// The entry that took it away last must be named. If the lost cluster never had it, any entry can be the cause.
		first, cause := files.increment+1, reach
		for cause >= first && h[cause-1].facts[f] == h[reach].facts[f] {
			cause--
		}
		if cause >= first && len(files.read(h, cause)) > 0 && p.mustReplay(h[first-1:cause+1], f) && !isMoot(s, f) {
			p.Errorf("with %+v, %+v is looser, although entry %d can be replayed:%s",
				files, f, h[cause].state.Applied(), h[files.increment:reach+1])
			return
		}
		excused := h[cause].action == "cluster.epoch" && f.key != "" // the epoch of a real restore holds the same keys
		for i := first; i <= reach; i++ {
			unrecorded := i > files.log && files.sparse && len(files.read(h, i)) == 0 // the restore warns of such a file
			uncounted := i > files.log && f.key == "hot" && slices.ContainsFunc(h[i].events, fsm.Event.SignedByWallet)
			excused = excused || uncounted || (i == cause || cause < first) && (named[h[i].state.Applied()] || unrecorded)
		}
		if !excused {
			p.Errorf("with %+v, %+v is looser, and entry %d is not named:%s", files, f, h[cause].state.Applied(), h[files.increment:reach+1])
			return
		}
	}
}

// givenByReplay lists what is looser than in the backup, and is not listed as added access. The lost state cannot show this, because
// it has whatever an intruder did.
func givenByReplay(backup *fsm.State, restored facts, done fsm.Replay) []fact {
	return slices.DeleteFunc(restored.looserThan(factsOf(backup)), func(f fact) bool {
		// A replay fills groups for the sake of their denies. What a member may do is a fact of its own.
		return strings.HasPrefix(f.text, "member ") || strings.HasPrefix(f.text, "second factor ") && len(done.Added) > 0
	})
}
