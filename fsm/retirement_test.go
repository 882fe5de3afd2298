package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const retiresAfter = 90 * aDay

// folder is a cluster at level 7 in which one custodian must approve each destruction.
type folder struct {
	retiring
	denied fsm.KeyName // the caller has no right to this key
}

// newFolder creates keys with two versions each.
func newFolder(t *testing.T, names ...string) folder {
	f := folder{retiring: retiring{cluster(t, true)}}
	f.raiseTo(fsm.RetirementLevel)
	f.must(fsm.RecordUse{Node: "n1"})
	f.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	for _, name := range names {
		f.add(newKey(name, 1))
	}
	return f
}

func (f folder) add(k fsm.CreateKey) {
	f.must(k)
	f.rotateKey(k.Name)
}

func (f folder) rotateKey(name fsm.KeyName) {
	k := f.key(name)
	next := k.Primary + 1
	m := ownMaterial(fmt.Sprint(name, next))
	f.must(fsm.RotateKey{Name: name, ID: k.ID, Version: next, Material: m})
	f.pass(time.Second)
}

func (f folder) order() fsm.RetireVersions {
	return fsm.RetireVersions{Folder: "f", ReplacedBefore: f.clock, DestroyFrom: f.clock.Add(retiresAfter)}
}

func (f folder) retire() {
	f.approved(f.order(), custodian("ada"))
	f.finish()
}

func (f folder) nextStep() fsm.ContinueRetirement {
	state := f.m.State()
	return state.Schedule().NextRetirementStep(state.Cluster().Retirements[0], f.clock, func(k *fsm.Key) bool { return k.Name != f.denied })
}

// finish does the leader's work, each step on a state that is read from a snapshot.
func (f folder) finish() {
	for len(f.m.State().Cluster().Retirements) > 0 {
		f.must(f.nextStep())
		if live := f.m.State(); restored(f.t, snapshot(f.t, live)).State().Digest() != live.Digest() {
			f.t.Fatal("a snapshot changes the state")
		}
	}
}

func (f folder) call(name fsm.KeyName, at fsm.Time) {
	f.must(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{{Key: f.key(name).ID, Version: 1, At: at}}})
}

// wantFirstVersions checks the state of version 1 of each named key.
func (f folder) wantFirstVersions(want fsm.KeyState, names ...fsm.KeyName) {
	f.t.Helper()
	for _, name := range names {
		if got := f.key(name).Versions[0].State; got != want {
			f.t.Errorf("version 1 of %s is %s, want %s", name, got, want)
		}
	}
}

func TestOneApprovalRetiresAFolderOnItsDate(t *testing.T) {
	f := newFolder(t, "f/a", "f/sub/b", "f", "fx/c")
	order := f.order()
	f.rotateKey("f/a")
	f.add(newKey("f/later", 1))
	f.approved(order, custodian("ada"))
	f.finish()
	a := f.key("f/a")
	if fate := f.m.State().Schedule().Fates(&a, f.clock)[0]; fate.DestroyAt != order.DestroyFrom {
		t.Errorf("the fate is %+v, want the date %s", fate, order.DestroyFrom)
	}
	f.live(82)
	f.wantFirstVersions(fsm.StateActive, "f/a", "f/sub/b")
	f.live(7.5)
	f.wantFirstVersions(fsm.StateDestroyScheduled, "f/a", "f/sub/b")
	f.live(1)
	f.wantFirstVersions(fsm.StateDestroying, "f/a", "f/sub/b")
	f.wantFirstVersions(fsm.StateActive, "f", "fx/c", "f/later")
	if second := f.key("f/a").Versions[1]; second.State != fsm.StateActive || second.SignedOff() {
		t.Errorf("a version that was replaced later is %s, with the sign-off %+v", second.State, second.SignOff)
	}
}

func TestACallSinceTheRequestCancelsTheRetirementOfThatVersion(t *testing.T) {
	f := newFolder(t, "f/before", "f/waiting", "f/late", "f/kept", "f/after")
	f.call("f/before", f.clock)
	order := f.order()
	f.pass(time.Second)
	f.asks(order)
	f.pass(time.Hour)
	whileOpen := f.clock
	f.call("f/waiting", whileOpen)
	f.must(fsm.WithdrawSignOff{Name: "f/kept", Version: 1})
	f.pass(time.Hour)
	f.approved(order, custodian("ada"))
	f.finish()
	f.call("f/late", whileOpen)
	f.live(10)
	f.call("f/after", f.clock)
	f.retire() // the next run of the same job
	f.live(91)
	f.wantFirstVersions(fsm.StateDestroying, "f/before")
	f.wantFirstVersions(fsm.StateActive, "f/waiting", "f/late", "f/kept", "f/after")
}

func TestARetirementNamesWhatItSkips(t *testing.T) {
	f := newFolder(t, "f/plain", "f/written", "f/ordered", "f/withdrawn")
	strict, factor := storing(0), storing(0)
	strict.Name, strict.Approvals = "strict", []fsm.Approval{{Operation: "destroy", Quorum: 2}}
	factor.Name = "factor"
	for _, class := range []fsm.Class{strict, factor} {
		f.must(fsm.CreateClass{Class: class})
		k := newKey("f/"+class.Name, 1)
		k.Class = class.Name
		f.add(k)
	}
	factor.MFA = true
	f.must(fsm.UpdateClass{Class: factor})
	mac := newKey("f/mac", 1)
	mac.Algorithm = "hmac-sha256"
	f.add(mac)
	order := f.order()
	f.pass(time.Second)
	f.must(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{{Key: f.key("f/written").ID, Version: 1, WroteAt: f.clock}}})
	f.must(fsm.ChangeKey{Name: "f/ordered", Version: 1, Action: fsm.ActionDeactivate, Reason: "replaced"})
	f.approved(fsm.ChangeKey{Name: "f/ordered", Version: 1, Action: fsm.ActionDestroy}, custodian("ada"))
	f.approved(fsm.SignOff{Name: "f/withdrawn", Below: 2}, custodian("ada"))
	f.must(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{{Key: f.key("f/withdrawn").ID, Version: 1, Searched: true}}})

	causeFor := func(k fsm.Key, algorithms ...string) fsm.FateCause {
		order.Algorithms = algorithms
		covered, skipped := f.m.State().Schedule().RetirementCovers(f.m.State().PlanRetirement(order, alice, f.clock), &k, f.clock)
		if len(covered)+len(skipped) != 1 {
			t.Fatalf("%s: it covers %v, and skips %v", k.Name, covered, skipped)
		}
		return append(skipped, fsm.Skipped{})[0].Cause
	}
	for name, want := range map[fsm.KeyName]fsm.FateCause{
		"f/plain": "", "f/written": fsm.BecauseWritten, "f/ordered": fsm.SkippedScheduled, "f/withdrawn": fsm.BecauseSearched,
		"f/strict": fsm.SkippedApprovers, "f/factor": fsm.SkippedFactor, "f/mac": fsm.SkippedAlgorithm,
	} {
		if got := causeFor(f.key(name)); got != want {
			t.Errorf("%s is skipped for %q, want %q", name, got, want)
		}
	}
	for want, change := range map[fsm.FateCause]func(*fsm.Key){
		"":                      func(k *fsm.Key) { k.Algorithm = "hmac-sha256" },
		fsm.SkippedAddress:      func(k *fsm.Key) { k.Algorithm = "ecdsa-secp256k1" },
		fsm.SkippedKind:         func(k *fsm.Key) { k.Tang = new(fsm.Tang) },
		fsm.SkippedCertificates: func(k *fsm.Key) { k.Issues = fsm.IssuesX509 },
		fsm.SkippedPreActive:    func(k *fsm.Key) { k.Versions[0].State = fsm.StatePreActive },
		fsm.SkippedCloudCopy:    func(k *fsm.Key) { k.Versions[0].Dates = &fsm.Dates{ExportedAt: f.clock} },
	} {
		k := f.key("f/plain")
		k.Versions = slices.Clone(k.Versions)
		change(&k)
		if got := causeFor(k, k.Algorithm); got != want {
			t.Errorf("it is skipped for %q, want %q", got, want)
		}
	}
}

func TestAClassStillProtectsAndWaitsInARetirement(t *testing.T) {
	f := newFolder(t)
	f.must(fsm.CreateClass{Class: protectingClass()})
	k := newKey("f/a", 1)
	k.Class = protectingClass().Name
	f.add(k)
	f.call("f/a", f.clock)
	order := f.order()
	order.DestroyFrom = f.clock
	f.approved(order, custodian("ada"))
	f.finish()
	f.live(29)
	f.wantFirstVersions(fsm.StateActive, "f/a")
	f.live(40)
	f.wantFirstVersions(fsm.StateDestroyScheduled, "f/a")
	f.live(2)
	f.wantFirstVersions(fsm.StateDestroying, "f/a")
}

func TestAJobDoesNotBringARetirementForward(t *testing.T) {
	f := newFolder(t, "f/a")
	f.retire()
	f.must(fsm.ChangeKey{Name: "f/a", Version: 1, Action: fsm.ActionDeactivate, Reason: "retired", IfFinished: true})
	f.turnsDown(fsm.ChangeKey{Name: "f/a", Version: 1, Action: fsm.ActionDestroy, IfFinished: true}, fsm.CodeState, "which destroys it from")
}

func TestEachEntryOfARetirementIsBoundedAndAppliedOnce(t *testing.T) {
	fsm.WithoutAudit(t)
	f := newFolder(t)
	const keys = 300
	for i := range keys {
		f.add(newKey(fmt.Sprintf("f/%03d", i), 1))
	}
	f.denied = "f/200"
	f.approved(f.order(), custodian("ada"))
	first := f.nextStep()
	if _, events := f.apply(first); len(events) == 0 || len(events) > keys/2 {
		t.Errorf("the first entry signs off %d versions", len(events))
	}
	f.turnsDown(first, fsm.CodeVersionConflict, "has gone on")
	tooMany := f.nextStep()
	tooMany.Permitted = make([]fsm.KeyName, keys)
	f.turnsDown(tooMany, fsm.CodeInvalid, "at most")
	f.finish()
	for k := range f.m.State().Walk(fsm.KeyWalk{Prefix: "f/"}) {
		if k.Versions[0].RetiresWithFolder() == (k.Name == f.denied) {
			t.Errorf("%s has the sign-off %+v", k.Name, k.Versions[0].SignOff)
		}
	}
}

func TestACancellationIsInForceBeforeItReachesAKey(t *testing.T) {
	for days, want := range map[float64]fsm.KeyState{1: fsm.StateActive, 85: fsm.StateDestroyScheduled} {
		f := newFolder(t, "f/sub/a", "f/b")
		f.retire()
		f.live(days)
		f.must(fsm.CancelRetirement{Folder: "f/sub"})
		f.live(100)
		f.finish()
		f.wantFirstVersions(want, "f/sub/a")
		f.wantFirstVersions(fsm.StateDestroying, "f/b")
	}
}

func TestACancellationMakesAVersionUsableOnlyIfItsCallerCould(t *testing.T) {
	f := newFolder(t, "f/a", "f/denied")
	strict := storing(0)
	strict.MinDestroyWait, strict.Approvals = 7*aDay, []fsm.Approval{{Operation: "cancel-destroy", Quorum: 1}}
	f.must(fsm.CreateClass{Class: strict})
	k := newKey("f/strict", 1)
	k.Class = strict.Name
	f.add(k)
	f.retire()
	f.live(85)
	f.denied = "f/denied"
	f.must(fsm.CancelRetirement{Folder: "f"})
	f.finish()
	f.live(30)
	f.wantFirstVersions(fsm.StateDeactivated, "f/a")
	f.wantFirstVersions(fsm.StateDestroyScheduled, "f/denied", "f/strict")

	f.denied = ""
	f.retire()
	f.live(91)
	f.wantFirstVersions(fsm.StateDestroying, "f/a")
	f.wantFirstVersions(fsm.StateDestroyScheduled, "f/denied", "f/strict")
}

func TestWhatEndsThePartOfARetirementThatIsNotApplied(t *testing.T) {
	for name, end := range map[string]func(folder){
		"a cancellation": func(f folder) { f.must(fsm.CancelRetirement{Folder: "f"}) },
		"lost entries":   folder.losesEntries,
	} {
		f := newFolder(t, "f/a")
		f.approved(f.order(), custodian("ada"))
		proposed := f.nextStep()
		end(f)
		f.turnsDown(proposed, fsm.CodeVersionConflict, "has ended")
		if f.finish(); f.key("f/a").Versions[0].SignedOff() {
			t.Errorf("%s: the version is signed off", name)
		}
	}
}

func TestACancellationEndsTheOpenRequest(t *testing.T) {
	f := newFolder(t, "f/a")
	other := f.order()
	other.Folder = "g"
	ended, stays := f.asks(f.order()), f.asks(other)
	f.must(fsm.CancelRetirement{Folder: "f"})
	if as := f.m.State().Approvals(); as.Request(ended).Ended != fsm.RequestOutdated || as.Request(stays).Ended != "" {
		t.Errorf("the requests have ended as %q and %q", as.Request(ended).Ended, as.Request(stays).Ended)
	}
}

func TestARestoreKeepsARetirementAndItsCancellation(t *testing.T) {
	for cancelled, want := range map[bool]fsm.KeyState{false: fsm.StateDestroying, true: fsm.StateDestroyScheduled} {
		f := newFolder(t, "f/a")
		f.retire()
		f.live(85)
		var lost []fsm.Event
		if cancelled {
			copied := *f.stage
			copied.m = fsm.Continue(f.m.State())
			_, lost = copied.apply(fsm.CancelRetirement{Folder: "f"})
		}
		f.restoreWith(lost)
		f.finish()
		f.live(6)
		f.wantFirstVersions(fsm.StateDestroyScheduled, "f/a")
		f.live(2)
		f.wantFirstVersions(want, "f/a")
	}
}

func TestAMalformedRetirementOpensNoRequest(t *testing.T) {
	f := newFolder(t)
	for says, change := range map[string]func(*fsm.RetireVersions){
		"is in the future":  func(c *fsm.RetireVersions) { c.ReplacedBefore = f.clock.Add(time.Hour) },
		"the earliest date": func(c *fsm.RetireVersions) { c.DestroyFrom = 0 },
		"is in the past":    func(c *fsm.RetireVersions) { c.DestroyFrom = f.clock.Add(-3 * aDay) },
		"ahead":             func(c *fsm.RetireVersions) { c.DestroyFrom = f.clock.Add(2 * fsm.MaxDestroyWait) },
		"is not a folder":   func(c *fsm.RetireVersions) { c.Folder = "" },
		"each by its name":  func(c *fsm.RetireVersions) { c.Algorithms = []string{"a b"} },
	} {
		order := f.order()
		change(&order)
		f.turnsDown(order, fsm.CodeInvalid, says)
	}
}
