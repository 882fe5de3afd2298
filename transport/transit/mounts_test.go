package transit_test

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestMounts(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.callers["maker"] = []tls.Certificate{w.Issue(fsm.RoleUser, "maker", time.Hour, 0)}
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "maker", Actions: []string{"key.create"}, Path: "team"},
	}}))
	w.play("mounts.txt", map[string]string{})

	w.expect(204, "", "owner", "PUT", "sys/mounts/transit", `{"type": "transit"}`, "X-Vault-Namespace", "eu")
	w.expect(200, "", "owner", "PUT", "bank/keys/k", "", "X-Vault-Namespace", "eu")
	listed := w.expect(200, "", "owner", "GET", "sys/mounts", "", "X-Vault-Namespace", "eu")
	if len(listed) != 2 || listed["transit/"] == nil || listed["bank/"] == nil {
		t.Errorf("the namespace has the mounts %v", listed)
	}
	w.expect(204, "", "owner", "DELETE", "sys/mounts/bank", "", "X-Vault-Namespace", "eu")
	w.expect(404, "disabled", "owner", "GET", "eu/bank/keys/k", "")
	w.must(w.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "eu/bank/k", Plaintext: []byte("other protocols go on")}))
}

// The list of mounts describes one key of each folder. That must not be a key which Vault's API does not show, nor hide a CA.
func TestMountsAreListedFromAnOutline(t *testing.T) {
	t.Parallel()
	w := start(t)
	for _, key := range []*vaultpb.CreateKeyRequest{
		{Name: "shop/a", Issues: "jwt"}, {Name: "shop/b"}, {Name: "shop/c/d"}, {Name: "shop/e"}, {Name: "shop/f", Issues: "ssh"},
	} {
		key.Algorithm = "ecdsa-p256"
		w.must(w.admin.CreateKey(t.Context(), key))
	}
	page, err := w.admin.ListKeys(t.Context(), &vaultpb.ListKeysRequest{Prefix: "shop/", Outline: true})
	w.must(nil, err)
	var names []string
	for _, k := range page.GetItems() {
		names = append(names, k.GetName())
	}
	if want := []string{"shop/a", "shop/b", "shop/c/d", "shop/f"}; !slices.Equal(names, want) {
		t.Errorf("the outline has %v, want %v", names, want)
	}
	listed := w.expect(200, "", "owner", "GET", "sys/mounts", "")
	if listed["shop/"] == nil || listed["shop/c/"] == nil || listed["shop/f/"] == nil {
		t.Errorf("the mounts are %v", listed)
	}
}

func TestAFormIsReadAsVaultReadsIt(t *testing.T) {
	t.Parallel()
	w, form := start(t), []string{"Content-Type", "application/x-www-form-urlencoded"}
	w.expect(200, `"type":"ed25519"`, "owner", "POST", "transit/keys/a", "type=ed25519&exportable=false", form...)
	w.expect(200, `"type":"ed25519"`, "owner", "POST", "transit/keys/b", ` {"type": "ed25519", "class": "standard", "x": "a=b"}`, form...)
	w.expect(400, "form data", "owner", "POST", "transit/keys/c", "type=%zz", form...)
}

// TestADerivedKeyIsNeverUsedDirectly: in Conclave's own API it takes Vault's context, in one spelling, and a decryption names the version.
func TestADerivedKeyIsNeverUsedDirectly(t *testing.T) {
	t.Parallel()
	w, bound := start(t), map[string]string{"context": "YQ=="}
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"derived": true, "convergent_encryption": true}`)
	for _, context := range []map[string]string{nil, {"row": "7"}, {"context": "YR=="}, {"context": "YQ==", "row": "YQ=="}} {
		if _, err := w.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("x"), Context: context}); err == nil {
			t.Errorf("it encrypts with the context %v", context)
		}
	}
	made, err := w.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("x"), Context: bound})
	w.must(nil, err)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	again := &vaultpb.DecryptRequest{Name: "k", Ciphertext: made.GetCiphertext(), Context: bound}
	if _, err := w.admin.Decrypt(t.Context(), again); err == nil || !strings.Contains(err.Error(), "version") {
		t.Errorf("without a version: %v", err)
	}
	again.Version = 1
	w.must(w.admin.Decrypt(t.Context(), again))
}

func TestAKVWriteNeverCreatesAKey(t *testing.T) {
	t.Parallel()
	w := start(t)
	for _, body := range []string{
		`{"name": "bob"}`, `{"name": "bob", "type": "hmac"}`, `{"name": {"first": "bob"}}`,
		`{"enabled": false}`, `{"retries": 0}`, `{"password": ""}`, `{"hosts": []}`,
	} {
		w.expect(400, "no KV engine", "owner", "PUT", "secret/keys/db", body)
	}
	w.expect(404, "", "owner", "GET", "secret/keys/db", "")
	w.expect(200, `"name":"repeated"`, "owner", "PUT", "secret/keys/repeated", `{"name": "repeated"}`)
	w.expect(200, `"name":"defaults"`, "owner", "PUT", "secret/keys/defaults", `{"type": "ed25519", "managed_key_id": ""}`)
	w.expect(200, `"name":"declared"`, "owner", "PUT", "transit/keys/declared", `{"managed_key_id": ""}`)
}

func TestLeaseTimesOfACAsMountCauseAWarning(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	const warning = "does not affect certificates"
	w.expect(200, warning, "owner", "PUT", "sys/mounts/pki/servers", `{"type": "pki", "config": {"default_lease_ttl": "1h"}}`)
	w.expect(200, warning, "owner", "PUT", "sys/mounts/pki/servers/tune", `{"max_lease_ttl": "2h"}`)
	w.expect(204, "", "owner", "PUT", "sys/mounts/pki/servers/tune", `{"max_lease_ttl": "0", "default_lease_ttl": "system"}`)
	w.expect(204, "", "owner", "PUT", "sys/mounts/shop", `{"type": "transit", "config": {"max_lease_ttl": "2h"}}`)
}

func TestTerraformsPlansSettle(t *testing.T) {
	t.Parallel()
	start(t).play("terraform.txt", map[string]string{})
}
