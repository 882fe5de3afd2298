package api

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestNoKeyIsUsedOrCreatedBeforeTheRaise(t *testing.T) {
	s := fsm.New().State()
	for name, m := range methods {
		usesKey := m.Action != "" || m.Cost == pipeline.KeyUse || m.Cost == pipeline.KeyGeneration || m.Cost == pipeline.Items
		if usesKey && worksBeforeRaise(s, name, nil) {
			t.Errorf("%s works before the raise", name)
		}
	}
	for name := range methodsBeforeRaise {
		if _, exists := methods[name]; !exists {
			t.Errorf("%s is no RPC", name)
		}
	}
	for action, want := range map[vaultpb.KeyAction]bool{
		vaultpb.KeyAction_KEY_ACTION_SUSPEND: true, vaultpb.KeyAction_KEY_ACTION_REVOKE: true, vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY: true,
		vaultpb.KeyAction_KEY_ACTION_DESTROY: false, vaultpb.KeyAction_KEY_ACTION_RESUME: false, vaultpb.KeyAction_KEY_ACTION_UNSPECIFIED: false,
	} {
		if got := worksBeforeRaise(s, vaultpb.Keys_ChangeKey_FullMethodName, &vaultpb.ChangeKeyRequest{Action: action}); got != want {
			t.Errorf("%s works before the raise: %t", action, got)
		}
	}
}
