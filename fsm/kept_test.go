package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const archiver = fsm.Actor("spiffe://demo/user/archiver")

var signOffK1 = fsm.SignOff{Name: "k", Version: 1}

// wantKeptFor checks the cause for which version 1 is kept ("": none), in a state that is read from a snapshot.
func (s retiring) wantKeptFor(want fsm.FateCause) {
	s.t.Helper()
	loaded := restored(s.t, snapshot(s.t, s.m.State())).State()
	k := loaded.KeyRecord("k")
	var got fsm.FateCause
	if kept := loaded.Schedule().Kept(k, k.VersionRecord(1)); kept != nil {
		got = kept.Cause
	}
	if got != want {
		s.t.Fatalf("version 1 is kept for %q, want %q", got, want)
	}
}

// undecided returns what an alert would find for version 1.
func (s retiring) undecided() *fsm.Keep {
	state := s.m.State()
	for k := range state.Walk(fsm.KeyWalk{Among: state.ShortlistUndecided()}) {
		return state.Schedule().UndecidedEvidence(k, k.VersionRecord(1))
	}
	return nil
}

// restoreWith begins a complete epoch, and replays a lost log as a restore does.
func (s retiring) restoreWith(lost []fsm.Event) fsm.Replay {
	s.t.Helper()
	d := &dialect{stage: s.stage, words: []string{"epoch", "n2", "complete"}}
	if r, _ := s.applyAlone(fsm.Entry{Command: d.epoch(), Actor: alice}); r.Code != fsm.CodeOK {
		s.t.Fatal(r.Message)
	}
	lost = slices.DeleteFunc(slices.Clone(lost), func(e fsm.Event) bool { return !e.MattersToRestore() })
	done, _, err := s.m.Replay(s.clock, alice, fsm.LostLog{Events: lost})
	if err != nil {
		s.t.Fatal(err)
	}
	s.index = s.m.Publish().Applied()
	return done
}

func TestARangeSkipsAKeptVersionAndCoversTheOthers(t *testing.T) {
	s := rotated(t, 6, automatic())
	s.must(signOffK)
	s.live(21)
	s.must(cancelK)
	s.rotate()
	job := fsm.SignOff{Name: "k", Below: 3}
	s.must(job)
	k := s.m.State().KeyRecord("k")
	covered, skipped := s.m.State().Schedule().Covers(k, job)
	want := fsm.Skipped{Version: 1, Cause: fsm.BecauseCancelled, At: s.clock}
	if !slices.Equal(covered, []fsm.Version{2}) || !slices.Equal(skipped, []fsm.Skipped{want}) {
		t.Errorf("it covers %v and skips %v", covered, skipped)
	}
	if !s.fateOf(1).DestroyAt.IsZero() || s.fateOf(2).DestroyAt != s.clock.Add(27*aDay) || !s.fateOf(3).DestroyAt.IsZero() {
		t.Errorf("the fates are %+v", s.m.State().Schedule().Fates(k, s.clock))
	}
	s.live(26.75)
	s.wantStates(fsm.StateDeactivated, fsm.StateDestroyScheduled, fsm.StateActive)
	s.live(0.25)
	s.wantStates(fsm.StateDeactivated, fsm.StateDestroying, fsm.StateActive)
	s.turnsDown(ifFinished(fsm.ActionDestroy), fsm.CodeState, "is kept")
	s.turnsDown(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, UnlessKept: true}, fsm.CodeState, "is kept")
	s.turnsDown(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionSuspend, Reason: "x", UnlessKept: true},
		fsm.CodeInvalid, "only a deactivation")
	s.must(signOffK1)
	s.live(28)
	s.wantStates(fsm.StateDestroying, fsm.StateDestroying, fsm.StateActive)
}

func TestASignOffByNameNeedsTheRightAndTheApprovalsToDestroy(t *testing.T) {
	class := storing(0)
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 1}}
	s := rotated(t, 5, class)
	s.turnsDown(signOffK1, fsm.CodeUnsupported, "level 6")
	s.raiseTo(6)
	right := allow("app", "sign-off", "k")
	s.approved(granting(right), custodian("ada"))
	s.turnsDown(fsm.SignOff{Name: "k", Version: 2}, fsm.CodeInvalid, "only earlier ones")
	s.turnsDown(fsm.SignOff{Name: "k", Version: 3}, fsm.CodeNotFound, "no version 3")
	s.turnsDown(fsm.SignOff{Name: "k", Version: 1, Below: 2}, fsm.CodeInvalid, "not both")
	named := fsm.SignOff{Name: "k", Version: 1, Grant: right.ID()}
	if also := s.m.State().Concerned(named).Also; !slices.Contains(also, fsm.ActionDestroy) {
		t.Errorf("it needs the further rights %v", also)
	}
	s.approved(named, custodian("ada"))
	s.wantFinished(1)
}

func TestACallIsUndecidedUntilAPersonAnswers(t *testing.T) {
	for name, answer := range map[string]func(retiring){
		"a sign-off":     func(s retiring) { s.must(signOffK1); s.wantKeptFor("") },
		"a confirmation": func(s retiring) { s.must(fsm.WithdrawSignOff{Name: "k", Version: 1}); s.isUsed() },
		"a destruction":  func(s retiring) { s.must(ofK(fsm.ActionDeactivate, 1, "old")); s.must(destroyK1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := rotated(t, 6, storing(0))
			s.must(signOffK)
			s.pass(time.Hour)
			s.report(fsm.UsedVersion{At: s.clock, By: archiver})
			s.must(signOffK)
			if kept := s.undecided(); kept == nil || kept.Caller != archiver || kept.Cause != fsm.BecauseUsed {
				t.Fatalf("the alert finds %+v", kept)
			}
			answer(s)
			if kept := s.undecided(); kept != nil {
				t.Errorf("the alert still finds %+v", kept)
			}
		})
	}
}

func TestAWithdrawalKeepsANamedVersionThatALifetimeFinishes(t *testing.T) {
	for level, code := range map[uint32]fsm.Code{5: fsm.CodeState, 6: fsm.CodeOK} {
		s := rotated(t, level, expiring())
		s.live(32)
		s.expect(fsm.CodeState, fsm.WithdrawSignOff{Name: "k"})
		if s.expect(code, fsm.WithdrawSignOff{Name: "k", Version: 1}); code == fsm.CodeOK {
			s.wantKeptFor(fsm.BecauseOrdered)
			s.wantHeldAfterWait(fsm.BecauseUnfinished)
		}
	}
}

func TestALongerLifetimeReleasesOnlyTheReadsThatItCovers(t *testing.T) {
	s := rotated(t, 6, storing(lifetime))
	s.pass(lifetime + aDay)
	if k := s.m.State().KeyRecord("k"); !s.m.State().Schedule().WouldKeepVersionIfRead(k, k.VersionRecord(1), s.clock) {
		t.Error("a node would not report the read at once")
	}
	s.isUsed()
	s.pass(4 * aDay)
	s.isUsed()
	for _, short := range []time.Duration{lifetime + 2*aDay, 0} {
		s.must(fsm.UpdateClass{Class: storing(short)})
		s.wantKeptFor(fsm.BecauseRead)
	}
	s.must(fsm.UpdateClass{Class: storing(2 * lifetime)})
	s.wantKeptFor("")
	s.pass(lifetime)
	s.wantFinished(1)
}

func TestFurtherCallsDoNotOutdateARequestToSignOff(t *testing.T) {
	class := storing(lifetime)
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 1}}
	s := rotated(t, 6, class)
	s.pass(lifetime + aDay)
	s.isUsed()
	ada := custodian("ada")
	s.by(ada, fsm.CodeOK, s.verdict(ada, s.asks(signOffK1), true))
	s.pass(time.Minute)
	s.isUsed()
	s.must(signOffK1)
	s.wantFinished(1)
}

func TestAPreviewSaysThatAnEarlierReadWouldKeepAVersion(t *testing.T) {
	s := rotated(t, 6, automatic())
	s.pass(2 * lifetime)
	s.isUsed()
	follows := expiring().Check(s.m.State(), automatic(), "", s.clock, 9).Follows
	if len(follows) != 1 || !strings.HasSuffix(follows[0].Why, "would be kept") {
		t.Errorf("the preview shows %+v", follows)
	}
	other := expiring()
	other.Name = "other"
	s.must(fsm.CreateClass{Class: other})
	s.must(fsm.SetKeyClass{Name: "k", Class: other.Name})
	s.wantKeptFor(fsm.BecauseRead)
}

// A node that was down during a sign-off reports afterwards what it had seen before.
func TestALateReportUndoesARangeButNotASignOffByName(t *testing.T) {
	for name, writes := range map[string]bool{"a write": true, "a read after the lifetime": false} {
		for _, command := range []fsm.SignOff{signOffK, signOffK1} {
			s := rotated(t, 6, storing(lifetime))
			s.pass(lifetime + aDay)
			used := fsm.UsedVersion{At: s.clock}
			if writes {
				used.WroteAt = s.clock
			}
			s.pass(time.Hour)
			s.must(command)
			s.report(used)
			s.must(signOffK)
			if v := s.key("k").Versions[0]; v.SignedOff() != (command == signOffK1) {
				t.Errorf("%s, reported after %+v: %+v", name, command, v.SignOff)
			}
		}
	}
}

func TestASignatureIsNoLateWrite(t *testing.T) {
	s := retiring{cluster(t, true)}
	s.raiseTo(6)
	s.must(issuingKey("k", ""))
	s.rotate()
	s.pass(time.Hour)
	s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock})
	s.must(signOffK)
	s.wantFinished(1)
}

// historiesAtLevel5 leave evidence for version 1, which is signed off and scheduled for destruction before each of them.
var historiesAtLevel5 = map[fsm.FateCause]func(retiring) []fsm.Event{
	fsm.BecauseOrdered:   func(s retiring) []fsm.Event { return s.logs(fsm.WithdrawSignOff{Name: "k"}) },
	fsm.BecauseCancelled: func(s retiring) []fsm.Event { return s.logs(cancelK) },
	fsm.BecauseAsked: func(s retiring) []fsm.Event {
		return s.logs(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{{Key: s.key("k").ID, Version: 1, Asked: true}}})
	},
}

func (s retiring) logs(c fsm.Command) []fsm.Event {
	s.t.Helper()
	r, events := s.apply(c)
	if r.Code != fsm.CodeOK {
		s.t.Fatal(r.Message)
	}
	return events
}

func scheduledAt(t *testing.T, level uint32) retiring {
	s := rotated(t, level, automatic())
	s.must(signOffK)
	s.live(21)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	return s
}

func TestRaisingTheLevelKeepsWhatWasSeenToBeNeeded(t *testing.T) {
	for cause, history := range historiesAtLevel5 {
		s := scheduledAt(t, 5)
		history(s)
		s.raiseTo(6)
		s.wantKeptFor(cause)
		s.must(signOffK)
		s.wantFinished()
	}

	s := scheduledAt(t, 5)
	s.must(cancelK)
	s.must(signOffK)
	s.live(21)
	s.raiseTo(6)
	s.wantKeptFor(fsm.BecauseCancelled)
	s.wantHeldAfterWait(fsm.BecauseUnfinished)

	s = scheduledAt(t, 5)
	s.raiseTo(6)
	s.wantDestroyedAfterWait()

	s = rotated(t, 5, storing(0))
	s.must(signOffK)
	s.losesEntries()
	s.raiseTo(6)
	s.wantKeptFor("")
}

func TestRaisingTheLevelWeighsEarlierCalls(t *testing.T) {
	s := rotated(t, 5, expiring())
	s.live(15)
	s.isUsed()
	s.live(16)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	s.raiseTo(6)
	s.wantHeldAfterWait(fsm.BecauseUnfinished)

	s = rotated(t, 5, storing(lifetime))
	s.wantFinishedAfterLifetime()
	s.retireFinished()
	s.pass(time.Hour)
	s.isAskedFor()
	s.raiseTo(6)
	s.wantKeptFor(fsm.BecauseAsked)
	s.wantHeldAfterWait(fsm.BecauseUnfinished)

	s = rotated(t, 5, storing(0))
	s.pass(time.Hour)
	s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock})
	s.raiseTo(6)
	s.must(signOffK)
	s.wantFinished()
	s.pass(time.Hour)
	s.report(fsm.UsedVersion{At: s.clock, RewrappedAt: s.clock})
	s.must(signOffK)
	s.wantFinished(1)
}

func TestARestoreRepeatsEvidenceWithItsCause(t *testing.T) {
	for cause, history := range historiesAtLevel5 {
		for _, level := range []uint32{5, 6} {
			lost := history(scheduledAt(t, level))
			for _, s := range []retiring{scheduledAt(t, level), rotated(t, level, automatic())} {
				s.restoreWith(lost)
				if got := s.key("k").Versions[0].SignOff; got == nil || string(got.WithdrawnFor) != string(cause) {
					t.Errorf("%s at level %d: the restored version has %+v", cause, level, got)
				}
				if level == 6 {
					s.wantKeptFor(cause)
				}
			}
		}
	}
}

func TestARestoreRepeatsAHoldBelowLevel6Too(t *testing.T) {
	for _, level := range []uint32{5, 6} {
		scheduled := func() retiring {
			s := rotated(t, level, expiring())
			s.live(32)
			return s
		}
		lost := historiesAtLevel5[fsm.BecauseAsked](scheduled())
		s := scheduled()
		if done := s.restoreWith(lost); len(done.Commands) == 0 || !done.Commands[0].Outcome.Applied {
			t.Errorf("level %d: the restore reports %+v", level, done)
		}
		s.wantHeldAfterWait(fsm.BecauseAsked)

		s = rotated(t, level, expiring())
		s.restoreWith(lost)
		s.live(100)
		s.wantStates(fsm.StateActive, fsm.StateActive)
	}
}

func TestTheApproversOfAMoveHearOfTheSignOffGrant(t *testing.T) {
	s := rotated(t, 6, automatic())
	other := automatic()
	other.Name = "other"
	other.ProtectInUse = aDay
	s.must(fsm.CreateClass{Class: other})
	s.must(granting(allow("app", "sign-off", fsm.ScopeOfClass(other.Name))))
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	move := fsm.Entry{Command: fsm.SetKeyClass{Name: "k", Class: other.Name}, Actor: alice, RequestID: s.requestID(), Time: s.clock}
	_, _, needs := s.m.State().Try(move)
	if !strings.Contains(needs.Why, "holder of sign-off") || !strings.Contains(needs.Why, "protect_in_use would be lower") {
		t.Errorf("the reason is %q", needs.Why)
	}
}
