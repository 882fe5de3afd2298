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
		granting(forbid("bob", "sign", "k")), ofK(fsm.ActionSuspend, 0, "r"), destroyK, denies(mallory),
		fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"ada"}}, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob"},
		fsm.DenyForeign{Authority: "corp", Identity: "eve"}, fsm.DeleteTemplate{Key: "ca", Name: "web"},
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
