package transit_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAProtectedVersionIsNeitherDeletedNorTrimmed(t *testing.T) {
	t.Parallel()
	w := start(t)
	put := func(path, body string) map[string]any {
		t.Helper()
		return w.expect(200, "", "owner", "PUT", "shop/"+path, body)
	}
	put("keys/k", `{}`)
	w.Protect("shop/k")
	put("keys/k/rotate", `{}`)
	put("encrypt/k", `{"plaintext": "aGk="}`)
	put("keys/k/rotate", `{}`)
	put("keys/k/config", `{"deletion_allowed": true, "min_decryption_version": 3, "min_encryption_version": 3}`)

	w.expect(400, "conclave key destroy shop/k --override-in-use", "owner", "DELETE", "shop/keys/k", "")
	w.expect(400, "conclave key destroy shop/k --version 2 --override-in-use", "owner", "PUT", "shop/keys/k/trim",
		`{"min_available_version": 3}`)
	versions := func() []fsm.KeyVersion { return w.Node("n1").Replica.State().KeyRecord("shop/k").Versions }
	if v := versions(); v[0].State.Doomed() || v[2].State != fsm.StateActive {
		t.Errorf("the refusals have left version 1 %s, and version 3 %s", v[0].State, v[2].State)
	}

	put("keys/k/trim", `{"min_available_version": 2}`)
	w.expect(400, "", "owner", "PUT", "shop/decrypt/k", `{"ciphertext": "vault:v1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}`)
	for _, n := range w.Nodes() {
		if err := n.Misuse.ReportAsked(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if versions()[0].Held == nil {
		t.Error("a decryption has not held the trimmed version")
	}
}

func TestADatabaseThatAsksForItsScheduledKeyRaisesTheAlert(t *testing.T) {
	t.Parallel()
	w, only := startKV(t)
	w.change(only, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	w.change(only, vaultpb.KeyAction_KEY_ACTION_DESTROY)
	w.expect(200, `"options":{"version":"2"}`, "db", "GET", "sys/mounts/kmip/db/tune", "") // or the plug-in never asks
	w.expect(404, "no object named 1", "db", "GET", "kmip/db/data/1", "")
	w.AwaitMisuse(fsm.DestructionTried, "db")
}
