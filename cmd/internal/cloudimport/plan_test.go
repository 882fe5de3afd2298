package cloudimport_test

import (
	"archive/zip"
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/internal/cloudimport"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

const (
	id  = "1234abcd-12ab-34cd-56ef-1234567890ab"
	arn = "arn:aws:kms:eu-west-1:111122223333:key/" + id
	kid = "https://shop.vault.azure.net/keys/kek/0123456789abcdef0123456789abcdef"
	job = "projects/shop/locations/global/keyRings/main/importJobs/j1"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// modulus has bytes whose base64 differs between the two alphabets.
func modulus(bits int) []byte { return bytes.Repeat([]byte{0xfb}, bits/8) }

func der(t testing.TB, bits int) string {
	t.Helper()
	spki, err := x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(modulus(bits)), E: 65537})
	if err != nil {
		t.Fatal(err)
	}
	return string(spki)
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func armoured(spki string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: []byte(spki)}))
}

// zipped takes pairs of a name and its content.
func zipped(t testing.TB, files ...string) string {
	t.Helper()
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for i := 0; i < len(files); i += 2 {
		f, err := w.Create(files[i])
		if err == nil {
			_, err = f.Write([]byte(files[i+1]))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func awsZip(t testing.TB, spki, method string) string {
	return zipped(t, "WrappingPublicKey.bin", spki, "ImportToken.bin", "token", "README.txt", "Algorithm: "+method+"\nKey: "+arn+"\n")
}

func awsJSON(spki, validTo string) string {
	return fmt.Sprintf("{\n\t\"KeyId\": %q,\n\t\"ImportToken\": %q,\n\t\"PublicKey\": %q,\n\t\"ParametersValidTo\": %s\n}\n",
		arn, b64("token"), b64(spki), validTo)
}

func azureJSON(operations, n string) string {
	return fmt.Sprintf(`{"key":{"kid":%q,"kty":"RSA-HSM",%s,"n":%q,"e":"AQAB"}}`, kid, operations, n)
}

func googleJSON(spki, method, state string) string {
	return fmt.Sprintf(`{"name":%q,"importMethod":%q,"state":%q,"publicKey":{"pem":%q}}`, job, method, state, armoured(spki))
}

// fromPowerShell is what its redirection makes of ASCII.
func fromPowerShell(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(strings.ReplaceAll(text, "\n", "\r\n"), ""), "\x00") + "\x00"
}

type asked struct {
	cloud       fsm.Cloud
	algorithm   hsm.Algorithm
	file        string
	destination string
	form        hsm.Form
}

func (a asked) prepare() (cloudimport.Plan, error) {
	return cloudimport.Prepare(cloudimport.Request{
		Cloud: a.cloud, Key: "pay/a", Algorithm: a.algorithm, Download: []byte(a.file), Destination: a.destination, Form: a.form, Now: now,
	})
}

func TestDownloadsAreReadAsTheCloudsWriteThem(t *testing.T) {
	key, aes, ec := der(t, 4096), hsm.AES256GCM, hsm.ECDSAP256
	parameters := awsJSON(key, `"2030-01-01T02:00:00.5+01:00"`)
	earlier := zipped(t, "p/wrappingKey_"+id+"_0809", key, "p/importToken_"+id+"_0809", "token", "__MACOSX/p/._wrappingKey", "x")
	std, url := base64.StdEncoding.EncodeToString(modulus(4096)), base64.RawURLEncoding.EncodeToString(modulus(4096))
	for what, c := range map[string]struct {
		asked
		form               hsm.Form
		destination, token string
	}{
		"AWS's JSON":        {asked{"aws", aes, parameters, "", ""}, hsm.FormOAEP, arn, "token"},
		"in UTF-16":         {asked{"aws", ec, fromPowerShell(parameters), id, ""}, hsm.FormRSA, arn, "token"},
		"with seconds":      {asked{"aws", aes, awsJSON(key, "1893456001.5"), arn, ""}, hsm.FormOAEP, arn, "token"},
		"AWS's zip":         {asked{"aws", ec, awsZip(t, key, "RSA_AES_KEY_WRAP_SHA_1"), "", ""}, hsm.FormRSASHA1, arn, "token"},
		"a zip for SHA-1":   {asked{"aws", aes, awsZip(t, key, "RSAES_OAEP_SHA_1"), "", ""}, hsm.FormOAEPSHA1, arn, "token"},
		"an earlier zip":    {asked{"aws", aes, earlier, "", ""}, hsm.FormOAEP, id, "token"},
		"with its ARN":      {asked{"aws", aes, earlier, arn, ""}, hsm.FormOAEP, arn, "token"},
		"DER":               {asked{"aws", ec, key, id, hsm.FormRSASHA1}, hsm.FormRSASHA1, id, ""},
		"base64":            {asked{"aws", aes, fromPowerShell(b64(key) + "\n"), id, ""}, hsm.FormOAEP, id, ""},
		"a JSON string":     {asked{"aws", aes, `"` + b64(key) + "\"\n", id, ""}, hsm.FormOAEP, id, ""},
		"Azure's program":   {asked{"azure", ec, azureJSON(`"keyOps":["import"]`, std), "", ""}, hsm.FormRSASHA1, kid, ""},
		"Azure's REST API":  {asked{"azure", ec, azureJSON(`"key_ops":["import"]`, url), "", ""}, hsm.FormRSASHA1, kid, ""},
		"Azure's PEM":       {asked{"azure", ec, armoured(key), kid, ""}, hsm.FormRSASHA1, kid, ""},
		"Google's PEM":      {asked{"google", aes, armoured(key), job, ""}, hsm.FormRSA, job, ""},
		"a job with SHA-1":  {asked{"google", ec, googleJSON(key, "RSA_OAEP_4096_SHA1_AES_256", "ACTIVE"), "", ""}, hsm.FormRSASHA1, job, ""},
		"a job without AES": {asked{"google", aes, googleJSON(key, "RSA_OAEP_4096_SHA256", "ACTIVE"), "", ""}, hsm.FormOAEP, job, ""},
	} {
		p, err := c.prepare()
		if err != nil || string(p.Recipient.PublicKey()) != key || p.Recipient.Form() != c.form || p.Destination != c.destination ||
			string(p.Token) != c.token {
			t.Errorf("%s: form %s, destination %s, token %q, %v", what, p.Recipient.Form(), p.Destination, p.Token, err)
		}
	}
}

func TestMistakesAreFoundBeforeTheExport(t *testing.T) {
	key, aes, ec := der(t, 3072), hsm.AES256GCM, hsm.ECDSAP256
	direct := googleJSON(key, "RSA_OAEP_3072_SHA256", "ACTIVE")
	for want, a := range map[string]asked{
		"is not one of aws, azure, google":               {"gcp", aes, key, job, ""},
		"aes-128-gcm cannot be exported for AWS KMS":     {"aws", hsm.AES128GCM, key, id, ""},
		"ed25519 cannot be exported for Azure":           {"azure", hsm.Ed25519, key, kid, ""},
		"ecdsa-p521 cannot be exported for Google":       {"google", hsm.ECDSAP521, key, job, ""},
		"only into a Managed HSM":                        {"azure", aes, key, kid, ""},
		"it has 2048 bits":                               {"aws", aes, der(t, 2048), id, ""},
		"has 2048 bits; get":                             {"aws", aes, armoured(der(t, 2048)), id, ""},
		"it has 8192 bits":                               {"google", aes, der(t, 8192), job, ""},
		"it is not in PEM":                               {"aws", aes, "some: words", id, ""},
		"it is not an RSA key":                           {"aws", aes, `{"PublicKey": "AAAA"}`, id, ""},
		"not in base64":                                  {"aws", aes, `{"PublicKey": "?"}`, id, ""},
		"expired on 2029-12-31T23:30:00Z":                {"aws", aes, awsJSON(key, `"2030-01-01T00:30:00+01:00"`), "", ""},
		"expired on 2029-12-31T23:59:59Z":                {"aws", aes, awsJSON(key, "1893455999.0"), "", ""},
		"is from Google Cloud KMS, not from AWS KMS":     {"aws", aes, direct, "", ""},
		"does not say where the key goes":                {"azure", ec, key, "", ""},
		"is not the kid":                                 {"azure", ec, key, "https://shop.vault.azure.net/keys/kek", ""},
		"is not the ARN or ID":                           {"aws", aes, key, "alias/pay", ""},
		"is for " + job + ", not for":                    {"google", aes, direct, job + "0", ""},
		"is for RSAES_PKCS1_V1_5":                        {"aws", aes, awsZip(t, key, "RSAES_PKCS1_V1_5"), "", ""},
		"is for RSA_AES_KEY_WRAP_SHA_256":                {"aws", aes, awsZip(t, key, "RSA_AES_KEY_WRAP_SHA_256"), "", ""},
		"is for RSA_OAEP_3072_SHA256, in which":          {"google", ec, direct, "", ""},
		"in RSA_OAEP_3072_SHA256, which is not the form": {"google", aes, direct, "", hsm.FormRSA},
		"in CKM_RSA_AES_KEY_WRAP, which is not the form": {"azure", ec, key, kid, hsm.FormRSA},
		"state is EXPIRED":                               {"google", aes, googleJSON(key, "RSA_OAEP_3072_SHA256", "EXPIRED"), "", ""},
		"has no public key in PEM":                       {"google", aes, "importMethod: OTHER", "", ""},
		"--ops import":                                   {"azure", ec, azureJSON(`"keyOps":["sign"]`, "AQAB"), "", ""},
		"n and e are not":                                {"azure", ec, azureJSON(`"keyOps":["import"]`, ""), "", ""},
		"lacks WrappingPublicKey.bin or ImportToken.bin": {"aws", aes, zipped(t, "WrappingPublicKey.bin", key), id, ""},
		"more than one set":                              {"aws", aes, zipped(t, "a/ImportToken.bin", "1", "b/ImportToken.bin", "2"), id, ""},
		"too large":                                      {"aws", aes, zipped(t, "README.txt", strings.Repeat("x", 1<<20)), id, ""},
		"the zip file cannot be read":                    {"aws", aes, awsZip(t, key, "")[:100], id, ""},
	} {
		if _, err := a.prepare(); kind.Of(err) != kind.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestADeviceThatLacksTheFormIsToldTheWayOn(t *testing.T) {
	key, aes, ec := der(t, 3072), hsm.AES256GCM, hsm.ECDSAP256
	for want, a := range map[string]asked{
		"--wrapping-algorithm RSAES_OAEP_SHA_1":               {"aws", aes, key, id, ""},
		"--wrapping-algorithm RSA_AES_KEY_WRAP_SHA_1":         {"aws", ec, key, id, ""},
		"--import-method rsa-oaep-3072-sha1-aes-256":          {"google", aes, key, job, ""},
		"rsa-oaep-3072-sha256-aes-256 --protection-level hsm": {"google", ec, key, job, hsm.FormRSASHA1},
		"only in the form rsa-aes-sha1":                       {"azure", ec, key, kid, ""},
	} {
		if p, err := a.prepare(); err != nil || !strings.Contains(p.Alternative(), want) {
			t.Errorf("want %q, got %q, %v", want, p.Alternative(), err)
		}
	}
	_, err := asked{"google", aes, googleJSON(key, "RSA_OAEP_3072_SHA256_AES_256", "ACTIVE"), "", hsm.FormRSASHA1}.prepare()
	if try := kind.Metadata(err)[kind.MetaTry]; !strings.Contains(try, "--import-method rsa-oaep-3072-sha1-aes-256") {
		t.Errorf("a job for another form: %v; try %s", err, try)
	}
	_, err = asked{"aws", aes, key, id, hsm.FormRSASHA1}.prepare()
	if try := kind.Metadata(err)[kind.MetaTry]; !strings.Contains(try, "--form rsa-oaep-sha1") {
		t.Errorf("a secret in the form for private keys: %v; try %s", err, try)
	}
}

func TestAzureGetsItsTransferFile(t *testing.T) {
	p, err := asked{"azure", hsm.ECDSASecp256k1, der(t, 3072), kid, ""}.prepare()
	if err != nil {
		t.Fatal(err)
	}
	file, err := p.File([]byte{0xfb, 0xff}, "test")
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]any // any: the test must see every member
	if err := json.Unmarshal(file, &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]any{
		"schema_version": "1.0.0", "ciphertext": "-_8", "generator": "test",
		"header": map[string]any{"kid": kid, "alg": "dir", "enc": "CKM_RSA_AES_KEY_WRAP"},
	}, got); diff != "" {
		t.Error(diff)
	}
	const want = "az keyvault key import --vault-name shop --name pay-a --byok-file f --kty EC --curve P-256K --ops sign verify"
	if got := strings.Join(p.Command(cloudimport.Files{Wrapped: "f"}), " "); got != want {
		t.Error(got)
	}
}

// FuzzPrepare: any file gives a usable plan or a refusal of the argument.
func FuzzPrepare(f *testing.F) {
	key := der(f, 3072)
	for _, seed := range []string{
		"", key, b64(key), awsZip(f, key, "RSA_AES_KEY_WRAP_SHA_256"), awsJSON(key, "1e10"),
		azureJSON(`"keyOps":["import"]`, b64(string(modulus(3072)))), googleJSON(key, "RSA_OAEP_3072_SHA256_AES_256", "ACTIVE"),
	} {
		f.Add(seed, "")
	}
	f.Fuzz(func(t *testing.T, file, destination string) {
		for _, cloud := range cloudimport.Names() {
			p, err := asked{fsm.Cloud(cloud), hsm.ECDSAP256, file, destination, ""}.prepare()
			if err != nil && kind.Of(err) != kind.InvalidArgument ||
				err == nil && (p.Recipient.RSA() == nil || p.Destination == "" || len(p.Command(cloudimport.Files{})) == 0) {
				t.Errorf("%s: %+v, %v", cloud, p, err)
			}
		}
	})
}
