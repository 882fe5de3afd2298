package transit_test

import "testing"

func TestAMinimumVersionWarnsOfDependants(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"type": "ed25519"}`)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	w.expect(200, "", "owner", "PUT", "transit/sign/k", `{"input": ""}`)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	w.expect(200, `"warnings":null`, "owner", "PUT", "transit/keys/k/config", `{"min_encryption_version": 2}`)
	w.expect(200, "version 2 of k has dependants", "owner", "PUT", "transit/keys/k/config",
		`{"min_encryption_version": 3, "min_decryption_version": 3}`)
	w.expect(200, "version 2 of k has dependants", "owner", "PUT", "transit/keys/k/trim", `{"min_available_version": 3}`)
}
