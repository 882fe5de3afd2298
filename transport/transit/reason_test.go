package transit_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestACompromisedVersionRewrapsWithAReason(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"derived": true, "convergent_encryption": true}`)
	made := w.expect(200, "", "owner", "PUT", "transit/encrypt/k", `{"plaintext": "aGk=", "context": "YQ=="}`)
	report := &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "stolen"}
	w.must(w.admin.ChangeKey(t.Context(), report))
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	old := fmt.Sprintf(`"ciphertext": %q, "context": "YQ=="`, made["ciphertext"])
	w.expect(400, "reason", "owner", "PUT", "transit/rewrap/k", "{"+old+"}")
	w.expect(200, "vault:v2:", "owner", "PUT", "transit/rewrap/k", "{"+old+`, "reason": "incident 7"}`)
	w.expect(200, "aGk=", "owner", "PUT", "transit/decrypt/k", `{"batch_input": [{`+old+`}], "reason": "incident 7"}`)
}

func TestACompromisedVersionVerifiesOnlyWithAReason(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"type": "ed25519"}`)
	old := fmt.Sprintf(`"input": "aGk=", "signature": %q`,
		w.expect(200, "", "owner", "PUT", "transit/sign/k", `{"input": "aGk="}`)["signature"])
	w.must(w.admin.ChangeKey(t.Context(),
		&vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "stolen"}))
	w.expect(400, "give a reason", "owner", "PUT", "transit/verify/k", "{"+old+"}")
	w.expect(200, `"valid":true`, "owner", "PUT", "transit/verify/k", "{"+old+`, "reason": "incident 7"}`)
}
