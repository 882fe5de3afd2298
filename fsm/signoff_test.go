package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// The holder of a grant is a job, which has no second factor. So each grant that does not count is refused for lack of one.
func TestOnlyAGrantOfSignOffOnTheKeyCounts(t *testing.T) {
	class := storing(0)
	s := rotated(t, 5, class)
	cases := map[string]struct {
		rule fsm.Rule
		want fsm.Code
	}{
		"on the key":       {allow("app", "sign-off", "k"), fsm.CodeOK},
		"on its class":     {allow("app", "sign-off", fsm.ScopeOfClass(class.Name)), fsm.CodeOK},
		"on another key":   {allow("app", "sign-off", "other"), fsm.CodeDenied},
		"on another class": {allow("app", "sign-off", fsm.ScopeOfClass(fsm.ClassStandard)), fsm.CodeDenied},
		"another action":   {allow("app", "destroy", "k"), fsm.CodeDenied},
		"a deny":           {forbid("app", "sign-off", "*"), fsm.CodeDenied},
	}
	for _, c := range cases {
		s.must(granting(c.rule))
	}
	class.MFA = true
	s.must(fsm.UpdateClass{Class: class})
	for name, c := range cases {
		if r, _ := s.apply(fsm.SignOff{Name: "k", Below: 2, Grant: c.rule.ID()}); r.Code != c.want {
			t.Errorf("%s: %+v, want %s", name, r, c.want)
		}
	}
	s.turnsDown(granting(allow("app", "sign-off", "*")), fsm.CodeDenied, "needs a second factor")
}

func TestWhichGrantsNeedTheApprovalsToDestroy(t *testing.T) {
	class := storing(0)
	class.Approvals = []fsm.Approval{{Operation: "destroy", Quorum: 1}}
	s := rotated(t, 5, class)
	s.must(granting(allow("app", "decrypt", "k")))
	s.must(granting(forbid("app", "sign-off", "k")))
	class.Name = "empty"
	s.must(fsm.CreateClass{Class: class})
	s.asks(granting(allow("app", "sign-off", fsm.ScopeOfClass(class.Name))))
}

func TestGivingSignOffTakesTheRightToDestroy(t *testing.T) {
	s := rotated(t, 5, storing(0))
	app := []fsm.Member{{Who: "app"}}
	for _, group := range []string{"jobs", "readers"} {
		s.must(fsm.ChangeGroup{Name: group, Add: app})
	}
	s.must(granting(allow("@jobs", "sign-off", "k"), allow("@readers", "decrypt", "k")))
	for _, scope := range []fsm.Scope{"a", "b", "c", "x", "y", "z"} {
		s.must(granting(allow("@jobs", "decrypt", scope)))
	}
	for name, c := range map[string]struct {
		command fsm.Command
		takes   bool
	}{
		"a grant of sign-off":        {granting(allow("app", "sign-off", "k")), true},
		"another grant":              {granting(allow("app", "decrypt", "k")), false},
		"joining a group with it":    {fsm.ChangeGroup{Name: "jobs", Add: app}, true},
		"leaving that group":         {fsm.ChangeGroup{Name: "jobs", Remove: []fsm.Who{"app"}}, false},
		"joining a group without it": {fsm.ChangeGroup{Name: "readers", Add: app}, false},
	} {
		if also := s.m.State().Concerned(c.command).Also; slices.Contains(also, fsm.ActionDestroy) != c.takes {
			t.Errorf("%s also takes %v", name, also)
		}
	}
}

func TestWhichDeniesStopASignOff(t *testing.T) {
	signOff := fsm.ActionSignOff.Deed()
	for action, stops := range map[string]bool{"sign-off": true, "destroy": true, "rotate": false} {
		if deny := (fsm.Grant{Rule: forbid("app", action, "k")}); deny.Covers(signOff, fsm.RoleUser) != stops {
			t.Errorf("a deny of %s stops it: %t", action, !stops)
		}
	}
	above := &fsm.Grant{Rule: allow("app", "sign-off,decrypt", "pay")}
	deny := fsm.Grant{Rule: forbid("app", "sign-off,decrypt", "pay/eu"), By: fsm.ActorOf(clusterID, fsm.RoleUser, "lead")}
	if !deny.Yields(signOff, above) || deny.Yields(fsm.OpDecrypt.Deed(), above) {
		t.Error("a team's deny must yield to a sign-off from above, and not to a use")
	}
	deny.By = alice
	if deny.Yields(signOff, above) {
		t.Error("an administrator's deny yields")
	}
}

func TestWhichSignOffsAreRefused(t *testing.T) {
	s := signedOff(t)
	s.turnsDown(fsm.SignOff{Name: "absent", Below: 2}, fsm.CodeNotFound, "no key")
	s.turnsDown(fsm.WithdrawSignOff{Name: "absent"}, fsm.CodeNotFound, "no key")
	s.turnsDown(fsm.SignOff{Name: "k", Below: 2, Reason: "a\nb"}, fsm.CodeInvalid, "control characters")
	s.turnsDown(fsm.WithdrawSignOff{Name: "k", Reason: "a\nb"}, fsm.CodeInvalid, "control characters")
	s.must(ifFinished(fsm.ActionDeactivate))
	both := changed(ifFinished(fsm.ActionDestroy), func(c *fsm.ChangeKey) { c.OverrideInUse = true })
	s.turnsDown(both, fsm.CodeInvalid, "cannot both")
	s.destroyed("gone")
	s.turnsDown(fsm.SignOff{Name: "gone", Below: 1}, fsm.CodeState, "can no longer be changed")
}

func TestADestroyedVersionIsNeitherSignedOffNorFinished(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	s.must(signOffK)
	s.retireFinished()
	s.wantDestroyedAfterWait()
	s.wantFinished()
	s.turnsDown(fsm.WithdrawSignOff{Name: "k"}, fsm.CodeState, "no such sign-off")
	before := s.key("k").Revision
	if _, events := s.apply(signOffK); len(events) > 0 || s.key("k").Revision != before {
		t.Errorf("a sign-off that covers nothing changes the key, and logs %v", events)
	}
}

func TestARestoreSkipsTheWithdrawalsOfVersionsThatItLacks(t *testing.T) {
	lost := signedOff(t)
	lost.rotate()
	lost.must(fsm.SignOff{Name: "k", Below: 3})
	_, withdrawal := lost.apply(fsm.WithdrawSignOff{Name: "k", Version: 1})
	lost.must(ofK(fsm.ActionDeactivate, 2, "replaced"))
	lost.must(ofK(fsm.ActionDestroy, 2, ""))
	_, events := lost.apply(ofK(fsm.ActionCancelDestroy, 2, ""))
	cancellation := slices.DeleteFunc(events, func(e fsm.Event) bool { return e.Action != fsm.ActionWithdrawSignOff })

	backup := cluster(t, true)
	backup.raiseTo(5)
	taken, told := backup.hear(slices.Concat(withdrawal, cancellation))
	if !slices.Equal(taken, []fsm.Taken{{}, {}}) || len(told) > 0 {
		t.Errorf("a backup without the key: %+v, %v", taken, told)
	}
	backup.must(newKey("k", 1))
	taken, told = backup.hear(slices.Concat(withdrawal, cancellation))
	if !slices.Equal(taken, []fsm.Taken{{Applied: true}, {}}) || len(told) != 1 || told[0].Version != 1 {
		t.Errorf("a backup with only its first version: %+v, %v", taken, told)
	}
}

func TestACancellationOutlastsALaterWithdrawal(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	s.wantFinishedAfterLifetime()
	s.retireFinished()
	s.must(cancelK)
	if s.key("k").Versions[0].DestroyIfFinished {
		t.Error("the condition outlasts its destruction")
	}
	s.must(signOffK)
	s.must(fsm.WithdrawSignOff{Name: "k"})
	s.wantFinished()
}

func TestTheLogNamesTheEarlierStatement(t *testing.T) {
	for want, after := range map[fsm.Statement]time.Duration{fsm.BySignOff: aDay, fsm.ByDataLifetime: 2 * lifetime} {
		s := rotated(t, 5, storing(lifetime))
		s.pass(after)
		s.must(signOffK)
		_, events := s.apply(ifFinished(fsm.ActionDeactivate))
		if len(events) != 1 || !strings.Contains(events[0].Detail, "finished="+string(want)) {
			t.Errorf("the log has %+v, want %s", events, want)
		}
	}
}

// copyOf returns a key that a test may change.
func (s *stage) copyOf(name fsm.KeyName) *fsm.Key {
	k := s.key(name)
	k.Versions = slices.Clone(k.Versions)
	if k.Renewal != nil {
		k.Renewal = new(*k.Renewal)
	}
	return &k
}

func TestFromWhenADataLifetimeCounts(t *testing.T) {
	s := rotated(t, 5, storing(lifetime))
	replaced := s.clock
	s.pass(aDay)
	s.rotate()
	for name, c := range map[string]struct {
		change func(*fsm.Key)
		from   fsm.Time // zero: the lifetime does not apply
	}{
		"a planned date":                    {func(k *fsm.Key) { k.Versions[0].Dates = &fsm.Dates{DeactivateAt: s.clock} }, replaced},
		"a successor that was never active": {func(k *fsm.Key) { k.Versions[1].ActivatedAt = 0 }, s.clock},
		"a pre-active version":              {func(k *fsm.Key) { k.Versions[0].State = fsm.StatePreActive }, 0},
		"a deleted class":                   {func(k *fsm.Key) { k.Class = "deleted" }, 0},
	} {
		k := s.copyOf("k")
		c.change(k)
		var want fsm.Finish
		if !c.from.IsZero() {
			want = fsm.Finish{By: fsm.ByDataLifetime, At: c.from.Add(lifetime)}
		}
		if got := s.m.State().Schedule().Finish(k, &k.Versions[0]); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestWhatIsStoredAsALateWrite(t *testing.T) {
	check := func(s retiring, v fsm.Version, want fsm.Time, what string) {
		t.Helper()
		if got := s.key("k").Versions[v-1].WrittenAt; got != want {
			t.Errorf("%s: the last write is at %d, want %d", what, got, want)
		}
	}
	s := rotated(t, 5, storing(lifetime))
	check(s, 1, 0, "a rotation")
	s.pass(aDay)
	s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock})
	s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock.Add(-time.Hour)})
	check(s, 1, s.clock, "a report of an earlier write")

	s = rotated(t, 4, storing(0))
	s.pass(aDay)
	s.must(fsm.UpdateKey{Name: "k", Primary: 1})
	check(s, 2, 0, "another primary version at level 4")

	s = newRolling(t, fsm.IssuesSSH)
	s.rotate()
	s.pass(aDay)
	s.report(fsm.UsedVersion{At: s.clock, WroteAt: s.clock})
	check(s, 1, 0, "a signature of an issuer")
}

func TestWhichCommandsWaitForTheLatestUses(t *testing.T) {
	s := signedOff(t)
	due := func(kind fsm.DueKind, v fsm.Version) fsm.Command {
		return fsm.ExecuteDue{Due: fsm.Due{Kind: kind, Subject: "k", Version: v}}
	}
	check := func(want bool, commands ...fsm.Command) {
		t.Helper()
		for _, c := range commands {
			if waits := s.m.State().KeyWhoseUsesAffect(c) != nil; waits != want {
				t.Errorf("%+v waits: %t", c, waits)
			}
		}
	}
	check(true, signOffK, ifFinished(fsm.ActionDeactivate), due(fsm.DueRetire, 1))
	check(false, destroyK1, due(fsm.DueDestroy, 1))
	s.retireFinished()
	check(true, due(fsm.DueDestroy, 1))
	check(false, due(fsm.DueDestroy, 2), due(fsm.DueDeactivate, 1), ofK(fsm.ActionCancelDestroy, 1, ""))
}

// Without a barrier, a node could go on without knowing of the change.
func TestStatementsAndOrdersWaitForRoomForABarrier(t *testing.T) {
	var crowd []record
	for i := range fsm.MaxBarriers {
		crowd = append(crowd, row(fsm.PendingBarrier{Index: uint64(1_000_000 + i), Subject: "cluster"}))
	}
	due := func(s retiring, kind fsm.DueKind) fsm.Command {
		return fsm.ExecuteDue{Due: s.m.State().Schedule().Due(s.clock, 1, func(d fsm.Due) bool { return d.Kind != kind })[0]}
	}
	s := rotated(t, 5, automatic())
	s.must(signOffK)
	s.rotate()
	issuer := issuingKey("jwt", fsm.IssuesJWT)
	issuer.Class = automatic().Name
	s.must(issuer)
	s.must(fsm.RotateKey{Name: issuer.Name, ID: issuer.ID, Version: 2, Material: ownMaterial("jwt")})
	s.pass(21 * aDay)
	s.add(crowd...)
	for _, c := range []fsm.Command{
		fsm.SignOff{Name: "k", Below: 3}, fsm.WithdrawSignOff{Name: "k"}, due(s, fsm.DueRetire), due(s, fsm.DueWithdraw),
	} {
		s.turnsDown(c, fsm.CodeLimit, "still waiting")
	}

	ca := newRenewing(t)
	ca.add(crowd...)
	ca.turnsDown(fsm.SetRenewal{Key: "k", Life: 200 * aDay}, fsm.CodeLimit, "still waiting")
	ca.turnsDown(fsm.EndRenewal{Key: "k"}, fsm.CodeLimit, "still waiting")
}
