package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// restoredAfter makes changes after a backup, and replays them on it. A sparse log has only the events with a command.
func restoredAfter(t *testing.T, level uint32, sparse bool, change func(changer)) (*fsm.State, fsm.Replay) {
	c, lost := changer{stage: populated(t, level)}, fsm.LostLog{Sparse: sparse}
	original, restored := fsm.Continue(c.m.State()), fsm.Continue(c.m.State())
	c.log = nil
	change(c)
	for _, entry := range c.log {
		next, _ := advance(t, original, transition{Index: original.Applied() + 1, Entry: entry})
		lost.Events = append(lost.Events, slices.DeleteFunc(next.events, func(e fsm.Event) bool { return sparse && e.Command == nil })...)
	}
	done, _, err := restored.Replay(c.clock, alice, lost)
	if err != nil {
		t.Fatal(err)
	}
	return restored.Publish(), done
}

func TestAReplayReachesTheLevelOfTheLostCluster(t *testing.T) {
	theft := changed(theftOf("k", 0), func(c *fsm.ChangeKey) { c.RefuseSignatures = true })
	for _, sparse := range []bool{false, true} {
		s, done := restoredAfter(t, 1, sparse, func(c changer) { c.raiseTo(3); c.must(theft) })
		if !s.KeyRecord("k").Versions[0].SignaturesRefused || done.Level != 3 || !done.Commands[0].Outcome.Applied || len(done.Lost) > 0 {
			t.Errorf("sparse %t: %+v", sparse, done)
		}
	}
}

func TestAPasskeyStaysRevokedWithAnUnknownCertificate(t *testing.T) {
	for _, sparse := range []bool{false, true} {
		s, done := restoredAfter(t, 3, sparse, func(c changer) {
			c.applyEntry(c.warranted(fsm.Entry{RequestID: c.requestID()}, "b4", certificate(fsm.RoleUser, "bob", "c1", c.clock)))
			if len(c.m.State().Passkeys().All()) != 1 {
				t.Fatal("there is no passkey to revoke")
			}
			c.must(fsm.RevokeCertificates{Serial: "c1"})
		})
		if outcome := done.Commands[0].Outcome; len(s.Passkeys().All()) > 0 || outcome.Applied || outcome.Why == "" {
			t.Errorf("sparse %t: %d passkeys, %+v", sparse, len(s.Passkeys().All()), outcome)
		}
	}
}

func TestALostMarkDoesNotNameTheDecoy(t *testing.T) {
	_, done := restoredAfter(t, 3, false, func(c changer) { c.must(fsm.SetDecoy{Name: "tang/db1", Decoy: true}) })
	if text := fmt.Sprint(done); len(done.Lost) != 1 || strings.Contains(text, "db1") || strings.Contains(text, uuid("tang/db1")) {
		t.Error(text)
	}
}

func TestRestrictionsAreAppliedAndAddNoAccess(t *testing.T) {
	restrictions := []fsm.Command{
		fsm.UpdateKey{Name: "k", NeverExportable: true}, fsm.SetBudget{Name: "k", Limit: fsm.UseLimit{Amount: operations(5)}},
		granting(forbid("bob", "sign", "k")), ofK(fsm.ActionSuspend, 0, "r"), destroyK, denies(mallory),
		fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"ada"}}, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob"},
		fsm.DenyForeign{Authority: "corp", Identity: "eve"}, fsm.DeleteTemplate{Key: "ca", Name: "web"},
		fsm.SetMount{Mount: fsm.Mount{Folder: "shop", Path: "shop/transit", Disabled: true}},
		fsm.SetTangNetworks{Name: "tang/db1", Networks: []string{"10.1.0.0/16"}},
		setRules(changed(listingRules(), func(r *fsm.WalletRules) { r.StopAfterRefusals = 3 })),
	}
	s, done := restoredAfter(t, 3, false, func(c changer) { c.do(restrictions...) })
	if len(done.Commands) != len(restrictions) || len(done.Lost) > 0 {
		t.Errorf("%+v", done)
	}
	for _, c := range done.Commands {
		if !c.Outcome.Applied || s.AddsAccess(c.Event) {
			t.Errorf("%s: %+v, adds access: %t", c.Event.Action, c.Outcome, s.AddsAccess(c.Event))
		}
	}
}

func TestAChangeThatOnlyGaveIsListedAsLost(t *testing.T) {
	_, done := restoredAfter(t, 3, false, func(c changer) {
		c.do(fsm.ChangeGroup{Name: "treasury", Add: []fsm.Member{c.holder("b4").member()}}, provider("evil"),
			fsm.DenyForeign{Authority: "sso", Identity: "kim"}, fsm.DenyForeign{Authority: "sso", Identity: "kim", Undo: true})
	})
	if len(done.Commands) != 1 || len(done.Lost) != 3 {
		t.Errorf("%d commands, %d lost: %+v", len(done.Commands), len(done.Lost), done)
	}
}

func TestAnIncompleteReplaySaysWhatIsLeft(t *testing.T) {
	sso, class := provider("sso"), daily(100, aDay)
	sso.Authority.Provider.Require, class.Name, class.Export = []fsm.Label{{Name: "hd", Value: "x"}}, "other", true
	label := func(name, value string) fsm.Command {
		return fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: name, Value: value}}}
	}
	for want, test := range map[string]struct {
		partly   bool
		commands []fsm.Command
	}{
		"template web is deleted": {true, []fsm.Command{webTemplate("dns:a.example.com")}},
		"conclave provider add":   {false, []fsm.Command{sso}},
		"users=olga":              {true, []fsm.Command{label("users", "olga")}},
		"lockdown is in force":    {true, []fsm.Command{label("site", "a"), fsm.StartLockdown{Selector: site("a"), Reason: "r"}}},
		"bob keeps the group's denies": {true, []fsm.Command{
			granting(forbid("@team", "sign", "k")), fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"bob"}},
		}},
		"stays in class standard": {false, []fsm.Command{
			granting(forbid("bob", "sign", "class:standard")), fsm.CreateClass{Class: class}, fsm.SetKeyClass{Name: "k", Class: "other"},
		}},
	} {
		_, done := restoredAfter(t, 3, false, func(c changer) { c.do(test.commands...) })
		if last := done.Commands[len(done.Commands)-1]; last.Partly != test.partly || !strings.Contains(last.Outcome.Why, want) {
			t.Errorf("want %q: %+v, partly: %t", want, last.Outcome, last.Partly)
		}
	}
}

func TestAMountIsTightenedByItsEvent(t *testing.T) {
	s := populated(t, 3)
	shop := fsm.Mount{Folder: "shop", Path: "shop/transit", Options: []fsm.Label{{Name: fsm.MountExportable, Value: "true"}}}
	s.must(fsm.SetMount{Mount: shop})
	restored := fsm.Continue(s.m.State())
	_, tightened := s.apply(fsm.SetMount{Mount: fsm.Mount{Folder: "shop", Path: "shop", NoUpsert: true}})
	_, loosened := s.apply(fsm.SetMount{Mount: shop})
	done, _, err := restored.Replay(s.clock, alice, fsm.LostLog{Events: slices.Concat(tightened, loosened)})
	if m := restored.Publish().Mount("shop"); err != nil || !m.NoUpsert || len(m.Options) > 0 || len(done.Lost) != 1 {
		t.Errorf("%+v, %d lost: %v", m, len(done.Lost), err)
	}
}

func TestAnEarlierEndIsAppliedWhole(t *testing.T) {
	_, done := restoredAfter(t, 3, false, func(c changer) { c.must(fsm.UpdateKey{Name: "k", DeactivateAt: new(c.clock.Add(aDay))}) })
	if outcome := done.Commands[0].Outcome; !outcome.Applied {
		t.Errorf("%+v", outcome)
	}
}
