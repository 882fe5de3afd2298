package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const protectedFor, destroyWait = 30 * 24 * time.Hour, 40 * 24 * time.Hour

var (
	overrideK = fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, OverrideInUse: true, Reason: "the contract has ended"}
	cancelK   = fsm.ChangeKey{Name: "k", Action: fsm.ActionCancelDestroy}
)

func protectingClass() fsm.Class {
	return fsm.Class{
		Name: "kept", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, Export: true, MinDestroyWait: destroyWait, ProtectInUse: protectedFor,
	}
}

// retiring is a cluster with the deactivated key k, in a class that protects it unless a change says otherwise.
type retiring struct{ *stage }

func newRetiring(t *testing.T, changes ...func(*fsm.Class)) retiring {
	s, class, k := retiring{cluster(t, true)}, protectingClass(), newKey("k", 1)
	s.raiseTo(4)
	s.hire(fsm.RoleUser, "app", "b1")
	for _, change := range changes {
		change(&class)
	}
	s.must(fsm.CreateClass{Class: class})
	s.must(fsm.RecordUse{Node: "n1"})
	k.Class = class.Name
	s.must(k)
	s.must(ofK(fsm.ActionDeactivate, 0, "replaced"))
	return s
}

func (s retiring) pass(d time.Duration) { s.clock = s.clock.Add(d) }

func (s retiring) report(v fsm.UsedVersion) {
	v.Key, v.Version = s.key("k").ID, 1
	s.must(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{v}})
}

func (s retiring) isUsed()     { s.report(fsm.UsedVersion{At: s.clock}) }
func (s retiring) isAskedFor() { s.report(fsm.UsedVersion{Asked: true}) }

// wait lets a waiting period pass, does what is due, and returns the version.
func (s retiring) wait() fsm.KeyVersion {
	s.pass(destroyWait)
	for _, d := range s.m.State().Schedule().Due(s.clock, 100, func(d fsm.Due) bool { return d.Subject != "k" }) {
		s.must(fsm.ExecuteDue{Due: d})
	}
	return s.key("k").Versions[0]
}

func (s retiring) wantDestroyedAfterWait() {
	s.t.Helper()
	if v := s.wait(); v.State != fsm.StateDestroying || s.m.State().Schedule().CountHeld() != 0 {
		s.t.Fatalf("it is %s, held: %v", v.State, v.Held)
	}
}

func (s retiring) wantHeldAfterWait(cause fsm.FateCause) {
	s.t.Helper()
	if v := s.wait(); v.State != fsm.StateDestroyScheduled || v.Held == nil || v.Held.Cause != cause {
		s.t.Fatalf("it is %s, held: %v; want it held as %s", v.State, v.Held, cause)
	}
	live := s.m.State()
	loaded := restored(s.t, snapshot(s.t, live)).State()
	if loaded.Digest() != live.Digest() || loaded.Schedule().CountHeld() != 1 || live.Schedule().CountHeld() != 1 {
		s.t.Fatal("the hold is not counted, or a snapshot loses it")
	}
}

func TestAUseProtectsAVersionForThePeriod(t *testing.T) {
	s := newRetiring(t)
	s.isUsed()
	s.pass(protectedFor - time.Millisecond)
	s.turnsDown(destroyK, fsm.CodeState, "conclave key destroy k --override-in-use")
	s.turnsDown(ofK(fsm.ActionDestroy, 1, ""), fsm.CodeState, "conclave key destroy k --version 1 --override-in-use")
	s.pass(time.Millisecond)
	s.must(destroyK)
	s.wantDestroyedAfterWait()
}

func TestAUseProtectsNoOtherVersion(t *testing.T) {
	s := newRetiring(t)
	s.rotate()
	s.must(ofK(fsm.ActionDeactivate, 2, "replaced"))
	s.isUsed()
	s.turnsDown(destroyK, fsm.CodeState, "version 1, because it was used")
	s.must(ofK(fsm.ActionDestroy, 2, ""))
}

func TestAnOverrideIsRecordedAndNoCallerUndoesIt(t *testing.T) {
	s := newRetiring(t)
	s.must(destroyK)
	s.isAskedFor()
	s.turnsDown(destroyK, fsm.CodeState, "a caller asked for it")
	s.wantHeldAfterWait(fsm.BecauseAsked)
	s.isAskedFor()
	s.turnsDown(fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, OverrideInUse: true}, fsm.CodeInvalid, "needs a reason")
	s.turnsDown(fsm.ChangeKey{Name: "k", Action: fsm.ActionCancelDestroy, OverrideInUse: true}, fsm.CodeInvalid, "only destroy")
	_, events := s.apply(overrideK)
	if len(events) != 1 || events[0].Reason != overrideK.Reason || !strings.HasSuffix(events[0].Detail, " override=in-use in_use=asked") {
		t.Fatalf("the log has %+v", events)
	}
	s.isAskedFor()
	s.wantDestroyedAfterWait()
}

func TestCancellingForgetsTheOverrideAndNotTheCaller(t *testing.T) {
	s := newRetiring(t)
	s.must(overrideK)
	s.must(cancelK)
	s.must(destroyK)
	s.isAskedFor()
	s.must(cancelK)
	s.turnsDown(destroyK, fsm.CodeState, "a caller asked for it")
	s.pass(protectedFor)
	s.must(destroyK)
	s.wantDestroyedAfterWait()
}

func TestAUseThatIsReportedLateHoldsTheDestruction(t *testing.T) {
	s := newRetiring(t)
	used := s.clock
	s.must(destroyK)
	s.pass(destroyWait)
	due := fsm.ExecuteDue{Due: s.dueOf("k", fsm.DueDestroy)}
	if state := s.m.State(); state.KeyWhoseUsesAffect(due) == nil || state.KeyWhoseUsesAffect(destroyK) == nil ||
		state.KeyWhoseUsesAffect(overrideK) != nil {
		t.Error("the nodes' reports are needed for the order and for the date, and not for an override")
	}
	s.report(fsm.UsedVersion{At: used})
	s.expect(fsm.CodeVersionConflict, due)
	s.wantHeldAfterWait(fsm.BecauseUsed)
}

func TestProtectionCoversADestructionThatWasScheduledBefore(t *testing.T) {
	s := newRetiring(t, func(c *fsm.Class) { c.ProtectInUse = 0 })
	s.isUsed()
	s.must(destroyK)
	s.must(fsm.UpdateClass{Class: protectingClass()})
	s.wantHeldAfterWait(fsm.BecauseUsed)
}

func TestLeavingTheProtectionNeedsApprovalAndReleasesNothing(t *testing.T) {
	s, weaker := newRetiring(t), protectingClass()
	s.must(destroyK)
	s.isAskedFor()
	weaker.ProtectInUse = time.Hour
	s.asks(fsm.UpdateClass{Class: weaker, Reason: "in a hurry"})
	weaker.Name, weaker.ProtectInUse = "plain", 0
	s.must(fsm.CreateClass{Class: weaker})
	s.approved(fsm.SetKeyClass{Name: "k", Class: "plain", Reason: "in a hurry"}, custodian("ada"))
	s.wantHeldAfterWait(fsm.BecauseAsked)
}

func TestACompromisedVersionIsNeverHeld(t *testing.T) {
	s := newRetiring(t)
	s.isUsed()
	s.must(theftOf("k", 1))
	s.must(destroyK)
	s.isAskedFor()
	s.wantDestroyedAfterWait()

	s = newRetiring(t)
	s.must(destroyK)
	s.isAskedFor()
	s.wantHeldAfterWait(fsm.BecauseAsked)
	s.must(theftOf("k", 1))
	if at := s.key("k").Versions[0].DestroyAt; at != s.clock.Add(destroyWait) {
		t.Errorf("after the report at %s it is destroyed at %s, want a whole waiting period", s.clock, at)
	}
	s.wantDestroyedAfterWait()
}

func TestApproversSignTheOverride(t *testing.T) {
	s := newRetiring(t, func(c *fsm.Class) { c.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 1}} })
	ada, plain := custodian("ada"), ofK(fsm.ActionDestroy, 0, overrideK.Reason)
	s.by(ada, fsm.CodeOK, s.verdict(ada, s.asks(plain), true))
	s.isUsed()
	s.turnsDown(plain, fsm.CodeState, "it was used")
	s.by(ada, fsm.CodeOK, s.verdict(ada, s.asks(overrideK), true))
	if words := fsm.Words(overrideK); !slices.Contains(words, "override_in_use: true") {
		t.Errorf("approvers read %q", words)
	}
	s.pass(time.Hour)
	s.isUsed()
	s.isAskedFor() // neither may outdate the request
	s.must(overrideK)
}

func TestAHandedOutObjectIsAlwaysInUse(t *testing.T) {
	s := newRetiring(t)
	s.must(newObject("db"))
	s.must(fsm.SetKeyClass{Name: objectKey("db"), Class: "kept", Reason: "classified"})
	s.changeObject("db", fsm.ActionDeactivate)
	s.pass(2 * protectedFor)
	s.turnsDown(fsm.ChangeKey{Name: objectKey("db"), Action: fsm.ActionDestroy}, fsm.CodeState, "handed out")
}

func TestARemovedNodeIsAGapOnlyIfItCouldDecryptOffline(t *testing.T) {
	offline := func(c *fsm.Class) { c.DecryptWithoutQuorum, c.DecryptWithoutQuorumFor = time.Hour, []fsm.Who{"app"} }
	for want, s := range map[fsm.Code]retiring{fsm.CodeOK: newRetiring(t), fsm.CodeState: newRetiring(t, offline)} {
		s.pass(time.Hour)
		s.must(fsm.RemoveNode{Node: "n3"})
		s.settle()
		s.expect(want, destroyK)
	}
}

func TestARestoreRepeatsADestructionWithoutItsOverride(t *testing.T) {
	_, events := newRetiring(t).apply(overrideK)
	s := newRetiring(t)
	s.isUsed()
	if taken, _ := s.hear(events); len(taken) != 1 || !taken[0].Applied {
		t.Fatalf("%+v", taken)
	}
	s.turnsDown(destroyK, fsm.CodeState, "it was used")
	if v := s.wait(); v.State != fsm.StateDestroyScheduled {
		t.Errorf("it is %s", v.State)
	}
}

func (s retiring) losesEntries() {
	s.t.Helper()
	s.pass(time.Hour)
	d := &dialect{stage: s.stage, words: []string{"epoch", "n1"}}
	if r, _ := s.applyAlone(fsm.Entry{Command: d.epoch(), Actor: alice}); r.Code != fsm.CodeOK {
		s.t.Fatal(r.Message)
	}
}

func TestLostEntriesCountAsUses(t *testing.T) {
	s := newRetiring(t)
	s.must(overrideK)
	s.losesEntries()
	s.turnsDown(destroyK, fsm.CodeState, "the record of its uses is complete only since")
	s.pass(protectedFor + time.Second)
	s.must(destroyK)
}

func TestAReportSetsNoDateIfACancellationMayBeLost(t *testing.T) {
	s := newRetiring(t)
	s.must(destroyK)
	s.isAskedFor()
	s.losesEntries()
	s.must(theftOf("k", 1))
	if v := s.wait(); v.State != fsm.StateDestroyScheduled {
		t.Errorf("it is %s", v.State)
	}
}

func TestProtectionNeedsLevel4(t *testing.T) {
	s, asked := withKeyAtLevel3(t), fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Asked: true}}}
	for _, c := range []fsm.Command{fsm.CreateClass{Class: protectingClass()}, overrideK, asked} {
		s.turnsDown(c, fsm.CodeUnsupported, "feature level 4")
	}
	s.raiseTo(4)
	for _, class := range s.m.State().Classes().All() {
		if class.ProtectInUse != 0 {
			t.Errorf("the raise has changed class %s", class.Name)
		}
	}
	negative := protectingClass()
	negative.ProtectInUse = -time.Hour
	s.turnsDown(fsm.CreateClass{Class: negative}, fsm.CodeInvalid, "protection of versions in use")
}
