package kmip_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	wrapping "github.com/openbao/go-kms-wrapping/v2"
	seal "github.com/openbao/go-kms-wrapping/wrappers/kmip/v2"
	"github.com/ovh/kmip-go"
	"github.com/ovh/kmip-go/kmipclient"

	"github.com/conclave-vault/conclave/interop/rig"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestKMIPGo has OpenSSL, through Python's cryptography, compute each ciphertext too.
func TestKMIPGo(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	c.Run(t, "conclave kmip client app --out .")
	id := strings.TrimSpace(c.Run(t, "conclave kmip create k --folder kmip/app -o json | jq -r .id"))
	in := func(name string) string { return filepath.Join(c.Dir, name) }
	plain := []byte("twenty-one bytes here")
	for _, version := range []kmip.ProtocolVersion{kmip.V1_2, kmip.V1_3, kmip.V1_4} {
		client, err := kmipclient.Dial(c.Nodes[0].KMIP, kmipclient.WithRootCAFile(in("ca.crt")),
			kmipclient.WithClientCertFiles(in("app.crt"), in("app.key")), kmipclient.WithKmipVersions(version))
		check(t, err)
		t.Cleanup(func() { _ = client.Close() })
		fetched, err := client.Get(id).Exec()
		check(t, err)
		key, err := fetched.SymmetricKey()
		check(t, err)
		for mode, parameters := range map[string]kmip.CryptographicParameters{
			"CBC": {BlockCipherMode: kmip.BlockCipherModeCBC, PaddingMethod: kmip.PaddingMethodPKCS5},
			"GCM": {BlockCipherMode: kmip.BlockCipherModeGCM, TagLength: 16},
		} {
			var associated []byte
			if mode == "GCM" && version == kmip.V1_4 {
				associated = []byte("context")
			}
			sealed, err := client.Encrypt(id).WithCryptographicParameters(parameters).WithAAD(associated).Data(plain).Exec()
			check(t, err)
			want := c.Run(t, fmt.Sprintf("%saes.py %s %x %x %x '%x'", python, mode, key, sealed.IVCounterNonce, plain, associated))
			if got := fmt.Sprintf("%x%x", sealed.Data, sealed.AuthenticatedEncryptionTag); got != strings.TrimSpace(want) {
				t.Errorf("%s in %v: %s, and OpenSSL computes %s", mode, version, got, want)
			}
			decrypt := client.Decrypt(id).WithCryptographicParameters(parameters).WithIvCounterNonce(sealed.IVCounterNonce).
				WithAAD(associated).WithAuthTag(sealed.AuthenticatedEncryptionTag)
			if opened, err := decrypt.Data(sealed.Data).Exec(); err != nil || !bytes.Equal(opened.Data, plain) {
				t.Errorf("%s in %v: %v, %v", mode, version, opened, err)
			}
			_, err = decrypt.Data(sealed.Data[1:]).Exec()
			says(t, fmt.Sprint(err), "CryptographicFailure")
		}
	}
}

// TestOpenBaosSeal runs the library with which OpenBao wraps its root key, as a client that may not fetch.
func TestOpenBaosSeal(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	c.Run(t, "conclave kmip client bao --out . --no-fetch")
	id := strings.TrimSpace(c.Run(t, "conclave kmip create seal --folder kmip/bao -o json | jq -r .id"))
	key, root, wrapper := "kmip/bao/"+id, bytes.Repeat([]byte{7}, 32), seal.NewWrapper()
	_, err := wrapper.SetConfig(t.Context(), wrapping.WithKeyId(id), wrapping.WithConfigMap(map[string]string{
		"endpoint": c.Nodes[0].KMIP, "encrypt_alg": "AES_GCM", "ca_cert": filepath.Join(c.Dir, "ca.crt"),
		"client_cert": filepath.Join(c.Dir, "bao.crt"), "client_key": filepath.Join(c.Dir, "bao.key"),
	}))
	check(t, err)
	wrapped, err := wrapper.Encrypt(t.Context(), root)
	check(t, err)
	unseal := func() string {
		got, err := wrapper.Decrypt(t.Context(), wrapped)
		if err == nil && bytes.Equal(got, root) {
			return "the root key"
		}
		return fmt.Sprintf("%x %v", got, err)
	}
	says(t, unseal(), "the root key")
	wrapped.Ciphertext[0] ^= 1
	says(t, unseal(), "cannot be decrypted")
	wrapped.Ciphertext[0] ^= 1

	c.Run(t, "conclave key suspend "+key+" --reason drill")
	says(t, unseal(), "suspended")
	c.Run(t, "conclave key resume "+key+" --reason over")
	c.Run(t, "conclave key limit "+key+" --ops 1 --per 24h --exact")
	says(t, unseal(), "the root key")
	says(t, unseal(), "PermissionDenied")

	rig.Eventually(t, "the usage log", func() error {
		_, err := c.Try(`conclave usage list --key ` + key + ` -o json | jq -e '[.items[] | .action + " " + .outcome] | contains(
			["key.kmip-encrypt done", "key.kmip-decrypt done", "key.kmip-decrypt not-verified", "key.kmip-decrypt refused"])'`)
		return err
	})
}
