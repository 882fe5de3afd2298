package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func automatic() fsm.Class {
	class := storing(0)
	class.MinDestroyWait = 7 * aDay
	class.ProtectInUse = 5 * aDay
	class.AutoDestroy = 20 * aDay
	return class
}

func rolling() fsm.Class {
	class := automatic()
	class.RotateEvery = 100 * aDay
	class.OriginatorPeriod = 100 * aDay
	class.PublishBefore = 2 * aDay
	return class
}

// newRolling returns a cluster whose signing key k is moved under the rolling class by a change of its class.
func newRolling(t *testing.T, issues fsm.Issues) retiring {
	s := retiring{cluster(t, true)}
	s.raiseTo(5)
	s.must(fsm.CreateClass{Class: automatic()})
	k := issuingKey("k", issues)
	k.Class = rolling().Name
	s.must(k)
	s.must(fsm.UpdateClass{Class: rolling()})
	return s
}

// live does the scheduler's work for some days. At the end, the index of dates must be that of a node that loads a snapshot.
func (s retiring) live(days float64) {
	s.t.Helper()
	for range int(days * 4) {
		s.pass(6 * time.Hour)
		for tries := 0; ; tries++ {
			schedule := s.m.State().Schedule()
			due := schedule.Due(s.clock, 1, schedule.AwaitsRotation)
			if len(due) == 0 {
				break
			}
			if tries > 20 {
				s.t.Fatalf("%+v stays due", due)
			}
			s.must(fsm.ExecuteDue{Due: due[0], Material: ownMaterial(s.clock)})
		}
	}
	end := s.clock.Add(fsm.MaxPeriod)
	loaded := restored(s.t, snapshot(s.t, s.m.State())).State()
	if have, want := s.m.State().Schedule().Due(end, 100, nil), loaded.Schedule().Due(end, 100, nil); !slices.Equal(have, want) {
		s.t.Fatalf("the index has %v, and after a snapshot %v", have, want)
	}
}

func (s retiring) wantStates(want ...fsm.KeyState) {
	s.t.Helper()
	var got []fsm.KeyState
	for _, v := range s.key("k").Versions {
		got = append(got, v.State)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the versions are %v, want %v", got, want)
	}
}

func (s retiring) wantWait(kind fsm.DueKind, wait fsm.Wait) {
	s.t.Helper()
	steps := s.m.State().Schedule().Steps(s.m.State().KeyRecord("k"), s.clock)
	if !slices.ContainsFunc(steps, func(step fsm.KeyStep) bool { return step.Kind == kind && step.WaitsFor == wait && !step.Stuck }) {
		s.t.Fatalf("%s does not wait for %s: %+v", kind, wait, steps)
	}
}

func TestAnIssuerGoesThroughItsWholeLife(t *testing.T) {
	for issues, issuedFor := range map[fsm.Issues]float64{fsm.IssuesJWT: 2, fsm.IssuesSSH: 29} {
		s := newRolling(t, issues)
		s.live(97)
		s.wantStates(fsm.StateActive)
		s.live(2)
		s.wantStates(fsm.StateActive, fsm.StatePreActive)
		s.wantWait(fsm.DueActivate, fsm.WaitPublication)
		if issues == fsm.IssuesSSH {
			template := webTemplate("user:*")
			template.Key = "k"
			issue := s.issue("1", 30*aDay)
			issue.Issued.Key = "k"
			issue.Template = s.must(template).Index
			s.must(issue)
		}
		s.live(1.5)
		s.wantStates(fsm.StateDeactivated, fsm.StateActive)
		s.live(issuedFor - 1.5)
		s.wantFinished()
		s.live(2)
		s.wantFinished(1)
		s.live(17)
		s.wantStates(fsm.StateDeactivated, fsm.StateActive)
		s.live(3)
		s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
		s.live(7)
		s.wantStates(fsm.StateDestroying, fsm.StateActive)
	}
}

func TestAPublicationCountsOnlyWhileTheKeyCanBeFetched(t *testing.T) {
	all := fsm.Selector{Class: rolling().Name}
	for name, interrupt := range map[string]func(retiring){
		"a suspension": func(s retiring) {
			s.must(ofK(fsm.ActionSuspend, 0, "a drill"))
			s.live(0.5)
			s.must(ofK(fsm.ActionResume, 0, ""))
		},
		"a lockdown": func(s retiring) {
			s.must(fsm.StartLockdown{Selector: all, Reason: "a drill"})
			s.live(5)
			s.wantWait(fsm.DueActivate, fsm.WaitRelease)
			s.approved(fsm.LiftLockdown{Selector: all, Reason: "over"}, custodian("ada"))
		},
		"an outage": func(s retiring) {
			s.pass(5 * aDay)
			s.must(fsm.KeepTime{})
			s.must(fsm.KeepTime{OutageEnded: s.m.State().LastSilence(s.clock).Until})
		},
		"a jump of the clocks": func(s retiring) {
			s.pass(5 * aDay)
			s.must(fsm.ConfirmClock{Time: s.clock})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRolling(t, "")
			s.live(98.5)
			interrupt(s)
			s.live(1.75)
			s.wantStates(fsm.StateActive, fsm.StatePreActive)
			s.live(0.5)
			s.wantStates(fsm.StateDeactivated, fsm.StateActive)
		})
	}
}

func TestACompromiseSwitchesAtOnce(t *testing.T) {
	s := newRolling(t, fsm.IssuesJWT)
	s.live(98.5)
	s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
	s.live(0.25)
	s.wantStates(fsm.StateCompromised, fsm.StateActive)
}

func TestAnOverdueStepIsStuck(t *testing.T) {
	s := newRolling(t, "")
	s.pass(101 * aDay)
	s.wantWait(fsm.DueDeactivate, fsm.WaitRotation)
	if first := s.m.State().Schedule().Steps(s.m.State().KeyRecord("k"), s.clock)[0]; first.Kind != fsm.DueRotate || !first.Stuck {
		t.Errorf("%+v", first)
	}
}

func TestIdlenessAloneNeverDestroys(t *testing.T) {
	s := rotated(t, 5, automatic())
	s.live(100)
	s.wantWait(fsm.DueRetire, fsm.WaitSignOff)
	s.must(signOffK)
	s.live(19)
	s.must(fsm.ConfirmClock{Time: s.clock})
	s.live(19)
	s.wantStates(fsm.StateActive, fsm.StateActive)
	s.live(6)
	s.must(fsm.ConfirmClock{Time: s.clock})
	s.live(6)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	s.isAskedFor()
	s.wantHeldAfterWait(fsm.BecauseAsked)
}

func expiring() fsm.Class {
	class := automatic()
	class.DataLifetime = lifetime
	return class
}

func TestACancelledDestructionWaitsForANewSignOff(t *testing.T) {
	lost := rotated(t, 5, expiring())
	lost.live(29)
	lost.isUsed()
	lost.live(4)
	lost.wantWait(fsm.DueRetire, fsm.WaitIdle)
	lost.live(2)
	lost.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	_, events := lost.apply(cancelK)
	backup := rotated(t, 5, expiring())
	backup.hear(events)
	for _, s := range []retiring{lost, backup} {
		s.live(100)
		s.wantFinished()
		s.must(signOffK)
		s.live(19)
		s.wantWait(fsm.DueRetire, fsm.WaitDate)
		s.live(9)
		s.wantStates(fsm.StateDestroying, fsm.StateActive)
	}
}

func TestAPreviewNamesTheVersionsThatAChangeCondemns(t *testing.T) {
	s := rotated(t, 5, automatic())
	s.must(signOffK)
	s.rotate()
	if follows := expiring().Check(s.m.State(), automatic(), "", s.clock, 9).Follows; len(follows) != 1 || follows[0].Version != 2 {
		t.Errorf("the preview shows %+v", follows)
	}
}

func TestACloudCopyIsNeverDestroyedAutomatically(t *testing.T) {
	s := rotated(t, 5, automatic())
	s.must(fsm.ExportKey{Name: "k", ID: s.key("k").ID, Version: 1, Form: "f", Recipient: [32]byte{1}, Cloud: fsm.CloudAWS, Destination: "id"})
	s.must(signOffK)
	s.live(100)
	s.wantStates(fsm.StateActive, fsm.StateActive)
}

func TestAutomaticDestructionNeedsTheApprovalsToDestroy(t *testing.T) {
	manual := automatic()
	manual.AutoDestroy = 0
	s := rotated(t, 5, manual)
	s.must(signOffK)
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	s.asks(fsm.UpdateClass{Class: automatic()})
	other := automatic()
	other.Name = "other"
	s.must(fsm.CreateClass{Class: other})
	s.asks(fsm.SetKeyClass{Name: "k", Class: other.Name})
	if follows := other.Check(s.m.State(), manual, "k", s.clock, 9).Follows; len(follows) != 1 || follows[0].Control != "auto_destroy" {
		t.Errorf("the preview shows %+v", follows)
	}
	other.ProtectInUse = 0
	s.turnsDown(fsm.UpdateClass{Class: other}, fsm.CodeInvalid, "--protect-in-use")
}

func TestAClassRepeatsTheDestructionsThatARestoreInterrupted(t *testing.T) {
	scheduled := func() retiring {
		s := rotated(t, 5, expiring())
		s.live(32)
		s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
		return s
	}
	restore := func(s retiring) {
		s.losesEntries()
		s.must(fsm.ReleaseKeys{All: true})
	}

	s := scheduled()
	restore(s)
	s.wantWait(fsm.DueRetire, fsm.WaitDate)
	s.live(36) // the data lifetime, auto_destroy and the waiting period all start again
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	s.live(2)
	s.wantStates(fsm.StateDestroying, fsm.StateActive)

	_, cancellation := scheduled().apply(cancelK)
	for name, history := range map[string]func(retiring){
		"asked for before": func(s retiring) { s.isAskedFor(); restore(s) },
		"asked for after": func(s retiring) {
			restore(s)
			s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: s.key("k").ID, Version: 1, Asked: true}}})
		},
		"cancelled": func(s retiring) { s.hear(cancellation); restore(s) },
	} {
		s := scheduled()
		history(s)
		s.live(60)
		if steps := s.m.State().Schedule().Steps(new(s.key("k")), s.clock); len(steps) == 0 || steps[0].WaitsFor != fsm.WaitOfficer {
			t.Errorf("%s: the version does not wait for an officer: %+v", name, steps)
		}
	}
}
