package access_test

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAReasonThatCannotBeStoredStopsTheOperation(t *testing.T) {
	c := vaulttest.StartAtLevel(t, 2)
	err := c.Node("n1").Access.WithReason(t.Context(), c.Admin, "the machine is gone", func() error {
		t.Error("the operation ran")
		return nil
	})
	if refused, is := errors.AsType[*control.Refused](err); !is || refused.Code != fsm.CodeUnsupported {
		t.Errorf("at level 2: %v", err)
	}
}
