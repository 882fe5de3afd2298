package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// stepOf returns the step of a kind that the schedule has for a key's first version, or nil.
func (s retiring) stepOf(k *fsm.Key, kind fsm.DueKind) *fsm.KeyStep {
	for _, step := range s.m.State().Schedule().Steps(k, s.clock) {
		if step.Kind == kind && step.Version == 1 {
			return &step
		}
	}
	return nil
}

func TestWhichVersionsAClassDestroys(t *testing.T) {
	s := rotated(t, 5, automatic())
	s.must(signOffK)
	exported := func(copies ...fsm.Copy) func(*fsm.Key) {
		return func(k *fsm.Key) {
			k.Versions[0].Dates = &fsm.Dates{ExportedAt: s.clock}
			k.Copies = copies
		}
	}
	toRecipient := fsm.Copy{Version: 1}
	for name, c := range map[string]struct {
		change   func(*fsm.Key)
		destroys bool
	}{
		"a planned date":                   {func(k *fsm.Key) { k.Versions[0].Dates = &fsm.Dates{DeactivateAt: s.clock} }, true},
		"an export to a recipient":         {exported(toRecipient), true},
		"another version in a cloud":       {exported(toRecipient, fsm.Copy{Version: 2, Cloud: fsm.CloudAWS}), true},
		"an export to a cloud":             {exported(fsm.Copy{Version: 1, Cloud: fsm.CloudAWS}), false},
		"an export without a record":       {exported(), false},
		"a record of another version":      {exported(fsm.Copy{Version: 2}), false},
		"a list that may have lost one":    {exported(slices.Repeat([]fsm.Copy{toRecipient}, fsm.MaxCopies)...), false},
		"a pre-active version":             {func(k *fsm.Key) { k.Versions[0].State = fsm.StatePreActive }, false},
		"a key of the cluster":             {func(k *fsm.Key) { k.Name = fsm.OwnKeys + "k" }, false},
		"a Tang key":                       {func(k *fsm.Key) { k.Tang = &fsm.Tang{} }, false},
		"a CA that is yet to be withdrawn": {func(k *fsm.Key) { k.Issues = fsm.IssuesSSH }, false},
	} {
		k := s.copyOf("k")
		c.change(k)
		if step := s.stepOf(k, fsm.DueRetire); (step != nil) != c.destroys {
			t.Errorf("%s: the step is %+v", name, step)
		}
	}
}

func TestWhichVersionsOfAnIssuerAreWithdrawn(t *testing.T) {
	s := rotated(t, 5, automatic())
	for name, c := range map[string]struct {
		issues fsm.Issues
		change func(*fsm.Key)
		waits  fsm.Wait // empty: it is not withdrawn
	}{
		"a replaced version":           {fsm.IssuesJWT, func(*fsm.Key) {}, fsm.WaitDate},
		"an imported issuer of JWTs":   {fsm.IssuesJWT, func(k *fsm.Key) { k.Versions[0].Imported = true }, fsm.WaitDate},
		"an imported SSH CA":           {fsm.IssuesSSH, func(k *fsm.Key) { k.Versions[0].Imported = true }, ""},
		"a class that leaves it alone": {fsm.IssuesJWT, func(k *fsm.Key) { k.Class = fsm.ClassStandard }, ""},
		"a pre-active version":         {fsm.IssuesJWT, func(k *fsm.Key) { k.Versions[0].State = fsm.StatePreActive }, ""},
		"a scheduled destruction":      {fsm.IssuesJWT, func(k *fsm.Key) { k.Versions[0].State = fsm.StateDestroyScheduled }, ""},
	} {
		k := s.copyOf("k")
		k.Issues = c.issues
		c.change(k)
		var waits fsm.Wait
		if step := s.stepOf(k, fsm.DueWithdraw); step != nil {
			waits = step.WaitsFor
		}
		if waits != c.waits {
			t.Errorf("%s: it waits for %q, want %q", name, waits, c.waits)
		}
	}
}

func TestAVersionThatMayHaveUnrecordedCertificatesWaitsForItsOwnToExpire(t *testing.T) {
	s := newRenewing(t)
	end := s.signing("k").NotAfter
	s.run(53)
	check := func(what string, k *fsm.Key, waits bool) {
		t.Helper()
		if step := s.stepOf(k, fsm.DueWithdraw); step == nil || (step.Until == end) != waits {
			t.Errorf("%s: the step is %+v, and the certificate expires at %d", what, step, end)
		}
	}
	k := s.copyOf("k")
	check("a complete record", k, false)
	k.Versions[0].Imported = true
	check("an imported version", k, true)
	s.losesEntries()
	s.must(fsm.ReleaseKeys{All: true})
	check("after a restore", s.copyOf("k"), true)
}

func TestAWithdrawalLeavesACompromisedVersionAsItIs(t *testing.T) {
	s := newRolling(t, fsm.IssuesJWT)
	s.rotate()
	s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
	s.live(1)
	if v := s.key("k").Versions[0]; v.State != fsm.StateCompromised || v.Reason != "stolen" || v.IssuedUntil.IsZero() {
		t.Errorf("the version is %+v", v)
	}
}

func TestWhichDestructionsCountAsInterrupted(t *testing.T) {
	s := rotated(t, 5, automatic())
	withdrawn := func(cause fsm.FateCause) func(*fsm.KeyVersion) {
		return func(v *fsm.KeyVersion) { v.SignOff = &fsm.SignOffRecord{WithdrawnAt: s.clock, WithdrawnFor: cause} }
	}
	for name, c := range map[string]struct {
		change             func(*fsm.KeyVersion)
		interrupted, waits bool // for an officer
	}{
		"a sign-off that stands":     {func(v *fsm.KeyVersion) { v.SignOff = &fsm.SignOffRecord{At: s.clock} }, true, false},
		"withdrawn by the restore":   {withdrawn(fsm.BecauseRestored), true, false},
		"withdrawn by a use":         {withdrawn(fsm.BecauseUsed), false, true},
		"ordered without conditions": {func(v *fsm.KeyVersion) { v.DestroyIfFinished = false }, false, true},
		"already carried out":        {func(v *fsm.KeyVersion) { v.State = fsm.StateDestroying }, false, false},
	} {
		k := s.copyOf("k")
		v := &k.Versions[0]
		v.State = fsm.StateDestroyScheduled
		v.DestroyIfFinished = true
		c.change(v)
		if waits := s.m.State().Schedule().AwaitsOfficer(k, v); v.DestructionInterrupted() != c.interrupted || waits != c.waits {
			t.Errorf("%s: interrupted: %t, waits for an officer: %t", name, v.DestructionInterrupted(), waits)
		}
	}
}

func TestOnlyARefusedCallerHoldsAnInterruptedDestruction(t *testing.T) {
	s := rotated(t, 5, expiring())
	s.live(32)
	s.losesEntries()
	report := func(asked bool) *fsm.HeldDestruction {
		s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: s.key("k").ID, Version: 1, Asked: asked}}})
		return s.key("k").Versions[0].Held
	}
	if held := report(false); held != nil {
		t.Errorf("a report without a call holds it: %+v", held)
	}
	if report(true) == nil {
		t.Error("a refused caller does not hold it")
	}
	s.turnsDown(destroyK1, fsm.CodeState, "a caller with the right asked for it")
}

func TestACompromiseGivesNoDateToAConditionalDestruction(t *testing.T) {
	s := signedOff(t)
	s.retireFinished()
	s.isAskedFor()
	s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
	if v := s.key("k").Versions[0]; v.Held == nil || !v.DestroyAt.IsZero() {
		t.Errorf("it is to be destroyed at %d, held: %v", v.DestroyAt, v.Held)
	}
}

// A compromise gives a held destruction its date again, although the lost entries may have cancelled it.
func TestARestoreEndsTheHoldOfAnUnconditionalDestruction(t *testing.T) {
	s := newRetiring(t)
	s.must(destroyK)
	s.isAskedFor()
	s.losesEntries()
	s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
	if v := s.key("k").Versions[0]; !v.DestroyAt.IsZero() {
		t.Errorf("it is to be destroyed at %d", v.DestroyAt)
	}
}

func TestACancellationSparesOnlyAnOldVersion(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	s.must(ofK(fsm.ActionDeactivate, 0, "replaced"))
	s.must(destroyK)
	s.must(cancelK)
	if vs := s.key("k").Versions; !vs[0].Spared || vs[1].Spared {
		t.Errorf("the old version is spared: %t, the primary one: %t", vs[0].Spared, vs[1].Spared)
	}
}

func TestARestoreRepeatsNoAutomaticDestruction(t *testing.T) {
	lost := rotated(t, 5, expiring())
	backup := fsm.Continue(lost.m.State())
	lost.pass(31 * aDay)
	r, events := lost.apply(fsm.ExecuteDue{Due: lost.m.State().Schedule().Due(lost.clock, 1, func(d fsm.Due) bool {
		return d.Kind != fsm.DueRetire
	})[0]})
	lost.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
	if !slices.ContainsFunc(events, func(e fsm.Event) bool { return len(e.Command) > 0 }) {
		t.Errorf("%+v: no event tells a restore of it", r)
	}
	if _, _, err := backup.Replay(lost.clock, alice, fsm.LostLog{Events: events}); err != nil {
		t.Fatal(err)
	}
	if v := backup.Publish().KeyRecord("k").VersionRecord(1); v.State != fsm.StateActive {
		t.Errorf("after a restore, the version is %s", v.State)
	}
}

func TestAClassThatGainsAutoDestroyAppliesItToItsKeys(t *testing.T) {
	manual := changed(automatic(), func(c *fsm.Class) { c.AutoDestroy = 0 })
	s := rotated(t, 5, manual)
	s.must(signOffK)
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: fsm.ActionDeactivate.Deed().Approval, Quorum: 1}})
	s.approved(fsm.UpdateClass{Class: automatic()}, custodian("ada"))
	s.live(21)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
}

func TestAPreviewNamesTheVersionsThatALifetimeFinishes(t *testing.T) {
	s := rotated(t, 5, storing(0))
	s.pass(lifetime + time.Hour)
	follows := storing(lifetime).Check(s.m.State(), storing(0), "", s.clock, 9).Follows
	if len(follows) != 1 || follows[0].Version != 1 || follows[0].Control != "data_lifetime" {
		t.Errorf("the preview shows %+v", follows)
	}
}

func TestWhichVersionsCanBeReopened(t *testing.T) {
	class := storing(0)
	class.OriginatorPeriod = 3 * lifetime
	class.RecipientPeriod = 3 * lifetime
	s := rotated(t, 5, class)
	reopen := ofK(fsm.ActionReopen, 1, "a mistake")
	s.must(ofK(fsm.ActionDeactivate, 1, "replaced"))
	s.turnsDown(reopen, fsm.CodeState, "whose recipient period has ended")
	for _, compromised := range []bool{false, true} {
		s.live(11)
		if compromised {
			s.must(ofK(fsm.ActionCompromise, 1, "stolen"))
		}
		class.RecipientPeriod += lifetime
		s.must(fsm.UpdateClass{Class: class, Reason: "a mistake"})
		if r, _ := s.apply(reopen); (r.Code == fsm.CodeOK) == compromised {
			t.Errorf("compromised is %t: %+v", compromised, r)
		}
	}
}
