package vault_test

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	wrapping "github.com/hashicorp/go-kms-wrapping/wrappers/transit/v2"
	"github.com/hashicorp/vault/api"
	"github.com/sigstore/sigstore/pkg/signature"
	sigstore "github.com/sigstore/sigstore/pkg/signature/kms/hashivault"
	tink "github.com/tink-crypto/tink-go-hcvault/v2/integration/hcvault"
	gocloud "gocloud.dev/secrets/hashivault"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// example is the cluster's address in the manual.
const example = "https://conclave.example.com:8200"

type fields = map[string]any

var b64 = base64.StdEncoding.EncodeToString

// must ends the test if a call has failed: must(call())(t).
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// connect makes Vault's own client, with its defaults.
func connect(t *testing.T, address string, tls api.TLSConfig, token string) *api.Client {
	t.Helper()
	cfg := api.DefaultConfig()
	cfg.Address = address
	if err := cfg.ConfigureTLS(&tls); err != nil {
		t.Fatal(err)
	}
	client := must(api.NewClient(cfg))(t)
	client.SetToken(token)
	return client
}

// token is one of a user who has these actions on every key.
func token(t *testing.T, c *rig.Cluster, name, actions string) string {
	t.Helper()
	return strings.TrimSpace(c.Run(t, fmt.Sprintf("conclave token create --name %[1]s --ttl 1h --max-ttl 2h --out %[1]s.token >&2; conclave grant %[1]s %[2]s '*' >&2; cat %[1]s.token", name, actions)))
}

func write(t *testing.T, client *api.Client, path string, with fields) fields {
	t.Helper()
	if s := must(client.Logical().Write(path, with))(t); s != nil {
		return s.Data
	}
	return nil
}

// cipher is what the libraries for encryption have in common.
type cipher func(plaintext []byte) (decrypt func() ([]byte, error), err error)

func ciphers(t *testing.T, client *api.Client, c *rig.Cluster, secret string) map[string]cipher {
	wrapper := wrapping.NewWrapper()
	must(wrapper.SetConfig(t.Context(), wrapping.WithAddress(client.Address()), wrapping.WithTlsCaCert(c.CACert), wrapping.WithToken(secret), wrapping.WithMountPath("transit/"), wrapping.WithKeyName("box")))(t)
	t.Cleanup(func() { _ = wrapper.Finalize(t.Context()) })
	keeper := gocloud.OpenKeeper(client, "box", nil)
	aead := must(tink.NewAEAD("/transit/keys/box", client.Logical()))(t)
	if _, err := aead.Decrypt(must(aead.Encrypt([]byte("x"), []byte("one")))(t), []byte("other")); err == nil {
		t.Error("Tink decrypts with other associated data")
	}
	return map[string]cipher{
		"go-kms-wrapping": func(plaintext []byte) (func() ([]byte, error), error) {
			blob, err := wrapper.Encrypt(t.Context(), plaintext)
			return func() ([]byte, error) { return wrapper.Decrypt(t.Context(), blob) }, err
		},
		"gocloud": func(plaintext []byte) (func() ([]byte, error), error) {
			sealed, err := keeper.Encrypt(t.Context(), plaintext)
			return func() ([]byte, error) { return keeper.Decrypt(t.Context(), sealed) }, err
		},
		"tink": func(plaintext []byte) (func() ([]byte, error), error) {
			sealed, err := aead.Encrypt(plaintext, []byte("row 7"))
			return func() ([]byte, error) { return aead.Decrypt(sealed, []byte("row 7")) }, err
		},
	}
}

// TestLibraries: no call fails when the node that they use, the leader, is killed. One node has a PKCS#11 token.
func TestLibraries(t *testing.T) {
	c := rig.Start(t, "--hsm", "softhsm,soft,softhsm")
	secret := token(t, c, "app", "user,key.create,key.rotate")
	client := connect(t, c.Balancer(t), api.TLSConfig{CACert: c.CACert}, secret)
	t.Setenv("VAULT_ADDR", client.Address())
	t.Setenv("VAULT_CACERT", c.CACert)
	t.Setenv("VAULT_TOKEN", secret)
	write(t, client, "transit/keys/box", nil)
	all, signers := ciphers(t, client, c, secret), map[string]*sigstore.SignerVerifier{}
	for _, algorithm := range []string{sigstore.AlgorithmECDSAP256, sigstore.AlgorithmECDSAP384, sigstore.AlgorithmRSA2048} {
		signers[algorithm] = must(sigstore.LoadSignerVerifier("hashivault://"+algorithm, crypto.SHA256))(t)
		must(signers[algorithm].CreateKey(t.Context(), algorithm))(t)
	}
	var checks []func() // of all that was made so far
	c.Failover(t, func() {
		message := []byte(rand.Text())
		for name, library := range all {
			decrypt := must(library(message))(t)
			checks = append(checks, func() {
				if got, err := decrypt(); err != nil || !bytes.Equal(got, message) {
					t.Errorf("%s: %q, %v", name, got, err)
				}
			})
		}
		for name, signer := range signers {
			made, alone := must(signer.SignMessage(bytes.NewReader(message)))(t), must(signature.LoadVerifier(must(signer.PublicKey())(t), crypto.SHA256))(t)
			checks = append(checks, func() {
				verifiers := []signature.Verifier{alone, signer}
				if name == sigstore.AlgorithmRSA2048 { // this client signs by PKCS #1 v1.5, and then has the server verify by PSS
					verifiers = verifiers[:1]
				}
				for _, v := range verifiers {
					if err := v.VerifySignature(bytes.NewReader(made), bytes.NewReader(message)); err != nil {
						t.Errorf("%s: %T: %v", name, v, err)
					}
					if v.VerifySignature(bytes.NewReader(made), strings.NewReader("another")) == nil {
						t.Errorf("%s: %T takes it for another message's", name, v)
					}
				}
			})
		}
		write(t, client, "transit/keys/box/rotate", nil)
		for _, check := range checks {
			check()
		}
	})
	c.Run(t, "conclave key suspend box --reason drill")
	for name, library := range all {
		if _, err := library([]byte("x")); err == nil || !strings.Contains(err.Error(), "suspended") {
			t.Errorf("%s with a suspended key: %v", name, err)
		}
	}
}

// TestLogins: by token, certificate and JWT, and through the agent.
func TestLogins(t *testing.T) {
	c, provider := rig.Start(t), oidctest.Start(t)
	if err := os.WriteFile(filepath.Join(c.Dir, "id.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: provider.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "conclave provider add k8s --issuer "+provider.URL+" --ca id.crt --audience "+oidctest.ClientID+`
		conclave key create box --algorithm aes-256-gcm --label users=demo
		conclave grant k8s/pod encrypt box`)
	address, trust, secrets := c.Balancer(t), api.TLSConfig{CACert: c.CACert}, filepath.Dir(c.CACert)
	clients := map[string]*api.Client{
		"app":     connect(t, address, trust, token(t, c, "app", "encrypt")),
		"demo":    connect(t, address, api.TLSConfig{CACert: c.CACert, ClientCert: secrets + "/demo.crt", ClientKey: secrets + "/demo.key"}, "one that has expired"),
		"k8s/pod": connect(t, address, trust, ""),
	}
	token(t, c, "beside", "encrypt")
	c.Background(t, "unset CONCLAVE_CERT CONCLAVE_KEY; exec conclave agent --token-file beside.token --socket agent.sock")
	clients["beside"] = connect(t, "unix://"+c.Dir+"/agent.sock", api.TLSConfig{}, "whatever")
	rig.Eventually(t, "the agent", func() error { _, err := clients["beside"].Sys().Health(); return err })
	c.Failover(t, func() {
		for who, login := range map[string]struct {
			path string
			with fields
		}{"demo": {"auth/cert/login", fields{"name": "web"}}, "k8s/pod": {"auth/kubernetes/login", fields{"role": "any", "jwt": provider.Token(fields{"sub": "pod"})}}} {
			clients[who].SetToken(must(clients[who].Logical().Write(login.path, login.with))(t).Auth.ClientToken)
		}
		for who, client := range clients {
			self := must(client.Auth().Token().LookupSelf())(t)
			if self.Data["display_name"] != who || must(self.TokenTTL())(t) <= 0 || must(self.TokenIsRenewable())(t) != (who == "app") {
				t.Errorf("%s is %v", who, self.Data)
			}
			if renewed := must(client.Auth().Token().RenewSelf(0))(t).Auth; renewed.LeaseDuration <= 0 || renewed.ClientToken != client.Token() {
				t.Errorf("%s renews: %d s", who, renewed.LeaseDuration)
			}
			write(t, client, "transit/encrypt/box", fields{"plaintext": ""})
			for path, want := range map[string]string{"transit/encrypt/box": "update", "transit/keys/box": "read", "transit/keys/box/rotate": "deny", "secret/data/x": "deny"} {
				if got := must(client.Sys().CapabilitiesSelf(path))(t); !slices.Equal(got, []string{want}) {
					t.Errorf("%s on %s: %v", who, path, got)
				}
			}
			if mounts := must(client.Sys().ListMounts())(t); mounts["transit/"] == nil || mounts["transit/"].Type != "transit" {
				t.Errorf("%s sees the mounts %v", who, mounts)
			}
		}
	})
	stolen := connect(t, address, trust, clients["demo"].Token())
	for _, who := range []string{"app", "k8s/pod", "demo", "beside"} {
		if err := clients[who].Auth().Token().RevokeSelf(""); err != nil {
			t.Fatal(who, err)
		}
		if _, err := clients[who].Auth().Token().LookupSelf(); (err == nil) != (who == "demo" || who == "beside") {
			t.Errorf("%s after revoke-self: %v", who, err)
		}
	}
	if _, err := stolen.Auth().Token().LookupSelf(); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("the token of a certificate, without it: %v", err)
	}
	stranger := connect(t, "https://"+c.Nodes[0].API, trust, "")
	for _, sealed := range []bool{false, true} {
		if health, status := must(stranger.Sys().Health())(t), must(stranger.Sys().SealStatus())(t); health.Sealed != sealed || status.Sealed != sealed || !health.Initialized {
			t.Errorf("sealed is %t: %+v, %+v", sealed, health, status)
		}
		c.Run(t, "conclave seal --reason drill --yes")
	}
}
