package transit_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnOfficersWordingIsNoSetting(t *testing.T) {
	t.Parallel()
	w := start(t)
	threeVersions := func(name string) (config string) {
		for _, path := range []string{"", "/rotate", "/rotate"} {
			w.expect(200, "", "owner", "PUT", "transit/keys/"+name+path, "")
		}
		return "transit/keys/" + name + "/config"
	}
	for i, reason := range []string{"old", "superseded", "not yet superseded"} {
		name := fmt.Sprint("k", i)
		config := threeVersions(name)
		w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{
			Name: name, Version: 1, Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: reason,
		}))
		w.expect(200, `"min_decryption_version":3`, "owner", "PUT", config, `{"min_decryption_version": 3}`)
	}
	config := threeVersions("set")
	w.expect(200, "", "ender", "PUT", config, `{"min_encryption_version": 2}`)
	w.expect(400, "must be greater than or equal", "owner", "PUT", config, `{"min_decryption_version": 3}`)
}
