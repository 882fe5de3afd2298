package fsm_test

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

var keptDepth = flag.Int("kept.depth", 4, "how many steps the exhaustive check of kept versions explores")

const (
	// A tick is the unit of time. Each step takes a second, and periods end an hour early, so only whole ticks decide a date.
	tick = 10 * aDay
	// settling is how many ticks the longest lifetime, auto_destroy and the waiting period take, with one to spare.
	settling = 6

	searchedFolder = "f"
	searchedKey    = searchedFolder + "/k"
)

func ticks(n int) time.Duration { return max(time.Duration(n)*tick-time.Hour, 0) }

func ofSearched(a fsm.Action, n fsm.Version, reason string) fsm.ChangeKey {
	return fsm.ChangeKey{Name: searchedKey, Version: n, Action: a, Reason: reason}
}

// The faults that the check tells apart.
const (
	faultNeeded   = "a version is finished or destroyed although it was seen to be needed"
	faultOutlived = "a version is finished or destroyed although it was read after its data lifetime"
	faultUnmoved  = "a range covers a late write that no rewrap has followed"
	faultUnstated = "a version is finished or destroyed without a statement"
	faultOverrule = "a version is destroyed after a hold or a keep, without a person's step in between"
	faultInUse    = "a destruction is accepted without a statement, although the version was used in the last 30 days"
	faultEarly    = "a version is destroyed before the date of its folder's retirement, or after that was cancelled"
	faultDate     = "a version stops or is destroyed on another date than its fate shows"
	faultStays    = "an undisputed version is not finished, is held, or is never destroyed"
)

// world is a state of the real state machine, and what was promised on the way to it.
type world struct {
	*search
	state   *fsm.State
	clock   fsm.Time
	promise promise
	word    [2]lastWord
	calls   [2]lastCalls
	log     []fsm.Event
	path    string
	broken  bool
}

// lastWord is the latest decision about a version, for checkStopsRespected.
type lastWord uint8

const (
	unopposed lastWord = iota
	stopped            // it was held or kept
	ordered            // a person has ordered its destruction by name, which overrules all earlier evidence
)

// search explores every sequence of steps from one state, breadth first.
type search struct {
	t         *testing.T
	class     fsm.Class
	grant     string
	seen      map[[16]byte]bool
	faults    map[string]string // the shortest sequence for each
	as07      bool              // the nodes send what release 0.7 sent
	overruled []string          // every sequence with faultOverrule
	asLevel7  bool              // the promises of level 7 are checked, whatever the level is
	gone      int               // states in which a class or a job has destroyed a version
}

// step changes a world, and reports whether it was possible.
type step struct {
	name string
	do   func(*world) bool
}

func (w *world) fault(what string) {
	// Release 0.7 leaves the oracle's path before it destroys anything, so there only the rule of checkStopsRespected may end a sequence.
	w.broken = w.broken || !w.as07 || what == faultOverrule
	if w.faults[what] == "" {
		w.faults[what] = w.path
	}
}

func (w *world) version(n fsm.Version) *fsm.KeyVersion {
	return w.state.KeyRecord(searchedKey).VersionRecord(n)
}

func (w *world) keeps() bool { return w.state.FeatureLevel() >= fsm.KeptLevel }

// apply reports whether the state machine accepts a command.
func (w *world) apply(c fsm.Command) bool {
	w.clock = w.clock.Add(time.Second)
	m := fsm.Continue(w.state)
	entry := fsm.Entry{Command: c, Actor: alice, RequestID: requestID(w.clock, 0)}.Stamped(w.clock)
	r, events, err := m.Apply(w.state.Applied()+1, encode(w.t, entry))
	if err != nil {
		w.t.Fatalf("%s: %v", w.path, err)
	}
	if r.Code != fsm.CodeOK {
		return false
	}
	w.state = m.Publish()
	w.log = slices.Concat(w.log, events)
	return true
}

func (w *world) report(n fsm.Version, used fsm.UsedVersion) {
	used.Key, used.Version = w.state.KeyRecord(searchedKey).ID, n
	if !w.apply(fsm.RecordUse{Node: w.state.Nodes()[0].ID, Versions: []fsm.UsedVersion{used}}) {
		w.t.Fatalf("%s: a report is refused", w.path)
	}
}

// call reports an operation as a node does.
func (w *world) call(op fsm.Action, n fsm.Version) bool {
	v := w.version(n)
	if v.State >= fsm.StateDestroying {
		return false
	}
	w.promise.call(n, v.State == fsm.StateDestroyScheduled)
	w.object(n)
	w.calls[n-1].any = w.clock
	used := fsm.UsedVersion{At: w.clock.Add(time.Second)}
	switch {
	case !w.state.Permit(op, w.state.KeyRecord(searchedKey), *v, "").Allowed:
		w.refuse(n, fsm.Refusal{})
		return true
	case op == fsm.OpEncrypt:
		used.WroteAt = used.At
		w.promise.write(n)
	case op == fsm.OpRewrap:
		if w.keeps() {
			used.RewrappedAt = used.At
		}
		w.promise.of(n).unmoved = false
		fallthrough
	default:
		w.promise.read(n)
	}
	w.calls[n-1].successful = w.clock
	w.report(n, used)
	return true
}

// refuse reports a refused call if a node would.
func (w *world) refuse(n fsm.Version, r fsm.Refusal) {
	used, send := w.state.Schedule().BuildRefusalReport(r, w.state.KeyRecord(searchedKey), w.version(n), w.clock)
	if w.as07 && r.Searched {
		used = fsm.UsedVersion{Searched: true}
	}
	if send {
		w.report(n, used)
	}
}

// signOffRange reports whether the state machine accepts the range.
func (w *world) signOffRange(below fsm.Version) bool {
	held := [2]bool{w.holdsOrders() && w.version(1).Held != nil, w.holdsOrders() && w.version(2).Held != nil}
	return provided(w.apply(fsm.SignOff{Name: searchedKey, Below: below, Grant: w.grant}), func() { w.promise.signOffRange(below, held) })
}

// trim sends what Vault's API does for min_encryption_version and then for trim. It reports whether a destruction was ordered.
func (w *world) trim(below fsm.Version) (trimmed bool) {
	for n := fsm.Version(1); n < below && below <= w.promise.primary; n++ {
		if w.version(n).State.Doomed() {
			continue
		}
		w.apply(ofSearched(fsm.ActionDeactivate, n, "superseded"))
		if w.apply(fsm.ChangeKey{Name: searchedKey, Version: n, Action: fsm.ActionDestroy, UnlessKept: w.keeps() && !w.as07}) {
			w.promise.of(n).idle = true
			trimmed = true
		}
	}
	return trimmed
}

// destroy deactivates a version if necessary, and orders its destruction.
func (w *world) destroy(order fsm.ChangeKey) bool {
	order.Name, order.Reason = searchedKey, "retired"
	order.Action = fsm.ActionDeactivate
	deactivation := order
	deactivation.Unneeded = false
	w.apply(deactivation)
	order.Action = fsm.ActionDestroy
	return w.apply(order)
}

// pass lets a tick go by, and does the scheduler's work.
func (w *world) pass() bool {
	w.clock = w.clock.Add(tick)
	w.promise.now++
	for range 20 {
		due := w.state.Schedule().Due(w.clock, 1, func(d fsm.Due) bool { return d.Subject != searchedKey })
		if len(due) == 0 {
			return true
		}
		if !w.apply(fsm.ExecuteDue{Due: due[0]}) {
			break
		}
	}
	w.t.Fatalf("%s: a date stays due", w.path)
	return false
}

// provided runs what follows for the promise if a command was accepted.
func provided(accepted bool, follows func()) bool {
	if accepted {
		follows()
	}
	return accepted
}

func versionSteps(n fsm.Version) []step {
	retire := func(w *world, ifFinished bool) bool {
		order := fsm.ChangeKey{Version: n, IfFinished: ifFinished, UnlessKept: w.keeps()}
		old := n < w.promise.primary && !w.version(n).State.Doomed()
		return provided(old && w.destroy(order), func() { w.promise.of(n).idle = !ifFinished })
	}
	return []step{
		{"read", func(w *world) bool { return w.call(fsm.OpDecrypt, n) }},
		{"write", func(w *world) bool { return w.call(fsm.OpEncrypt, n) }},
		{"rewrap", func(w *world) bool { return w.call(fsm.OpRewrap, n) }},
		{"search in vain for", func(w *world) bool {
			v := w.version(n)
			named := w.holdsOrders() && w.promise.of(n).named && !v.DestroyAt.IsZero() && v.State == fsm.StateDestroyScheduled
			return provided(named || (v.SignedOff() && v.State != fsm.StateActive), func() {
				if named {
					w.object(n)
				}
				w.calls[n-1].any = w.clock
				w.promise.search(n, v.State == fsm.StateDestroyScheduled && v.DestroyIfFinished)
				w.refuse(n, fsm.Refusal{Searched: true})
			})
		}},
		{"the job signs off up to", func(w *world) bool { return w.signOffRange(n + 1) }},
		{"trim up to", func(w *world) bool { return w.trim(n + 1) }},
		{"sign off by name", func(w *world) bool {
			return provided(w.apply(fsm.SignOff{Name: searchedKey, Version: n}), func() {
				w.promise.signOffByName(n)
				w.release(n)
			})
		}},
		{"withdraw", func(w *world) bool {
			w.object(n)
			return provided(w.apply(fsm.WithdrawSignOff{Name: searchedKey, Version: n}), func() { w.promise.need(n) })
		}},
		{"cancel", func(w *world) bool {
			return provided(w.apply(ofSearched(fsm.ActionCancelDestroy, n, "")), func() {
				w.promise.need(n)
				e := w.promise.of(n)
				e.named, e.declared, e.idle = false, false, false
			})
		}},
		{"retire if finished", func(w *world) bool { return retire(w, true) }},
		{"retire if idle", func(w *world) bool { return retire(w, false) }},
		{"destroy by name", func(w *world) bool { return w.destroyByName(n, false) }},
		{"declare unneeded and destroy", func(w *world) bool { return w.destroyByName(n, true) }},
	}
}

func allSteps() []step {
	all := []step{
		{"time passes", (*world).pass}, {"retire the folder", (*world).retireFolder}, {"cancel the retirement", (*world).cancelRetirement},
	}
	for _, n := range []fsm.Version{1, 2} {
		for _, s := range versionSteps(n) {
			all = append(all, step{fmt.Sprint(s.name, " ", n), s.do})
		}
	}
	for _, n := range []fsm.Version{1, 3} {
		all = append(all, step{fmt.Sprint("make primary ", n), func(w *world) bool {
			return provided(w.apply(fsm.UpdateKey{Name: searchedKey, Primary: n}), func() { w.promise.setPrimary(n) })
		}})
	}
	for _, n := range []int{0, 1, 3} {
		all = append(all, step{fmt.Sprint("set the lifetime to ", n), func(w *world) bool {
			class := w.class
			class.DataLifetime = ticks(n)
			return provided(n != w.promise.lifetime && w.apply(fsm.UpdateClass{Class: class}), func() { w.promise.setLifetime(n) })
		}})
	}
	return all
}

// after returns the world after a step, judged by the promise, or nil if the step is not possible.
func (w world) after(s step) *world {
	before := w
	w.path += "; " + s.name
	if !s.do(&w) {
		return nil
	}
	w.checkStopsRespected(&before)
	for _, e := range w.log[len(before.log):] {
		switch {
		case e.Version == 0 || e.Version > 2:
		case e.Action == "key.hold" && w.isUnopposed(&before, e.Version):
			w.fault(faultStays)
		case e.Action == "key.hold" && !w.promise.hold(e.Version):
			w.fault(faultStays)
		case e.Action == "key.destroying":
			w.checkDestruction(e.Version)
		}
	}
	w.checkFinished()
	return &w
}

// checkStopsRespected enforces a rule that does not come from the oracle: after a hold or a keep, only a person's step leads to the
// destruction. It takes the state machine's word for what is held or kept, whatever the cause. A person's steps are a sign-off by
// name, a destruction by name, and a longer lifetime that releases the version. From level 7, a call during a wait is a stop as well,
// whatever the state machine says: see object.
func (w *world) checkStopsRespected(before *world) {
	for _, e := range w.log[len(before.log):] {
		switch {
		case e.Version == 0 || e.Version > 2:
		case e.Action == fsm.ActionCancelDestroy && strings.HasSuffix(w.path, "cancel the retirement"): // it restores the earlier terms
		case e.Action == "key.hold" || e.Action == fsm.ActionCancelDestroy:
			w.word[e.Version-1] = stopped
		case e.Action == "key.destroying" && w.word[e.Version-1] == stopped:
			w.fault(faultOverrule)
			w.overruled = append(w.overruled, w.path)
		}
	}
	for _, n := range []fsm.Version{1, 2} {
		switch was, is := before.isKept(n), w.isKept(n); {
		case is && !was && w.word[n-1] != ordered:
			w.word[n-1] = stopped
		case was && !is && w.promise.lifetime > before.promise.lifetime:
			w.release(n)
		}
	}
}

func (w *world) release(n fsm.Version) {
	if w.word[n-1] == stopped {
		w.word[n-1] = unopposed
	}
}

func (w *world) isKept(n fsm.Version) bool {
	return w.state.Schedule().Kept(w.state.KeyRecord(searchedKey), w.version(n)) != nil
}

func (w *world) checkDestruction(n fsm.Version) {
	switch e := w.promise.of(n); {
	case e.named:
	case e.retires() && !e.idle && w.clock.Before(e.retiresAt):
		w.fault(faultEarly)
	case w.promise.finished(n) || (e.idle && !w.promise.kept(n)):
		w.gone++
	default:
		w.fault(w.harm(n))
	}
}

// checkFinished requires that exactly the promised versions are finished.
func (w *world) checkFinished() {
	for _, n := range []fsm.Version{1, 2} {
		v := w.version(n)
		finished := w.state.Schedule().Finish(w.state.KeyRecord(searchedKey), v).Reached(w.clock)
		switch {
		case v.State >= fsm.StateDestroying || finished == w.promise.finished(n):
		case finished:
			w.fault(w.harm(n))
		default:
			w.fault(faultStays)
		}
	}
}

func (w *world) harm(n fsm.Version) string {
	switch e := w.promise.of(n); {
	case e.needed:
		return faultNeeded
	case w.promise.outlived(n):
		return faultOutlived
	case e.unmoved:
		return faultUnmoved
	}
	return faultUnstated
}

// checkFates runs a punctual scheduler on a copy of the world until nothing is due. Each version must stop and be destroyed on the
// dates of its fate and never earlier, and a version without such dates must stay.
func (w world) checkFates() {
	shown := w.state.Schedule().Fates(w.state.KeyRecord(searchedKey), w.clock)
	logged := len(w.log)
	for range 20 {
		due := w.state.Schedule().Due(w.clock.Add(fsm.MaxPeriod), 1, func(d fsm.Due) bool { return d.Subject != searchedKey })
		if len(due) == 0 {
			break
		}
		w.clock = max(w.clock, due[0].At)
		w.apply(fsm.ExecuteDue{Due: due[0]})
	}
	onTime := func(at, date fsm.Time) bool { return at >= date && at.Sub(date) < time.Minute } // each entry takes a second
	for _, e := range w.log[logged:] {
		if f := shown[e.Version-1]; e.Action == fsm.ActionDestroy && e.From != e.To && !onTime(e.Time, f.StopsAt) {
			w.fault(faultDate)
		} else if e.Action == "key.destroying" && !onTime(e.Time, f.DestroyAt) {
			w.fault(faultDate)
		}
	}
	for i, f := range shown {
		if !f.DestroyAt.IsZero() && w.version(fsm.Version(i+1)).State < fsm.StateDestroying {
			w.fault(faultDate)
		}
	}
}

// settle lets time pass without any other step. Each version that is still finished must then be gone, if anything destroys it.
func (w *world) settle() {
	w.checkFates()
	for range settling {
		if w = w.after(step{"time passes", (*world).pass}); w.broken {
			return
		}
	}
	for _, n := range []fsm.Version{1, 2} {
		v := w.version(n)
		destroys := w.class.AutoDestroy != 0 || w.promise.of(n).retires() || v.State == fsm.StateDestroyScheduled
		needsOfficer := w.promise.of(n).interrupted || w.class.AutoDestroy == 0
		excused := needsOfficer && w.state.Schedule().AwaitsOfficer(w.state.KeyRecord(searchedKey), v)
		if destroys && !excused && w.promise.finished(n) && v.State < fsm.StateDestroying {
			w.fault(faultStays)
		}
	}
}

// backup is a world on which a restore has begun a new epoch.
type backup struct {
	*world
	begun    *fsm.State
	complete bool
}

// backups returns the two restores of a world at a time: with and without the custodians' word that their files are complete.
func (w *world) backups(at fsm.Time) (all []backup) {
	for _, complete := range []bool{false, true} {
		s := &stage{t: w.t, m: fsm.Continue(w.state), clock: at, index: w.state.Applied()}
		d := &dialect{stage: s, words: []string{"epoch", "n4", "newcomer"}}
		if complete {
			d.words = append(d.words, "complete")
		}
		if r, _ := s.applyAlone(fsm.Entry{Command: d.epoch(), Actor: alice}); r.Code != fsm.CodeOK {
			w.t.Fatalf("%s: %s", w.path, r.Message)
		}
		all = append(all, backup{w, s.m.State(), complete})
	}
	return all
}

// restore returns the world after the backup was restored with the log of a lost one, and its keys were released.
func (b backup) restore(lost *world) *world {
	w := &world{search: b.search, clock: max(lost.clock, b.begun.Time()).Add(time.Second)}
	w.path = fmt.Sprintf("%s; restore the backup from after [%s] (complete: %t)", lost.path, b.path, b.complete)
	w.promise = b.promise.restore(lost.promise, b.complete)
	w.word = lost.word
	gap := lastCalls{successful: b.begun.Time(), any: b.begun.Time()} // it counts as a use
	w.calls = [2]lastCalls{gap, gap}
	matters := slices.DeleteFunc(slices.Clone(lost.log[len(b.log):]), func(e fsm.Event) bool { return !e.MattersToRestore() })
	m := fsm.Continue(b.begun)
	_, events, err := m.Replay(w.clock, alice, fsm.LostLog{Events: matters})
	if err != nil {
		w.t.Fatalf("%s: %v", w.path, err)
	}
	for _, e := range events {
		if e.Action == fsm.ActionDestroy { // a restore leaves a repeated order to an officer
			w.promise.of(e.Version).named = true
		}
	}
	w.state = m.Publish()
	w.apply(fsm.ReleaseKeys{Name: searchedKey})
	w.continueRetirements()
	w.checkFinished()
	return w
}

// identity is equal for worlds that no later step can tell apart. It has times in ticks, and their order where that matters.
func (w *world) identity() [16]byte {
	in := func(t fsm.Time) int64 {
		if t.IsZero() {
			return -1
		}
		return int64((t.Sub(opening) + tick/2) / tick)
	}
	p := w.promise
	facts := []int64{in(w.state.Cluster().Unaccounted)}
	var text []byte
	for i := range p.versions {
		p.versions[i].logged = evidence{}
		p.versions[i].retiresAt = fsm.Time(in(p.versions[i].retiresAt))
		v := w.version(fsm.Version(i + 1))
		if v.State >= fsm.StateDestroying {
			p.versions[i] = expectation{}
			text = append(text, "gone"...)
			continue
		}
		use, _ := w.state.Ledger().Record(w.state.KeyRecord(searchedKey).ID).Version(v.Version)
		facts = append(facts, in(v.DestroyAt), in(v.ChangedAt), in(v.WrittenAt), in(v.NotBefore), in(use.LastUsed), in(use.LastAsked))
		text = fmt.Append(text, v.State, v.Before, v.Spared, v.DestroyIfFinished, v.DestroyUnlessKept, use.LastUsed > v.NamedAt,
			use.LastUsed > w.state.Cluster().Unaccounted, use.LateWrite > max(use.LastRewrap, v.NamedAt))
		text = fmt.Append(text, v.DestroyUnlessAsked, v.DeclaredUnneeded, v.Objection, in(w.calls[i].successful), in(w.calls[i].any))
		if v.Held != nil {
			text = fmt.Append(text, "held", v.Held.Cause)
		}
		if v.Kept != nil {
			text = fmt.Append(text, "kept", v.Kept.Cause, int(v.Kept.Age.Round(tick)/tick))
		}
		if v.SignOff != nil {
			text = fmt.Append(text, "signed", in(v.SignOff.At), v.SignOff.WithdrawnFor, in(v.SignOff.WaitFrom), in(v.SignOff.DestroyFrom))
		}
	}
	sum := sha256.Sum256(fmt.Append(text, facts, p, w.word))
	return [16]byte(sum[:])
}

// successors yields the worlds after each step. Unless there was a restore before, it also yields those after a restore: of this
// world, with and without one more step in the lost log, and of the first world with the whole log.
func (w *world) successors(first *world, steps []step, yield func(*world)) {
	var backups []backup
	if !w.promise.restored {
		for _, b := range first.backups(w.clock) {
			yield(b.restore(w))
		}
		saved := *w
		saved.promise.versions[0].logged, saved.promise.versions[1].logged = evidence{}, evidence{}
		backups = saved.backups(w.clock.Add(time.Minute))
		for _, b := range backups {
			yield(b.restore(&saved))
		}
	}
	for _, s := range steps {
		next := w.after(s)
		if next == nil {
			continue
		}
		yield(next)
		if next.broken || len(next.log) == len(w.log) || next.promise.now != w.promise.now {
			continue
		}
		for _, b := range backups {
			yield(b.restore(b.after(s)))
		}
	}
}

// explore checks every sequence of so many steps, for a key with three versions.
func explore(t *testing.T, level uint32, class fsm.Class, depth int) *search {
	return firstWorld(t, level, class).explore(depth)
}

func firstWorld(t *testing.T, level uint32, class fsm.Class) *world {
	fsm.WithoutAudit(t)
	s := retiring{cluster(t, true)}
	s.raiseTo(level)
	s.hire(fsm.RoleUser, "job", "b1")
	s.must(fsm.CreateClass{Class: class})
	s.must(fsm.RecordUse{Node: "n1"})
	s.pass(time.Second)
	k := newKey(searchedKey, 1)
	k.Class = class.Name
	s.must(k)
	for n := fsm.Version(2); n <= 3; n++ {
		s.must(fsm.RotateKey{Name: k.Name, ID: k.ID, Version: n, Material: ownMaterial(n)})
	}
	right := allow("job", "sign-off", searchedKey)
	s.must(granting(right))

	all := &search{t: t, class: class, grant: right.ID(), seen: map[[16]byte]bool{}, faults: map[string]string{}}
	return &world{search: all, state: s.m.State(), clock: s.clock, promise: promise{primary: 3}, path: "start"}
}

// take returns the world after the named steps.
func (w *world) take(names ...string) *world {
	steps := allSteps()
	for _, name := range names {
		next := w.after(steps[slices.IndexFunc(steps, func(s step) bool { return s.name == name })])
		if next == nil {
			w.t.Fatalf("%s: the step %q is not possible", w.path, name)
		}
		w = next
	}
	return w
}

func (w *world) explore(depth int) *search {
	first, all, steps := w, w.search, allSteps()
	for frontier := []*world{first}; depth > 0; depth-- {
		var next []*world
		for _, w := range frontier {
			w.successors(first, steps, func(found *world) {
				if id := found.identity(); !found.broken && !all.seen[id] {
					all.seen[id] = true
					found.settle()
					if depth > 1 {
						next = append(next, found)
					}
				}
			})
		}
		frontier = next
	}
	return all
}

// searchedClasses has a class that destroys finished versions by itself, and one in which only jobs and people do.
func searchedClasses() map[string]fsm.Class {
	manual := storing(0)
	manual.MinDestroyWait = ticks(1)
	auto := manual
	auto.ProtectInUse = ticks(1)
	auto.AutoDestroy = ticks(1)
	return map[string]fsm.Class{"auto_destroy": auto, "no protection": manual}
}

func TestEverySequenceKeepsWhatIsNeededAndDestroysTheRest(t *testing.T) {
	depth := *keptDepth
	if testing.Short() {
		depth = 3
	}
	for name, class := range searchedClasses() {
		t.Run(name, func(t *testing.T) {
			found := explore(t, fsm.FeatureLevel, class, depth)
			t.Logf("depth %d: %d states", depth, len(found.seen))
			for fault, path := range found.faults {
				t.Errorf("%s: %s", fault, path)
			}
			if found.gone == 0 {
				t.Error("no sequence destroys a version")
			}
		})
	}
}

func TestTheExhaustiveCheckFindsTheFaultsOfLevel6(t *testing.T) {
	first := firstWorld(t, fsm.KeptLevel, searchedClasses()["no protection"])
	first.asLevel7 = true
	found := first.explore(2)
	for _, fault := range []string{faultInUse, faultOverrule} {
		if t.Logf("%s: %s", fault, found.faults[fault]); found.faults[fault] == "" {
			t.Errorf("it has not found this, only %q", slices.Sorted(maps.Keys(found.faults)))
		}
	}
}

func TestTheExhaustiveCheckFindsTheFaultsOfLevel5(t *testing.T) {
	found := explore(t, 5, searchedClasses()["auto_destroy"], 3)
	for _, fault := range []string{faultNeeded, faultOutlived, faultUnmoved} {
		if t.Logf("%s: %s", fault, found.faults[fault]); found.faults[fault] == "" {
			t.Errorf("it has not found this, only %q", slices.Sorted(maps.Keys(found.faults)))
		}
	}
}

// The state machine is that of release 0.7, whose faults were in what the nodes sent.
func TestTheExhaustiveCheckFindsTheJobsThatOverruledAPerson(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for class, steps := range map[string][]string{
		"auto_destroy":  {"the job signs off up to 1", "time passes", "search in vain for 1", "the job signs off up to 1"},
		"no protection": {"trim up to 1", "cancel 1", "trim up to 1"},
	} {
		want := strings.Join(steps, "; ")
		first := firstWorld(t, fsm.KeptLevel, searchedClasses()[class])
		first.as07 = true
		found := first.explore(len(steps)).overruled
		if !slices.ContainsFunc(found, func(path string) bool { return strings.Contains(path, want) }) {
			t.Errorf("in the class %q, none of the %d sequences that overrule a person has %q", class, len(found), want)
		}
	}
}

// A node whose report of a search arrives late leaves a version held and not kept. At level 6 a range ends that hold, which shows
// that the search can find the fault.
func TestNoSequenceEndsAHoldThatADoubtCaused(t *testing.T) {
	for level, overrules := range map[uint32]bool{fsm.KeptLevel: true, fsm.HoldLevel: false} {
		w := firstWorld(t, level, searchedClasses()["auto_destroy"]).take("the job signs off up to 1", "time passes")
		w = w.after(step{"a doubt holds 1", func(w *world) bool {
			w.promise.search(1, false)
			w.report(1, fsm.UsedVersion{Searched: true})
			return w.version(1).Held != nil && !w.isKept(1)
		}})
		w.as07 = overrules
		if found := w.explore(2); (len(found.overruled) > 0) != overrules || (!overrules && len(found.faults) > 0) {
			t.Errorf("at level %d, the faults are %q", level, found.faults)
		}
	}
}
