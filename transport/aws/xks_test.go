package aws_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const (
	health    = aws.XKSPath + "/health"
	principal = "arn:aws:iam::123456789012:role/backup"
)

var (
	metadata = object{"requestMetadata": object{
		"kmsRequestId": "request 1", "kmsOperation": "SomethingNew", "awsPrincipalArn": principal, "kmsViaService": "ebs\n", "future": 1,
	}}
	gcm       = metadata.with(object{"encryptionAlgorithm": "AES_GCM"})
	sealing   = gcm.with(object{"plaintext": []byte("a data key"), "additionalAuthenticatedData": []byte("volume")})
	integrity = object{"ciphertextDataIntegrityValueAlgorithm": "SHA_256"}
)

func keyPath(id, operation string) string { return aws.XKSPath + "/keys/" + id + "/" + operation }

// opening is the request that decrypts the answer to an encryption.
func opening(request, answer object) object {
	return gcm.with(answer).with(object{"additionalAuthenticatedData": request["additionalAuthenticatedData"]})
}

func TestXKSRoundTrips(t *testing.T) {
	f := start(t)
	id := f.key("aws/s3", "aes-256-gcm", "encrypt", "decrypt")
	for _, size := range [][2]int{{0, 0}, {32, 0}, {32, 100}, {4300, 8192}} {
		plaintext, associated := bytes.Repeat([]byte{7}, size[0]), bytes.Repeat([]byte{8}, size[1])
		request := gcm.with(integrity).with(object{"plaintext": plaintext, "additionalAuthenticatedData": associated})
		c := f.xks(keyPath(id, "encrypt"), request, 200, "")
		iv, tag, version := c.bytes("initializationVector"), c.bytes("authenticationTag"), c.bytes("ciphertextMetadata")
		sum := sha256.Sum256(slices.Concat(associated, version, iv, c.bytes("ciphertext"), tag))
		if !bytes.Equal(sum[:], c.bytes("ciphertextDataIntegrityValue")) || len(c.bytes("ciphertext")) != size[0] || len(iv) != 12 ||
			len(tag) != 16 {
			t.Errorf("the answer is %v", c)
		}
		if o := f.xks(keyPath(id, "decrypt"), opening(request, c), 200, ""); o["plaintext"] == nil ||
			!bytes.Equal(o.bytes("plaintext"), plaintext) {
			t.Errorf("decrypted: %v", o)
		}
		specified := slices.Concat([]byte{byte(size[1] >> 8), byte(size[1])}, associated, []byte{byte(len(version))}, version)
		must(f.admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{
			Name: "aws/s3", Ciphertext: slices.Concat(iv, c.bytes("ciphertext"), tag), Bare: &vaultpb.Bare{AssociatedData: specified},
		}))
	}
}

func TestXKSFollowsRotationAndSuspension(t *testing.T) {
	f := start(t)
	id := f.key("aws/s3", "aes-256-gcm", "encrypt", "decrypt")
	status := func() string { return fmt.Sprint(f.xks(keyPath(id, "metadata"), metadata, 200, "")) }
	old := opening(sealing, f.xks(keyPath(id, "encrypt"), sealing, 200, ""))
	f.rotate("aws/s3")
	next := opening(sealing, f.xks(keyPath(id, "encrypt"), sealing, 200, ""))
	if got := next.bytes("ciphertextMetadata"); !bytes.Equal(got, []byte{1, 0, 0, 0, 2}) {
		t.Errorf("after a rotation the metadata is %x", got)
	}
	f.xks(keyPath(id, "decrypt"), next, 200, "")
	f.xks(keyPath(id, "decrypt"), old, 200, "")
	if got := status(); got != "map[keySpec:AES_256 keyStatus:ENABLED keyUsage:[ENCRYPT DECRYPT]]" {
		t.Error(got)
	}
	f.change("aws/s3", vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	f.xks(keyPath(id, "encrypt"), sealing, 400, "InvalidStateException")
	f.xks(keyPath(id, "decrypt"), old, 400, "InvalidStateException")
	if got := status(); !strings.Contains(got, "DISABLED") {
		t.Error(got)
	}
	outcomes := map[string]bool{}
	for _, u := range f.uses("aws/s3", func(u *vaultpb.Use) bool { return u.GetOutcome() == "refused" }) {
		outcomes[u.GetOutcome()] = true
		note := "kmsOperation=SomethingNew awsPrincipalArn=" + principal + " kmsViaService=ebs?"
		if u.GetDoor() != "xks" || u.GetRequestId() != "request 1" || !strings.Contains(u.GetReason(), note) ||
			u.GetCredential() != f.token.GetId() {
			t.Errorf("the record is %v", u)
		}
	}
	if !outcomes["done"] || !outcomes["refused"] {
		t.Errorf("the log has %v", outcomes)
	}
}

// TestAmazonsMetadataIsNoReason: the class permits decryption with a suspended key to anybody who gives a reason.
func TestAmazonsMetadataIsNoReason(t *testing.T) {
	f := start(t)
	classes := must(f.admin.ListClasses(t.Context(), &vaultpb.ListClassesRequest{})).GetItems()
	lenient := classes[slices.IndexFunc(classes, (*vaultpb.Class).GetDecryptWhileSuspended)]
	must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-256-gcm", Class: lenient.GetName()}))
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"user"}, Path: "k"})
	c := opening(sealing, f.xks(keyPath("k", "encrypt"), sealing, 200, ""))
	f.change("k", vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	f.xks(keyPath("k", "decrypt"), c, 400, "InvalidStateException")
}

func TestXKSReportsRightsAsUsages(t *testing.T) {
	const usage = "InvalidKeyUsageException"
	f := start(t)
	f.key("encrypts", "aes-256-gcm", "encrypt")
	f.key("decrypts", "aes-256-gcm", "decrypt")
	f.key("neither", "aes-256-gcm", "key.get")
	f.key("short", "aes-128-gcm", "user")
	f.key("signs", "ed25519", "user")
	c := f.xks(keyPath("encrypts", "encrypt"), sealing, 200, "")
	f.xks(keyPath("encrypts", "decrypt"), opening(sealing, c), 400, usage)
	f.xks(keyPath("encrypts", "encrypt"), sealing.with(integrity), 400, usage)
	for _, name := range []string{"decrypts", "neither", "short", "signs"} {
		f.xks(keyPath(name, "encrypt"), sealing, 400, usage)
	}
	for name, want := range map[string]string{"encrypts": "[ENCRYPT]", "decrypts": "[DECRYPT]", "neither": "[]", "short": "[]"} {
		if got := fmt.Sprint(f.xks(keyPath(name, "metadata"), metadata, 200, "")["keyUsage"]); got != want {
			t.Errorf("%s has the usages %s", name, got)
		}
	}
	other := f.as(&vaultpb.CreateTokenRequest{Name: "other"})
	for _, name := range []string{"encrypts", "signs", "absent", "-"} { // the first two exist
		other.xks(keyPath(name, "encrypt"), sealing, 404, "KeyNotFoundException")
		other.xks(keyPath(name, "metadata"), metadata, 404, "KeyNotFoundException")
	}
}

func TestXKSRefusesBadRequests(t *testing.T) {
	const invalid, damaged = "ValidationException", "InvalidCiphertextException"
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	encrypt, decrypt := keyPath("k", "encrypt"), keyPath("k", "decrypt")
	c := opening(sealing, f.xks(encrypt, sealing, 200, ""))
	for _, change := range []object{
		{"additionalAuthenticatedData": nil}, {"additionalAuthenticatedData": []byte("other")}, {"ciphertext": []byte("other")},
		{"ciphertextMetadata": nil}, {"ciphertextMetadata": []byte{1, 0, 0, 0, 9}}, {"ciphertextMetadata": []byte{1, 0, 0, 0, 0}},
		{"initializationVector": make([]byte, 16)}, {"authenticationTag": make([]byte, 16)}, {"authenticationTag": make([]byte, 4)},
	} {
		f.xks(decrypt, c.with(change), 400, damaged)
	}
	for _, change := range []object{{"ciphertext": nil}, {"authenticationTag": nil}, {"ciphertextMetadata": make([]byte, 21)}} {
		f.xks(decrypt, c.with(change), 400, invalid)
	}
	for _, change := range []object{
		{"plaintext": nil}, {"plaintext": "not base64"}, {"plaintext": 1}, {"plaintext": make([]byte, aws.MaxBody)},
		{"encryptionAlgorithm": "AES_CBC"}, {"ciphertextDataIntegrityValueAlgorithm": "MD5"},
		{"requestMetadata": nil}, {"requestMetadata": object{"kmsRequestId": "1", "kmsOperation": "Encrypt"}},
	} {
		f.xks(encrypt, sealing.with(change), 400, invalid)
	}
	for _, change := range []object{{"plaintext": make([]byte, 4301)}, {"additionalAuthenticatedData": make([]byte, 8193)}} {
		f.xks(encrypt, sealing.with(change), 501, "UnsupportedOperationException")
	}
	f.xks(keyPath(strings.Repeat("k", 129), "encrypt"), sealing, 400, invalid)
	f.xks(health, object{"requestMetadata": object{}}, 400, invalid)
	for _, path := range []string{"/invalid" + health, "//invalid" + health, "/kms/xks/v2/health", keyPath("k", "sign"), keyPath("a/b",
		"encrypt")} {
		f.xks(path, sealing, 404, "InvalidUriPathException")
	}
	if o := f.xks("/example/uri/path/prefix"+health, metadata, 404, "InvalidUriPathException"); !strings.Contains(fmt.Sprint(o), "prefix") {
		t.Errorf("the answer does not name the cause: %v", o)
	}
	f.tamper = func(r *http.Request) { r.Method = http.MethodGet }
	f.xks(health, metadata, 405, invalid)
	f.tamper, f.secret = nil, "Invalid"+f.secret
	f.xks(health, object{}, 401, "AuthenticationFailedException")
}

func TestXKSHealth(t *testing.T) {
	f := start(t)
	o := f.xks("/"+health, metadata, 200, "") // as Amazon's test client writes an empty prefix
	if details := fmt.Sprint(o["ekmFleetDetails"]); o["xksProxyFleetSize"] != 2.0 || strings.Count(details, "healthStatus:ACTIVE") != 2 {
		t.Errorf("the answer is %v", o)
	}
	f.cluster.Down("n2")
	f.xks(health, metadata, 503, "DependencyTimeoutException")
	f.cluster.Up("n2")
}

// TestXKSAnswersWhileACallHangs: the call ignores its deadline, as that of a device may.
func TestXKSAnswersWhileACallHangs(t *testing.T) {
	c, hangs, release := vaulttest.Start(t), new(atomic.Bool), make(chan struct{})
	defer close(release)
	c.Alter = func(cfg *vault.Config) {
		current := cfg.Lease
		cfg.Lease = func() lease.Lease {
			if hangs.Load() {
				<-release
			}
			return current()
		}
	}
	c.Join("n2")
	f := serve(t, transporttest.Serve(t, c))
	hangs.Store(true)
	if o := f.xks(health, metadata, 503, "DependencyTimeoutException"); !strings.Contains(o.text("errorMessage"), "did not answer in time") {
		t.Errorf("the answer is %v", o)
	}
}
