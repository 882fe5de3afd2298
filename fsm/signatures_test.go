package fsm_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestAReportCanRefuseAVersionsSignatures(t *testing.T) {
	s := afterBackup(t).stage
	verifies := func(n fsm.Version) bool {
		k := s.key("k")
		signature := s.m.State().Permit(fsm.OpVerify, &k, k.Versions[n-1], "")
		if mac := s.m.State().Permit(fsm.OpVerifyMAC, &k, k.Versions[n-1], "a reason"); !signature.Allowed && mac.Allowed {
			t.Errorf("version %d verifies MACs by exception", n)
		}
		return signature.Allowed
	}
	refusing := func(action fsm.Action, n fsm.Version) fsm.ChangeKey {
		return fsm.ChangeKey{Name: "k", Version: n, Action: action, Reason: "key-compromise", RefuseSignatures: true}
	}
	s.raiseTo(2)
	if r := s.m.State().Admits(refusing(fsm.ActionRevoke, 1)); r.Code == fsm.CodeOK {
		t.Error("level 2 admits it")
	}
	s.raiseTo(3)
	for n := range fsm.Version(2) {
		s.must(fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: n + 2, Material: ownMaterial(n)})
	}
	s.expect(fsm.CodeInvalid, refusing(fsm.ActionSuspend, 1))

	s.must(refusing(fsm.ActionRevoke, 1))
	s.must(ofK(fsm.ActionCompromise, 2, "theft"))
	if verifies(1) || !verifies(2) || !verifies(3) {
		t.Errorf("versions 1, 2 and 3 verify: %t, %t, %t", verifies(1), verifies(2), verifies(3))
	}

	was := s.key("k").Versions[1]
	s.must(refusing(fsm.ActionCompromise, 2)) // after the report
	if is := s.key("k").Versions[1]; verifies(2) || is.CompromisedAt != was.CompromisedAt || is.Reason != was.Reason {
		t.Errorf("after a later refusal: %+v", is)
	}
	s.expect(fsm.CodeState, refusing(fsm.ActionCompromise, 2))

	s.must(ofK(fsm.ActionDestroy, 1, ""))
	scheduled := verifies(1)
	s.must(ofK(fsm.ActionCancelDestroy, 1, ""))
	if scheduled || verifies(1) {
		t.Error("a destruction, or its cancellation, lets the version verify again")
	}
}
