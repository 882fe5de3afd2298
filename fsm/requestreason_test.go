package fsm_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestARequestGetsOneReasonFromItsRequester(t *testing.T) {
	b := newBoard(t)
	b.raiseTo(3)
	asked := fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy"}}
	id := b.asks(asked)
	explain := func(want fsm.Code, id, reason string) {
		t.Helper()
		if r, _ := b.apply(fsm.ExplainRequest{ID: id, Reason: reason}); r.Code != want {
			t.Errorf("%q: %s", reason, r.Message)
		}
	}
	b.by(custodian("alice"), fsm.CodeDenied, fsm.ExplainRequest{ID: id, Reason: "not hers"})
	explain(fsm.CodeDenied, "absent", "no such request")
	explain(fsm.CodeInvalid, id, "")
	explain(fsm.CodeInvalid, id, "two\nlines")
	explain(fsm.CodeOK, id, "first")
	explain(fsm.CodeExists, id, "second")
	if again := b.asks(asked); again != id || b.m.State().Approvals().Request(id).Explanation != "first" {
		t.Errorf("request %s became %s, or lost its reason", id, again)
	}
	b.apply(fsm.DecideRequest{ID: id})
	explain(fsm.CodeConflict, id, "withdrawn")
}
