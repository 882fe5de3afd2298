package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

var (
	destroyVersion1  = ofK(fsm.ActionDestroy, 1, "")
	unneededVersion1 = fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, Unneeded: true}
	keepVersion1     = fsm.WithdrawSignOff{Name: "k", Version: 1}
	dueOfVersion1    = fsm.ExecuteDue{Due: fsm.Due{Kind: fsm.DueDestroy, Subject: "k", Version: 1}}
	compromise1      = ofK(fsm.ActionCompromise, 1, "stolen")
)

// replaced returns a cluster whose key k has a deactivated version 1, in a class without any protection.
func replaced(t *testing.T, level uint32) retiring {
	s := rotated(t, level, storing(0))
	s.must(fsm.RecordUse{Node: "n1"})
	s.pass(fsm.RecentUse)
	s.must(ofK(fsm.ActionDeactivate, 1, "replaced"))
	return s
}

func TestAnOrderNeedsAStatementForThirtyDaysAfterAUse(t *testing.T) {
	for name, call := range map[string]func(retiring){"used": retiring.isUsed, "asked for it": retiring.isAskedFor} {
		s := replaced(t, fsm.HoldLevel)
		call(s)
		s.pass(fsm.RecentUse - time.Minute)
		s.turnsDown(destroyVersion1, fsm.CodeState, name)
		s.turnsDown(destroyVersion1, fsm.CodeState, "conclave key sign-off k --version 1 --reason WHY")
		s.must(ofK(fsm.ActionDeactivate, 2, "replaced"))
		s.turnsDown(destroyK, fsm.CodeState, "conclave key destroy k --unneeded")
		s.pass(time.Minute)
		s.must(destroyVersion1)
		s.wantDestroyedAfterWait()
	}
}

func TestAStatementAllowsTheOrderAndKeepsTheHold(t *testing.T) {
	for _, commands := range [][]fsm.Command{{unneededVersion1}, {fsm.SignOff{Name: "k", Version: 1}, destroyVersion1}} {
		for _, asks := range []bool{false, true} {
			s := replaced(t, fsm.HoldLevel)
			s.isUsed()
			s.pass(time.Second)
			for _, c := range commands {
				s.must(c)
			}
			if !asks {
				s.wantDestroyedAfterWait()
				continue
			}
			s.report(fsm.UsedVersion{Asked: true, By: "app"})
			s.wantHeldAfterWait(fsm.BecauseAsked)
			if caller := s.key("k").Versions[0].Held.Caller; caller != "app" {
				t.Errorf("the hold names %q", caller)
			}
		}
	}
}

func TestOnlyALaterCallOrKeepHoldsAnOrder(t *testing.T) {
	for cause, object := range map[fsm.FateCause]func(retiring){
		fsm.BecauseAsked:      retiring.isAskedFor,
		fsm.BecauseUnfinished: func(s retiring) { s.must(keepVersion1) },
	} {
		s := replaced(t, fsm.HoldLevel)
		s.must(destroyVersion1)
		s.must(cancelK) // no later evidence outranks this
		s.must(destroyVersion1)
		object(s)
		s.wantHeldAfterWait(cause)
		s.must(destroyVersion1)
		object(s)
		s.must(destroyVersion1)
		if v := s.key("k").Versions[0]; v.DestroyAt != v.ChangedAt.Add(destroyWait) {
			t.Errorf("the new wait ends at %s", v.DestroyAt)
		}
		s.wantDestroyedAfterWait()
	}
}

func TestALateReportOfAUseHoldsAnOrderWithoutAStatement(t *testing.T) {
	s := replaced(t, fsm.HoldLevel)
	used := s.clock
	s.pass(time.Hour)
	s.must(destroyVersion1)
	s.report(fsm.UsedVersion{At: used})
	s.wantHeldAfterWait(fsm.BecauseUsed)

	s.must(unneededVersion1)
	s.report(fsm.UsedVersion{At: used.Add(time.Minute)})
	s.pass(time.Second)
	s.isUsed() // on a node that had not heard of the order
	s.wantHeldAfterWait(fsm.BecauseUsed)
}

func TestNothingHoldsAnOrderForACompromisedVersion(t *testing.T) {
	for name, commands := range map[string][]fsm.Command{
		"reported before the order": {compromise1, destroyVersion1},
		"reported during the wait":  {unneededVersion1, compromise1},
		"reported after a hold":     {unneededVersion1, keepVersion1, compromise1},
	} {
		s := replaced(t, fsm.HoldLevel)
		s.isUsed()
		for _, c := range commands {
			s.must(c)
		}
		s.isAskedFor()
		s.turnsDown(keepVersion1, fsm.CodeState, "conclave key cancel-destroy k --version 1")
		if s.m.State().KeyWhoseUsesAffect(dueOfVersion1) != nil {
			t.Errorf("%s: the destruction waits for every node's report", name)
		}
		s.wantDestroyedAfterWait()
	}
}

func TestAnOrderWaitsForEveryNodesReport(t *testing.T) {
	s := replaced(t, fsm.HoldLevel)
	before := s.m.State()
	s.must(destroyVersion1)
	if before.KeyWhoseUsesAffect(destroyVersion1) == nil || s.m.State().KeyWhoseUsesAffect(dueOfVersion1) == nil {
		t.Error("a call that a node has yet to report would be missed")
	}
}

func TestAKeepThatCannotHoldIsRefused(t *testing.T) {
	overridden := replaced(t, fsm.HoldLevel)
	overridden.must(signOffK)
	overridden.must(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, OverrideInUse: true, Reason: "the law"})
	overridden.turnsDown(fsm.WithdrawSignOff{Name: "k"}, fsm.CodeState, "--override-in-use")

	earlier := replaced(t, fsm.KeptLevel)
	earlier.isUsed()
	earlier.turnsDown(unneededVersion1, fsm.CodeUnsupported, "level 7")
	earlier.must(destroyVersion1)
	earlier.raiseTo(fsm.HoldLevel)
	for _, s := range []retiring{overridden, earlier} {
		s.turnsDown(keepVersion1, fsm.CodeState, "conclave key cancel-destroy k --version 1")
		s.isAskedFor()
		s.wantDestroyedAfterWait()
	}
}

func TestAGapInTheRecordCountsAsAUse(t *testing.T) {
	s := replaced(t, fsm.HoldLevel)
	d := &dialect{stage: s.stage, words: []string{"epoch", "n4", "newcomer", "complete"}}
	if r, _ := s.applyAlone(fsm.Entry{Command: d.epoch(), Actor: alice}); r.Code != fsm.CodeOK {
		t.Fatal(r.Message)
	}
	s.turnsDown(destroyVersion1, fsm.CodeState, "the record of its uses is complete only since")
	s.pass(fsm.RecentUse + time.Minute)
	s.must(destroyVersion1)
}

func TestWhichKeysNeedAStatement(t *testing.T) {
	const idle = 1000 * aDay
	withAlgorithm := func(algorithm string) func(*stage) fsm.KeyName {
		return func(s *stage) fsm.KeyName {
			s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: algorithm, Material: material(1)})
			return "k"
		}
	}
	for name, c := range map[string]struct {
		create func(*stage) fsm.KeyName
		idle   time.Duration
		says   string
	}{
		"signing":       {withAlgorithm("ecdsa-p256"), 0, ""},
		"key agreement": {withAlgorithm("ecdh-p256"), 0, "it was used"},
		"idle":          {withAlgorithm("ecdh-p256"), idle, ""},
		"KMIP":          {func(s *stage) fsm.KeyName { s.must(newObject("o")); return objectKey("o") }, idle, "KMIP object"},
		"Tang":          {func(*stage) fsm.KeyName { return "tang/db1" }, idle, "Tang"},
	} {
		s := withTangMachine(t, "10.1.0.0/16")
		if name == "KMIP" {
			s = clusterAtLevel2(t)
		}
		s.raiseTo(fsm.HoldLevel)
		k := s.key(c.create(s))
		s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: k.ID, Version: 1, At: s.clock}}})
		err := s.m.State().CheckUnneeded(&k, 0, s.clock.Add(c.idle))
		if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAFailedDecryptionThatSkippedTheVersionHoldsAnOrder(t *testing.T) {
	s := replaced(t, fsm.HoldLevel)
	s.must(destroyVersion1)
	k := s.key("k")
	for algorithm, holds := range map[string]bool{"rsa-2048-oaep": true, "hmac-sha256": false} {
		k.Algorithm = algorithm
		report, send := s.m.State().Schedule().BuildRefusalReport(fsm.Refusal{Searched: true}, &k, &k.Versions[0], s.clock)
		if (send && report.Asked) != holds || k.SearchCounts(&k.Versions[0]) != holds {
			t.Errorf("%s: the node sends %+v: %t", algorithm, report, send)
		}
	}
}

func TestAJobDoesNotEndAHold(t *testing.T) {
	s := replaced(t, fsm.HoldLevel)
	s.must(signOffK)
	s.must(ifFinished(fsm.ActionDestroy))
	s.report(fsm.UsedVersion{Searched: true})
	s.must(signOffK)
	s.turnsDown(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, UnlessKept: true}, fsm.CodeState, "held for an officer")
	s.wantHeldAfterWait(fsm.BecauseUnfinished)
}

func TestAProtectingClassNamesTheDateBeforeTheOverride(t *testing.T) {
	s := newRetiring(t)
	s.raiseTo(fsm.HoldLevel)
	s.isUsed()
	k := s.key("k")
	until := s.m.State().ProtectedUntil(&k, &k.Versions[0])
	unneeded := fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, Unneeded: true}
	s.clock = until.Add(-time.Minute)
	s.turnsDown(unneeded, fsm.CodeState, "; leave it unused, and order the destruction after "+until.String())
	s.clock = until
	s.must(unneeded)
}
