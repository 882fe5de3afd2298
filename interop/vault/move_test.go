package vault_test

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"testing"

	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/sdk/helper/keysutil"
	kms "github.com/openbao/go-kms-wrapping/v2"
	bao "github.com/openbao/go-kms-wrapping/wrappers/transit/v2"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestTheSealOfOpenBao takes the settings of the page, and is made anew for each start, as a server does it.
func TestTheSealOfOpenBao(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	page := connectClient(t, c)
	page.Next("auth/approle/login")
	page.Next("unseal/bao")
	awaitAgent(t, c, "bao.log")
	page.Next("class create manual")
	settings := map[string]string{"token": c.Run(t, `printf %s "$(cat bao.token)"`)}
	for _, m := range regexp.MustCompile(`(\w+) += "(.*)"`).FindAllStringSubmatch(page.Take("hcl"), -1) {
		settings[m[1]] = m[2]
	}
	start := func() (*bao.Wrapper, error) {
		seal := bao.NewWrapper()
		_, err := seal.SetConfig(t.Context(), kms.WithConfigMap(settings))
		t.Cleanup(func() { _ = seal.Finalize(t.Context()) })
		return seal, err
	}
	stored := must(must(start())(t).Encrypt(t.Context(), []byte("the root key")))(t)
	c.Failover(t, func() {
		says(t, string(must(must(start())(t).Decrypt(t.Context(), stored))(t)), "the root key")
		c.Run(t, "conclave key rotate unseal/bao")
	})
	c.Run(t, "conclave client-cert renew --cert bao.crt --key bao.key --revoke-old")
	must(must(start())(t).Decrypt(t.Context(), stored))(t)
	c.Run(t, "conclave key suspend unseal/bao --reason drill")
	_, err := start()
	says(t, fmt.Sprint(err), "suspended")
}

// theirs is a key as Vault's transit engine has it, with two versions.
type theirs struct{ *keysutil.Policy }

func newTheirs(t *testing.T, kind keysutil.KeyType) theirs {
	p := keysutil.NewPolicy(keysutil.PolicyConfig{Name: kind.String(), Type: kind, Exportable: true})
	p.KeySize = 32
	for range 2 {
		if err := p.RotateInMemory(rand.Reader); err != nil {
			t.Fatal(err)
		}
	}
	return theirs{p}
}

// export is what byok-export answers.
func (k theirs) export(t *testing.T, version int, to string) string {
	block, _ := pem.Decode([]byte(to))
	entry := k.Keys[fmt.Sprint(version)]
	var material any = entry.Key
	switch k.Type {
	case keysutil.KeyType_RSA2048:
		material = entry.RSAKey
	case keysutil.KeyType_ED25519:
		material = ed25519.PrivateKey(entry.Key)
	case keysutil.KeyType_ECDSA_P256, keysutil.KeyType_ECDSA_P384, keysutil.KeyType_ECDSA_P521:
		material = ecKey(t, entry)
	}
	recipient := keysutil.KeyEntry{RSAPublicKey: must(x509.ParsePKIXPublicKey(block.Bytes))(t).(*rsa.PublicKey)}
	return must(recipient.WrapKey(material, k.Type, sha256.New()))(t)
}

func ecKey(t *testing.T, entry keysutil.KeyEntry) *ecdsa.PrivateKey {
	block, _ := pem.Decode([]byte(entry.FormattedPublicKey))
	curve := must(x509.ParsePKIXPublicKey(block.Bytes))(t).(*ecdsa.PublicKey).Curve
	return must(ecdsa.ParseRawPrivateKey(curve, entry.EC_D.FillBytes(make([]byte, (curve.Params().BitSize+7)/8))))(t)
}

type associated []byte

func (a associated) GetAssociatedData() ([]byte, error) { return a, nil }

// TestKeysMoveOver: what either side makes with any version, the other one takes.
func TestKeysMoveOver(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	ours := connect(t, c.Balancer(t), api.TLSConfig{CACert: c.CACert}, token(t, c, "mover", "user,key.import,key.rotate"))
	c.Run(t, "export VAULT_ADDR="+ours.Address()+" VAULT_CACERT=$CONCLAVE_CACERT VAULT_TOKEN=$(cat mover.token)")
	c.Run(t, regexp.MustCompile(`(?m)^v\(\).*$`).FindString(c.Run(t, "cat "+rig.Root()+"/docs/guides/vault-api.md")))
	keys, message := map[string]theirs{"orders": newTheirs(t, keysutil.KeyType_AES256_GCM96)}, []byte("from before the move")
	save(t, c.Shell, "old.ciphertext", must(keys["orders"].Encrypt(1, nil, nil, b64(message)))(t))
	page := c.Page(t, "protocols.md")
	ask := page.Take("")
	for i, step := range []string{"/import -d", "/import_version"} {
		save(t, c.Shell, "wrapped", keys["orders"].export(t, i+1, c.Run(t, ask+"cat wrapping.pem")))
		if printed := page.Next(step); i == 0 {
			says(t, printed, b64(message))
		}
	}
	for _, kind := range []keysutil.KeyType{
		keysutil.KeyType_AES128_GCM96, keysutil.KeyType_ECDSA_P256, keysutil.KeyType_ECDSA_P384, keysutil.KeyType_ECDSA_P521, keysutil.KeyType_ED25519, keysutil.KeyType_RSA2048, keysutil.KeyType_HMAC,
	} {
		k := newTheirs(t, kind)
		keys[k.Name] = k
		for i, step := range []string{"/import", "/import_version"} { // each step at another node
			at := func(n int) *api.Client {
				return connect(t, "https://"+c.Nodes[(i+n)%3].API, api.TLSConfig{CACert: c.CACert}, ours.Token())
			}
			to := must(at(0).Logical().Read("transit/wrapping_key"))(t).Data["public_key"].(string)
			write(t, at(1), "transit/keys/"+k.Name+step, fields{"ciphertext": k.export(t, i+1, to), "type": k.Name})
		}
	}
	c.Failover(t, func() {
		for name, k := range keys {
			for version := 1; version <= 2; version++ {
				switch {
				case k.Type.SigningSupported():
					exchangeSignatures(t, ours, name, k, version, message)
				case k.Type.EncryptionSupported():
					exchangeCiphertexts(t, ours, name, k, version, b64(message))
				default:
					mac := hmac.New(sha256.New, must(k.HMACKey(version))(t))
					mac.Write(message)
					says(t, fmt.Sprint(write(t, ours, "transit/hmac/"+name, fields{"input": b64(message), "key_version": version})), fmt.Sprintf("vault:v%d:%s", version, b64(mac.Sum(nil))))
				}
			}
		}
	})
}

func exchangeCiphertexts(t *testing.T, ours *api.Client, name string, k theirs, version int, plaintext string) {
	for _, data := range []associated{nil, associated("row 7")} {
		here := write(t, ours, "transit/encrypt/"+name, fields{"plaintext": plaintext, "key_version": version, "associated_data": b64(data)})["ciphertext"].(string)
		there := must(k.EncryptWithFactory(version, nil, nil, plaintext, data))(t)
		says(t, must(k.DecryptWithFactory(nil, nil, here, data))(t), plaintext)
		says(t, fmt.Sprint(write(t, ours, "transit/decrypt/"+name, fields{"ciphertext": there, "associated_data": b64(data)})), plaintext)
	}
}

func exchangeSignatures(t *testing.T, ours *api.Client, name string, k theirs, version int, message []byte) {
	for _, how := range [][3]string{{"sha2-256", "pss", "asn1"}, {"sha2-384", "pkcs1v15", "asn1"}, {"sha2-512", "pss", "jws"}} {
		options := &keysutil.SigningOptions{HashAlgorithm: keysutil.HashTypeMap[how[0]], SigAlgorithm: how[1], Marshaling: keysutil.MarshalingTypeMap[how[2]]}
		signed := message
		if k.Type.HashSignatureInput() {
			h := keysutil.HashFuncMap[options.HashAlgorithm]()
			h.Write(message)
			signed = h.Sum(nil)
		} else {
			options.HashAlgorithm = keysutil.HashTypeNone
		}
		for prehashed, input := range map[bool][]byte{false: message, true: signed} {
			with := fields{"input": b64(input), "prehashed": prehashed, "key_version": version, "signature_algorithm": how[1], "marshaling_algorithm": how[2]}
			here := write(t, ours, "transit/sign/"+name+"/"+how[0], with)["signature"].(string)
			if !must(k.VerifySignatureWithOptions(nil, signed, here, options))(t) {
				t.Errorf("%s, %v: Vault does not take ours", name, how)
			}
			with["signature"] = must(k.SignWithOptions(version, nil, signed, options))(t).Signature
			for input, valid := range map[string]bool{b64(input): true, b64(make([]byte, len(input))): false} {
				if with["input"] = input; write(t, ours, "transit/verify/"+name+"/"+how[0], with)["valid"] != valid {
					t.Errorf("%s, %v: valid is not %t", name, how, valid)
				}
			}
		}
	}
}
