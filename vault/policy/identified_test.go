package policy_test

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

func TestARememberedCallerIsRefusedOnceRevoked(t *testing.T) {
	s := newStage(t)
	var callers policy.Identified
	expect := func(what string, p policy.Principal, want error) {
		t.Helper()
		for range 2 {
			if err := callers.Identify(s.m.State(), p); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
		}
	}
	ada := s.caller(fsm.RoleUser, "ada", "a1")
	expect("a recorded certificate", ada, nil)
	expect("another one with its key", as(ada, func(p *policy.Principal) { p.Serial = "b2" }), policy.ErrUnauthenticated)
	s.apply(requestID(), fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "ada", Serial: "a1", Reason: "lost"})
	expect("after the revocation", ada, policy.ErrUnauthenticated)
}
