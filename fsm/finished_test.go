package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const lifetime = 10 * aDay

var signOffK = fsm.SignOff{Name: "k", Below: 2}

func storing(dataLifetime time.Duration) fsm.Class {
	class := protectingClass()
	class.ProtectInUse = 0
	class.DataLifetime = dataLifetime
	return class
}

// rotated returns a cluster at a level whose key k has two active versions.
func rotated(t *testing.T, level uint32, class fsm.Class) retiring {
	s := retiring{cluster(t, true)}
	s.raiseTo(level)
	s.hire(fsm.RoleUser, "app", "b1")
	s.must(fsm.CreateClass{Class: class})
	k := newKey("k", 1)
	k.Class = class.Name
	k.Material.Exportable = true
	s.must(k)
	s.pass(2 * lifetime)
	s.rotate()
	return s
}

func signedOff(t *testing.T) retiring {
	s := rotated(t, 5, storing(0))
	s.must(signOffK)
	s.pass(time.Hour)
	return s
}

func (s retiring) rotate() {
	next := fsm.Version(len(s.key("k").Versions) + 1)
	s.must(fsm.RotateKey{Name: "k", ID: s.key("k").ID, Version: next, Material: ownMaterial(next)})
}

func (s retiring) wantFinished(want ...fsm.Version) {
	s.t.Helper()
	loaded := restored(s.t, snapshot(s.t, s.m.State())).State()
	k := loaded.KeyRecord("k")
	var got []fsm.Version
	for _, v := range k.Versions {
		if loaded.Schedule().Finish(k, &v).Reached(max(s.clock, loaded.Time())) {
			got = append(got, v.Version)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the versions %v are finished, want %v", got, want)
	}
}

func ifFinished(action fsm.Action) fsm.ChangeKey {
	return fsm.ChangeKey{Name: "k", Version: 1, Action: action, Reason: "retired", IfFinished: true}
}

func (s retiring) retireFinished() {
	s.must(ifFinished(fsm.ActionDeactivate))
	s.must(ifFinished(fsm.ActionDestroy))
}

func TestOnlyAStatementFinishesAVersion(t *testing.T) {
	s := rotated(t, 4, storing(0))
	s.turnsDown(signOffK, fsm.CodeUnsupported, "level 5")
	s.raiseTo(5)
	s.rotate()
	s.pass(1000 * aDay)
	s.wantFinished()
	s.turnsDown(ifFinished(fsm.ActionDeactivate), fsm.CodeState, "not finished")
	s.turnsDown(ifFinished(fsm.ActionSuspend), fsm.CodeInvalid, "only deactivate and destroy")
	s.turnsDown(fsm.SignOff{Name: "k", Below: 4}, fsm.CodeInvalid, "primary version")
	s.turnsDown(fsm.SignOff{Name: "k"}, fsm.CodeInvalid, "primary version")
	s.turnsDown(fsm.WithdrawSignOff{Name: "k"}, fsm.CodeState, "no such sign-off")
	before := s.clock
	s.must(signOffK)
	if _, events := s.apply(signOffK); len(events) > 0 {
		t.Errorf("a repeated sign-off logs %v", events)
	}
	s.report(fsm.UsedVersion{At: before})
	s.wantFinished(1)
	s.retireFinished()
	s.wantDestroyedAfterWait()
}

func TestAWithdrawnSignOffDestroysNothing(t *testing.T) {
	for cause, withdraw := range map[fsm.FateCause]func(retiring){
		fsm.BecauseUsed:    retiring.isUsed,
		fsm.BecauseAsked:   retiring.isAskedFor,
		fsm.BecauseOrdered: func(s retiring) { s.must(fsm.WithdrawSignOff{Name: "k", Version: 1}) },
	} {
		s := signedOff(t)
		s.rotate()
		s.must(fsm.SignOff{Name: "k", Below: 3})
		s.retireFinished()
		withdraw(s)
		s.wantFinished(2)
		if v := s.key("k").Versions[0]; v.SignOff.WithdrawnFor != cause || v.Held == nil {
			t.Errorf("%s: %+v, held: %v", cause, v.SignOff, v.Held)
		}
		s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
		s.wantHeldAfterWait(fsm.BecauseUnfinished)
		s.turnsDown(ifFinished(fsm.ActionDestroy), fsm.CodeState, "not finished")
		s.must(destroyK1)
		s.wantDestroyedAfterWait()
	}
}

var destroyK1 = ofK(fsm.ActionDestroy, 1, "")

func TestARestoreRevivesNoSignOff(t *testing.T) {
	lost := signedOff(t)
	used := fsm.UsedVersion{Key: lost.key("k").ID, Version: 1, At: lost.clock}
	_, events := lost.apply(fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{used}})
	s := signedOff(t)
	s.hear(events)
	s.wantFinished()

	s = signedOff(t)
	s.losesEntries()
	s.wantFinished()
}

func TestADataLifetimeCountsFromTheLastPossibleWrite(t *testing.T) {
	for name, restart := range map[string]func(retiring){
		"a write":      func(s retiring) { s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock}) },
		"lost entries": retiring.losesEntries,
		"primary again": func(s retiring) {
			s.must(signOffK)
			s.must(fsm.UpdateKey{Name: "k", Primary: 1})
			s.pass(2 * lifetime)
			s.wantFinished()
			s.must(fsm.UpdateKey{Name: "k", Primary: 2})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := rotated(t, 5, storing(lifetime))
			s.wantFinishedAfterLifetime()
			s.isUsed()
			s.wantFinished(1)
			restart(s)
			s.wantFinishedAfterLifetime()
		})
	}
	s := rotated(t, 4, storing(0))
	s.pass(2 * lifetime)
	s.raiseTo(5)
	s.must(fsm.UpdateClass{Class: storing(lifetime)})
	s.wantFinishedAfterLifetime()
	s.retireFinished()
	s.must(fsm.UpdateClass{Class: storing(0)})
	s.wantHeldAfterWait(fsm.BecauseUnfinished)
}

func (s retiring) wantFinishedAfterLifetime() {
	s.t.Helper()
	s.pass(lifetime - time.Hour)
	s.wantFinished()
	s.pass(2 * time.Hour)
	s.wantFinished(1)
}

func TestADataLifetimeCoversNothingWithWhichOthersWrite(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	s.wantFinishedAfterLifetime()
	for name, change := range map[string]func(*fsm.Key, *fsm.KeyVersion){
		"RSA":      func(k *fsm.Key, _ *fsm.KeyVersion) { k.Algorithm = "rsa-2048-oaep" },
		"ML-KEM":   func(k *fsm.Key, _ *fsm.KeyVersion) { k.Algorithm = "ml-kem-768" },
		"ECDH":     func(k *fsm.Key, _ *fsm.KeyVersion) { k.Algorithm = "ecdh-p256" },
		"Tang":     func(k *fsm.Key, _ *fsm.KeyVersion) { k.Tang = &fsm.Tang{} },
		"imported": func(_ *fsm.Key, v *fsm.KeyVersion) { v.Imported = true },
	} {
		k := *s.m.State().KeyRecord("k")
		v := k.Versions[0]
		change(&k, &v)
		if f := s.m.State().Schedule().Finish(&k, &v); f.By != "" {
			t.Errorf("%s: %+v", name, f)
		}
	}
	s.must(fsm.ExportKey{Name: "k", ID: s.key("k").ID, Version: 1, Form: "f", Recipient: [32]byte{1}})
	s.wantFinished()
}

func TestAStatementNeedsTheApprovalsToDestroy(t *testing.T) {
	class := storing(0)
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 1}}
	s := rotated(t, 5, class)
	ada := custodian("ada")
	s.asks(signOffK)

	s.must(fsm.ChangeGroup{Name: "jobs", Add: []fsm.Member{{Who: "app"}}})
	right := allow("@jobs", "sign-off", "k")
	elsewhere := allow("app", "sign-off", "other")
	s.approved(granting(right), ada)
	s.must(granting(elsewhere))
	s.asks(fsm.ChangeGroup{Name: "jobs", Add: []fsm.Member{{Who: "administrator/alice"}}})
	s.asks(fsm.SignOff{Name: "k", Below: 2, Grant: elsewhere.ID()})
	granted := fsm.SignOff{Name: "k", Below: 2, Grant: right.ID()}
	s.must(granted)
	s.wantFinished(1)
	s.must(fsm.WithdrawSignOff{Name: "k"})

	class.DataLifetime = lifetime
	s.approved(fsm.UpdateClass{Class: class}, ada)
	class.DataLifetime = 2 * lifetime
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 2}}
	s.must(fsm.UpdateClass{Class: class})
	s.asks(granted)
	for _, role := range fsm.Roles() {
		if role.Has(fsm.ActionSignOff.Deed()) {
			t.Errorf("the role %s has gained sign-off", role)
		}
	}
}

func TestOnlyAnExplicitStepReopensDecryption(t *testing.T) {
	class := storing(0)
	class.OriginatorPeriod = 3 * lifetime
	class.RecipientPeriod = 3 * lifetime
	class.Approvals = []fsm.Approval{{Operation: "exception", Quorum: 1}}
	s := rotated(t, 5, class)
	reopen := ofK(fsm.ActionReopen, 1, "a mistake")
	s.turnsDown(reopen, fsm.CodeState, "only a deactivated version")
	s.pass(lifetime + time.Hour)
	for range 2 {
		s.must(fsm.ExecuteDue{Due: s.m.State().Schedule().Due(s.clock, 1, func(d fsm.Due) bool { return d.Subject != "k" })[0]})
	}
	s.turnsDown(reopen, fsm.CodeState, "first move the key")
	class.RecipientPeriod = 0
	s.must(fsm.UpdateClass{Class: class, Reason: "a mistake"})
	allowed := func(op fsm.Action) bool {
		k := s.m.State().KeyRecord("k")
		return s.m.State().Permit(op, k, k.Versions[0], "").Allowed
	}
	if allowed(fsm.OpDecrypt) {
		t.Error("the class alone has revived the version")
	}
	s.approved(reopen, custodian("ada"))
	if !allowed(fsm.OpDecrypt) || allowed(fsm.OpEncrypt) {
		t.Errorf("decrypts: %t, encrypts: %t", allowed(fsm.OpDecrypt), allowed(fsm.OpEncrypt))
	}
}

func TestAReadAfterTheDataLifetimeBringsBackTheAlert(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	check := func(neverUsed, finished bool) {
		t.Helper()
		k := s.key("k")
		schedule := s.m.State().Schedule()
		if schedule.NeverUsed(&k, k.Versions[0]) != neverUsed || schedule.FinishedBy(&k, &k.Versions[0], s.clock.Add(2*lifetime)) != finished {
			t.Errorf("want never used %t, and finished %t", neverUsed, finished)
		}
	}
	read := func() {
		s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: s.key("k").ID, Version: 1, At: s.clock}}})
	}
	check(true, true)
	read()
	check(false, true)
	s.pass(lifetime + aDay)
	read()
	check(false, false)
}
