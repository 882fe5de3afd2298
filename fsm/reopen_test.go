package fsm_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// withECDHKey returns a cluster at a level whose ECDH key k is deactivated, and may process data for two more lifetimes.
func withECDHKey(t *testing.T, level uint32) retiring {
	s := retiring{cluster(t, true)}
	s.raiseTo(level)
	for _, n := range s.m.State().Nodes() {
		device := n.Device
		device.Algorithms = append([]string{"aes-256-gcm", "ecdh-p256"}, device.Algorithms[1:]...)
		s.must(fsm.DescribeDevice{Node: n.ID, Device: device})
	}
	class := storing(0)
	class.OriginatorPeriod = lifetime
	class.RecipientPeriod = 3 * lifetime
	s.must(fsm.CreateClass{Class: class})
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ecdh-p256", Class: class.Name, Material: ownMaterial(1)})
	s.live(10)
	s.wantStates(fsm.StateDeactivated)
	return s
}

func (s retiring) wantAgreement(reason string, allowed, exception bool) {
	s.t.Helper()
	k := s.m.State().KeyRecord("k")
	if p := s.m.State().Permit(fsm.OpDerive, k, k.Versions[0], reason); p.Allowed != allowed || p.Exception != exception {
		s.t.Fatalf("a key agreement with the reason %q gets %+v", reason, p)
	}
}

func TestADeactivatedECDHVersionOpensItsDataForTheRecipientPeriod(t *testing.T) {
	s := withECDHKey(t, 6)
	s.wantAgreement("", true, false)
	s.must(ofK(fsm.ActionSuspend, 0, "a drill"))
	s.wantAgreement("", false, false)
	s.must(ofK(fsm.ActionResume, 0, ""))
	s.live(20)
	s.wantAgreement("", false, false)
	s.wantAgreement("an audit", true, true)
}

func TestRaisingTheLevelRevivesNoKeyAgreement(t *testing.T) {
	s := withECDHKey(t, 5)
	reopen := ofK(fsm.ActionReopen, 1, "its data is needed")
	s.wantAgreement("", false, false)
	s.turnsDown(reopen, fsm.CodeState, "only a deactivated version")
	s.pass(time.Hour)
	s.raiseTo(6)
	s.wantAgreement("", false, false)
	s.wantAgreement("an audit", false, false)
	s.must(reopen)
	s.wantAgreement("", true, false)
	s.turnsDown(reopen, fsm.CodeState, "only a deactivated version")
}
