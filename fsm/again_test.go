package fsm_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// lost is a cluster after a backup, and restored the state with which it goes on from that.
type lost struct {
	*stage
	restored *stage
}

// afterBackup has both, with a key each in the same state.
func afterBackup(t *testing.T) lost {
	l := lost{cluster(t, true), cluster(t, true)}
	for _, s := range []*stage{l.stage, l.restored} {
		s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Labels: []fsm.Label{{Name: "users", Value: "ada,bob"}}, Material: material(1)})
	}
	return l
}

// order applies a command after the backup, and then again what its events say, as the journal gives them back.
func (l lost) order(c fsm.Command) (taken []fsm.Taken) {
	l.t.Helper()
	r, events := l.apply(c)
	if r.Code != fsm.CodeOK {
		l.t.Fatalf("%T: %s %s", c, r.Code, r.Message)
	}
	for _, e := range events {
		e, err := fsm.DecodeEvent(e.Encode())
		if err != nil {
			l.t.Fatal(err)
		}
		if len(e.Command) == 0 {
			continue
		}
		again, err := fsm.DecodeCommand(e.Command)
		if err != nil {
			l.t.Fatalf("%s: %v", e.Action, err)
		}
		l.restored.index++
		one, _ := l.restored.m.TakeAgain(l.restored.index, fsm.Entry{Command: again, Actor: e.Actor, Time: l.restored.clock}, e.Time)
		l.restored.m.Publish()
		taken = append(taken, one)
	}
	return taken
}

// TestACompromiseKeepsItsDate: what was signed between it and the restore is not good, so nobody may read the later date there.
func TestACompromiseKeepsItsDate(t *testing.T) {
	l := afterBackup(t)
	l.restored.clock = l.clock.Add(48 * time.Hour)
	if taken := l.order(fsm.ChangeKey{Name: "k", Action: fsm.ActionRevoke, Reason: "key-compromise"}); len(taken) != 1 || !taken[0].Applied {
		t.Fatalf("%+v", taken)
	}
	was, is := l.key("k").Versions[0], l.restored.key("k").Versions[0]
	if was.State != fsm.StateCompromised || is.State != was.State || is.OccurredAt != was.OccurredAt || !is.CompromisedAt.After(was.CompromisedAt) {
		t.Errorf("first %+v, then %+v", was, is)
	}
}

// TestAPlannedEndIsPlannedAgain, and one that has passed by then holds the key: it may have been put off.
func TestAPlannedEndIsPlannedAgain(t *testing.T) {
	l := afterBackup(t)
	end := l.clock.Add(24 * time.Hour)
	if taken := l.order(fsm.UpdateKey{Name: "k", DeactivateAt: &end}); len(taken) != 1 || !taken[0].Applied {
		t.Errorf("%+v", taken)
	}
	k := l.restored.key("k")
	if d := k.Versions[0].Dates; d == nil || d.DeactivateAt != end {
		t.Errorf("the key is to end at %s, and here %+v", end, d)
	}

	l = afterBackup(t)
	l.restored.clock = end.Add(time.Hour)
	taken := l.order(fsm.UpdateKey{Name: "k", DeactivateAt: &end, SetLabels: []fsm.Label{{Name: "users", Value: "ada"}}})
	if len(taken) != 1 || taken[0].Held != "key/k" {
		t.Errorf("%+v", taken)
	}
	if k := l.restored.key("k"); !l.restored.m.State().Cluster().Hold.Holds(&k) || k.MayUse("bob") {
		t.Errorf("it is used after its end, or by somebody who may not: %+v", k)
	}
}

// TestWhatWasNarrowedIsNotLost: each of these left somebody less than he had at the backup.
func TestWhatWasNarrowedIsNotLost(t *testing.T) {
	hour := time.Hour
	key := func(l lost) fsm.Key { return l.restored.key("k") }
	for name, test := range map[string]struct {
		before, after []fsm.Command
		done          func(lost) bool
	}{
		"a rotation period": {nil, []fsm.Command{fsm.UpdateKey{Name: "k", RotateEvery: &hour}}, func(l lost) bool { return key(l).RotateEvery == hour }},
		"a later beginning": {
			[]fsm.Command{fsm.CreateKey{ID: fsm.KeyID(uuid("s")), Name: "s", Algorithm: "ed25519", Material: material(1), ActivateAt: opening.Add(time.Hour)}},
			[]fsm.Command{fsm.UpdateKey{Name: "s", ActivateAt: new(opening.Add(2 * time.Hour))}},
			func(l lost) bool { return l.restored.key("s").Versions[0].Dates.ActivateAt == opening.Add(2*time.Hour) },
		},
		"a budget that cannot be compared": {
			[]fsm.Command{fsm.CreateClass{Class: daily(100, 24*time.Hour)}, fsm.SetKeyClass{Name: "k", Class: "mine", Reason: "r"}},
			[]fsm.Command{fsm.UpdateClass{Class: daily(50, time.Hour), Reason: "r"}},
			func(l lost) bool { k := key(l); return l.restored.m.State().Cluster().Hold.Holds(&k) },
		},
		"a class in the place of a former one": {
			[]fsm.Command{fsm.CreateClass{Class: daily(100, 24*time.Hour)}},
			[]fsm.Command{fsm.DeleteClass{Name: "mine"}, fsm.CreateClass{Class: daily(5, 24*time.Hour)}, fsm.SetKeyClass{Name: "k", Class: "mine"}},
			func(l lost) bool {
				c, _ := l.restored.m.State().Classes().Get(key(l).Class)
				return c.Budget.Operations == 5
			},
		},
		"a new class": {
			nil, []fsm.Command{fsm.CreateClass{Class: daily(5, 24*time.Hour)}, fsm.SetKeyClass{Name: "k", Class: "mine"}},
			func(l lost) bool { return key(l).Class == "mine" },
		},
		"a theft": {nil, []fsm.Command{fsm.RemoveNode{Node: "n3", Stolen: true, Reason: "taken"}}, func(l lost) bool { return l.restored.m.State().Cluster().Authority.Outlived != 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			l := afterBackup(t)
			for _, c := range test.before {
				l.must(c)
				l.restored.must(c)
			}
			for _, c := range test.after {
				l.order(c)
			}
			if !test.done(l) {
				t.Errorf("%+v", key(l))
			}
		})
	}
}

// daily is class standard with a budget.
func daily(operations uint64, per time.Duration) fsm.Class {
	return fsm.Class{Name: "mine", RotateEvery: 365 * 24 * time.Hour, MinDestroyWait: 7 * 24 * time.Hour, Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, Budget: fsm.Budget{Operations: operations, Period: per}}
}

// TestAnEndThatCameIsFinal, although its date is not planned in the backup.
func TestAnEndThatCameIsFinal(t *testing.T) {
	l := afterBackup(t)
	end := l.clock.Add(time.Hour)
	l.must(fsm.UpdateKey{Name: "k", DeactivateAt: &end})
	l.clock, l.restored.clock = end, end
	taken := l.order(fsm.ExecuteDue{Due: l.m.State().Schedule().Due(end, 1, nil)[0]})
	if k := l.restored.key("k"); len(taken) != 1 || !taken[0].Applied || k.Versions[0].State != fsm.StateDeactivated {
		t.Errorf("%+v: the key is %s", taken, k.Versions[0].State)
	}
}

// TestAReplacedAuthorityIsReplacedAgain: the nodes make another one, for which the key that is here vouches. So that key must not be ended, as it was in the lost epoch.
func TestAReplacedAuthorityIsReplacedAgain(t *testing.T) {
	l := afterBackup(t)
	var one, two fsm.KeyName
	for _, s := range []*stage{l.stage, l.restored} {
		one = s.authorityKey("one")
		s.must(fsm.ReplaceAuthority{Key: one, Certificate: []byte("one"), Replaces: 1})
	}
	two = l.authorityKey("two")
	l.order(fsm.ReplaceAuthority{Key: two, Certificate: []byte("two"), Replaces: l.m.State().Cluster().Authority.Since, Reason: "a thief"})
	l.order(fsm.ChangeKey{Name: one, Action: fsm.ActionDeactivate, Reason: "another authority took its place"})
	if a := l.restored.m.State().Cluster().Authority; !a.Missing() || l.restored.key(one).Versions[0].State != fsm.StateActive {
		t.Errorf("%+v, and its key is %s", a, l.restored.key(one).Versions[0].State)
	}
}

// TestEveryCommandIsDecided: DESIGN.md says of each what a restore does with it. What is taken again needs its command in the log.
func TestEveryCommandIsDecided(t *testing.T) {
	decided := restoreTable(t)
	for d := range fsm.Deeds() {
		if !d.Writes() {
			continue
		}
		taken, nothing := strings.HasPrefix(decided[d.Action], "again: "), strings.HasPrefix(decided[d.Action], "nothing: ")
		if !taken && !nothing && !strings.HasPrefix(decided[d.Action], "by its event: ") {
			t.Errorf("%s: DESIGN.md does not say whether it can leave somebody less than before, and what a restore does then", d.Action)
		}
		if taken && !d.Has(fsm.Restricts) && !d.Has(fsm.Replaces) {
			t.Errorf("%s: its event has no command, so no restore hears of it", d.Action)
		}
		c, example := takenAgain[d.Action]
		if taken != example {
			t.Errorf("%s: DESIGN.md says %q, and takenAgain has an example: %t", d.Action, decided[d.Action], example)
			continue
		}
		if !taken {
			continue
		}
		l := afterBackup(t)
		for _, before := range []fsm.Command{fsm.CreateClass{Class: daily(100, 24*time.Hour)}, fsm.TrustAuthority{Authority: company},
			fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "administrator/alice"}}}, granting(allow("@team", "sign", "k")), fsm.EnrolFactor{Sealed: []byte{1}}} {
			l.restored.must(before)
		}
		l.restored.withAuthority()
		if _, rules := c.(fsm.SetWalletRules); rules {
			l.restored = newExchange(t, hotRules()).stage
		}
		if _, list := c.(fsm.ChangeAddressList); list {
			l.restored = listing(t).stage
		}
		if _, stop := c.(fsm.CountRefusal); stop {
			l.restored = atLevel3(t, changed(hotRules(), func(r *fsm.WalletRules) { r.StopAfterRefusals = 5 })).stage
		}
		if _, token := c.(fsm.RevokeToken); token {
			id, _ := l.restored.token(fsm.RoleUser)
			c = fsm.RevokeToken{ID: id}
		}
		if _, tang := c.(fsm.SetTangNetworks); tang {
			l.restored = withTangMachine(t, "10.1.0.0/16", "10.2.0.0/16")
			l.restored.raiseTo(3)
		}
		if _, stop := c.(fsm.StopIssuing); stop {
			l.restored = newGenerations(t).stage
		}
		if _, ordered := c.(fsm.EndRenewal); ordered {
			l.restored = newRenewing(t).stage
		}
		if _, signed := c.(fsm.WithdrawSignOff); signed {
			l.restored = signedOff(t).stage
		}
		if _, cancels := c.(fsm.CancelRetirement); cancels {
			l.restored.raiseTo(fsm.RetirementLevel)
		}
		if _, object := c.(fsm.DestroyObject); object {
			l.restored = clusterAtLevel2(t)
			l.restored.must(newObject("o"))
		}
		if d.Action.On() == "passkey" {
			l.restored = newFinance(t, 1).stage
		}
		l.restored.index++
		one, _ := l.restored.m.TakeAgain(l.restored.index, fsm.Entry{Command: c, Actor: "spiffe://demo/administrator/alice", Time: l.restored.clock}, l.restored.clock)
		if !one.Applied && one.Held == "" {
			t.Errorf("%s: a restore forgets it: %T.replay takes nothing away", d.Action, c)
		}
	}
}

// restoreTable reads what DESIGN.md says of each command.
func restoreTable(t *testing.T) map[fsm.Action]string {
	text, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "| command | what a restore does |\n|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	decided := map[fsm.Action]string{}
	for line := range strings.SplitSeq(table, "\n") {
		cells := strings.Split(line, "|")
		if len(cells) != 4 {
			t.Fatalf("no row of two cells: %q", line)
		}
		for _, name := range regexp.MustCompile("`[^`]+`").FindAllString(cells[1], -1) {
			a := fsm.Action(strings.Trim(name, "`"))
			if decided[a] != "" || !a.Deed().Writes() {
				t.Errorf("%s stands there twice, or is no command", a)
			}
			decided[a] = strings.TrimSpace(cells[2])
		}
	}
	return decided
}

var company = fsm.ForeignAuthority{Name: "corp", Match: "cn:{name}", Identity: "{name}", MaxLife: time.Hour, Certificates: [][]byte{[]byte("ca")}}

// takenAgain has an example of each command that takes something away from the cluster of afterBackup, with a class mine and the authority corp.
var takenAgain = map[fsm.Action]fsm.Command{
	fsm.ActionDestroyObject: fsm.DestroyObject{Name: objectKey("o")},
	fsm.ActionSetNetworks:   fsm.SetTangNetworks{Name: "tang/db1", Networks: []string{"10.1.0.0/16"}},

	fsm.ActionWithdrawSignOff:  fsm.WithdrawSignOff{Name: "k"},
	fsm.ActionCancelRetirement: fsm.CancelRetirement{Folder: "f"},
	fsm.ActionEndRenewal:       fsm.EndRenewal{Key: "k"},
	"key.stop-issuing":         fsm.StopIssuing{Key: "k"},

	"key.set-address-list": denies(mallory), "key.count-refusal": refusal("a"),

	"passkey.revoke": fsm.RevokePasskeys{Who: "olga"}, "passkey.address": fsm.SetPasskeyAddress{Address: "https://new.example.com"},

	"key.set-template": webTemplate("dns:shop.example.com"), "key.delete-template": fsm.DeleteTemplate{Key: "ca", Name: "web"},
	"key.set-rules":     fsm.SetWalletRules{Name: "hot", Rules: withLimit(func(l *fsm.Limit) { l.PerPeriod = "1" })},
	"key.set-issuer":    fsm.SetIssuer{Key: "ca", URL: new("")},
	"key.revoke-issued": fsm.RevokeIssued{Key: "ca", Serial: "1", NotAfter: opening.Add(aDay), Cause: "superseded"},
	"key.withdraw":      fsm.WithdrawIssued{Key: "ca", Serial: "1", NotAfter: opening.Add(aDay), Cause: "superseded"},
	"grant.change":      granting(forbid("bob", "sign", "k")), "grant.review": fsm.DecideReview{Revoke: true, Grants: []string{allow("@team", "sign", "k").ID()}},
	"group.change": fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"administrator/alice"}}, "approval.require": fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}},
	"token.login": fsm.OpenSession{Provider: "corp", Subject: "1", Name: "kim"}, "key.lockdown": fsm.StartLockdown{Selector: fsm.Selector{Class: fsm.ClassStandard}, Reason: "r"}, "factor.reset": fsm.ResetFactor{Who: "administrator/alice"},
	fsm.ActionSuspend: fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "r"}, fsm.ActionDeactivate: fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Reason: "r"},
	fsm.ActionCompromise: fsm.ChangeKey{Name: "k", Action: fsm.ActionCompromise, Reason: "r"}, fsm.ActionRevoke: fsm.ChangeKey{Name: "k", Action: fsm.ActionRevoke, Reason: "superseded"},
	fsm.ActionDestroy: fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy}, "key.update": fsm.UpdateKey{Name: "k", NeverExportable: true},
	"key.due":       fsm.ExecuteDue{Due: fsm.Due{Kind: fsm.DueDeactivate, Subject: "k", Version: 1, At: opening}},
	"key.set-class": fsm.SetKeyClass{Name: "k", Class: "mine", Reason: "r"}, "key.budget": fsm.SetBudget{Name: "k", Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 5}}},
	"class.update": fsm.UpdateClass{Class: daily(5, 24*time.Hour)}, "class.create": fsm.CreateClass{Class: daily(5, 24*time.Hour)},
	"certificate.revoke": fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "alice", Reason: "left"},
	"authority.distrust": fsm.DistrustAuthority{Name: "corp"}, "authority.deny": fsm.DenyForeign{Authority: "corp", Identity: "eve"},
	"authority.trust":   fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "corp", Match: "dns:{name}", Identity: "{name}", MaxLife: time.Hour, Certificates: company.Certificates}},
	"cluster.authority": fsm.ReplaceAuthority{Key: "conclave/authority/two", Certificate: []byte("two")}, "node.remove": fsm.RemoveNode{Node: "n3", Stolen: true, Reason: "taken"},
	"cluster.epoch": fsm.BeginEpoch{}, "ceremony.sign-appointment": fsm.SignAppointment{}, "token.revoke": fsm.RevokeToken{},
	fsm.OpExport: fsm.ExportKey{Name: "k", ID: fsm.KeyID(uuid("k")), Version: 1, Form: "f", Recipient: [32]byte{1}},
}

// TestADenialOutlivesItsRule: a certificate that one rule of a company denies is denied by all. So it stays, if that rule ends or is newer than the backup.
func TestADenialOutlivesItsRule(t *testing.T) {
	l := afterBackup(t)
	l.must(fsm.TrustAuthority{Authority: company})
	l.restored.must(fsm.TrustAuthority{Authority: company})
	second := company
	second.Name, second.Match = "corp2", "dns:{name}.example"
	l.order(fsm.TrustAuthority{Authority: second})
	l.order(fsm.DenyForeign{Authority: "corp2", Serial: "7f"})
	l.order(fsm.DistrustAuthority{Name: "corp2"})
	for name, s := range map[string]*stage{"lost": l.stage, "restored": l.restored} {
		trusted := s.m.State().Foreign()
		if _, _, denied := trusted.Denial(trusted.Authority("corp"), "7f", "ci"); !denied {
			t.Errorf("the %s cluster accepts the certificate", name)
		}
	}
}

// TestAnExportIsNotForgotten: a key that has left must not pass for one that never did, also if it could not leave now. It keeps the date, and the next restore hears of it.
func TestAnExportIsNotForgotten(t *testing.T) {
	l, m := afterBackup(t), material(1)
	m.Exportable = true
	export := fsm.ExportKey{Name: "e", ID: fsm.KeyID(uuid("e")), Version: 1, Form: "f", Recipient: [32]byte{1}}
	for _, s := range []*stage{l.stage, l.restored} {
		s.must(fsm.CreateKey{ID: export.ID, Name: "e", Algorithm: "ed25519", Material: m})
	}
	l.restored.must(fsm.ChangeKey{Name: "e", Action: fsm.ActionSuspend, Reason: "it was resumed after the backup"})
	l.restored.clock = l.clock.Add(48 * time.Hour)
	if taken := l.order(export); len(taken) != 1 || !taken[0].Applied {
		t.Fatalf("%+v", taken)
	}
	if was, is := l.key("e").Versions[0].Dates, l.restored.key("e").Versions[0].Dates; is == nil || is.ExportedAt != was.ExportedAt {
		t.Errorf("first %+v, then %+v", was, is)
	}
	if l.m.State().Barriers().LastRestriction() != l.key("e").Revision {
		t.Error("the export is not saved beside the backups")
	}
	again := fsm.Entry{Command: export, Actor: "spiffe://demo/administrator/alice", Time: l.restored.clock}
	if _, events := l.restored.m.TakeAgain(l.restored.index+1, again, l.clock); len(events) != 1 || len(events[0].Command) == 0 {
		t.Errorf("the next restore does not hear of it: %+v", events)
	}
	export.Version = 2
	again.Command = export
	if taken, _ := l.restored.m.TakeAgain(l.restored.index+2, again, l.clock); taken != (fsm.Taken{}) {
		t.Errorf("of a version that is lost: %+v", taken)
	}
}

// A command that takes nothing away from the backup must neither hold a key nor write an event.
func TestAReplayThatRestrictsNothingLeavesNoTrace(t *testing.T) {
	s := afterBackup(t).restored
	s.must(fsm.CreateClass{Class: daily(100, aDay)})
	for _, c := range []fsm.Command{
		fsm.SealCluster{}, fsm.DrainNode{Node: "n2"}, fsm.LapseUse{}, fsm.RemoveNode{Node: "n2"},
		fsm.SetKeyClass{Name: "lost", Class: "mine"}, fsm.SetBudget{Name: "lost"}, fsm.ExecuteDue{},
		fsm.CreateClass{Class: daily(100, aDay)}, fsm.UpdateClass{Class: fsm.Class{Name: "lost"}},
		fsm.DenyForeign{Authority: "corp", Undo: true}, fsm.OpenSession{Provider: "lost"}, fsm.RequireApproval{},
		webTemplate("dns:shop.example.com"), fsm.DeleteTemplate{Key: "lost", Name: "web"}, fsm.KeepTime{},
	} {
		s.index++
		taken, events := s.m.TakeAgain(s.index, fsm.Entry{Command: c, Actor: "spiffe://demo/administrator/alice", Time: s.clock}, s.clock)
		if taken != (fsm.Taken{}) || len(events) != 0 {
			t.Errorf("%T: %+v, with %d events", c, taken, len(events))
		}
	}
}
