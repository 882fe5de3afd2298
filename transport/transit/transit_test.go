package transit_test

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

type world struct {
	*transporttest.Cluster
	t       testing.TB
	admin   *client.Client
	callers map[string][]tls.Certificate
	calls   int
	header  http.Header // of the latest answer to call
}

func start(t testing.TB) *world {
	w := &world{Cluster: transporttest.Start(t, "n1", "n2"), t: t}
	w.admin, w.callers = w.Client(nil), map[string][]tls.Certificate{"owner": {w.AdminCertificate}}
	for who, g := range map[string]*vaultpb.Grant{
		"user": {Actions: []string{"encrypt"}, Path: "shop"}, "pauser": {Actions: []string{"key.suspend"}, Path: "*"}, "ender": {Actions: []string{"key.revoke"}, Path: "*"},
		"mover": {Actions: []string{"key.import", "key.rotate", "key.update", "rewrap"}, Path: "*"},
	} {
		w.callers[who], g.Who = []tls.Certificate{w.Issue(fsm.RoleUser, who, time.Hour, 0)}, who
		w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{g}}))
	}
	return w
}

func (w *world) must(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// call goes to the nodes in turn, as through a load balancer.
func (w *world) call(who, method, path, body string, headers ...string) (int, string) {
	w.t.Helper()
	w.calls++
	req, err := http.NewRequest(method, "https://"+w.Addresses()[w.calls%2]+transit.Prefix+path, strings.NewReader(body))
	w.must(nil, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: w.callers[who]}}).RoundTrip(req)
	if err != nil {
		w.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	w.must(nil, err)
	w.header = resp.Header
	return resp.StatusCode, string(text)
}

func (w *world) expect(code int, says, who, method, path, body string, headers ...string) (data map[string]any) {
	w.t.Helper()
	got, text := w.call(who, method, path, body, headers...)
	if got != code || !strings.Contains(text, says) {
		w.t.Errorf("%s %s: %d %s", method, path, got, text)
	}
	return dataOf(text)
}

func dataOf(text string) map[string]any {
	var answer struct{ Data map[string]any }
	_ = json.Unmarshal([]byte(text), &answer) // some have none
	return answer.Data
}

// dialogue is requests, each with what is expected.
func dialogue(t testing.TB, file string) (all [][2]string) {
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, " ") {
			all = append(all, [2]string{lines[i-1], line})
		}
	}
	return all
}

func TestDialogue(t *testing.T) {
	t.Parallel()
	start(t).play("engine.txt", map[string]string{})
}

// play goes through a dialogue. Latest has the values of its variables.
func (w *world) play(file string, latest map[string]string) {
	t := w.t
	for _, step := range dialogue(t, file) {
		fill := func(text string) string { return os.Expand(text, func(name string) string { return latest[name] }) }
		request, expected := append(strings.SplitN(step[0], " ", 4), ""), strings.Fields(step[1])
		code, text := w.call(request[0], request[1], fill(request[2]), fill(request[3]))
		if fmt.Sprint(code) != expected[0] {
			t.Errorf("%s: %d %s", step[0], code, text)
			continue
		}
		for _, want := range expected[1:] {
			want, absent := strings.CutPrefix(fill(strings.ReplaceAll(want, "~", " ")), "!")
			if strings.Contains(text, want) == absent {
				t.Errorf("%s: %q is wrong in %s", step[0], want, text)
			}
		}
		for name, value := range dataOf(text) {
			latest[name] = strings.ReplaceAll(fmt.Sprint(value), "\n", `\n`)
		}
	}
}

func TestHeaders(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "", "X-Vault-Namespace", "eu/")
	w.must(w.admin.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "eu/k"}))
	w.expect(404, "", "owner", "GET", "transit/keys/k", "", "X-Vault-Namespace", "root")
	w.expect(400, "wrap", "owner", "PUT", "eu/datakey/plaintext/k", "", "X-Vault-Wrap-TTL", "60")
	w.expect(403, "invalid token", "owner", "GET", "eu/keys/k", "", "X-Vault-Token", "hvs.a-bad-one-never-falls-back-to-the-certificate")
	w.expect(403, "", "owner", "GET", "eu/keys/k", "", "X-Vault-Token", "another", "X-Vault-Token", "conclave-client-certificate")
	w.expect(200, `"client_token":"conclave-client-certificate"`, "owner", "PUT", "auth/cert/login", "", "X-Vault-Token", "an old one")
	w.expect(200, "", "owner", "GET", "eu/keys/k", "", "Authorization", "Bearer conclave-client-certificate")
	w.expect(403, "", "nobody", "GET", "eu/keys/k", "", "X-Vault-Token", "conclave-client-certificate")
	w.expect(400, "2000", "owner", "PUT", "eu/encrypt/k", `{"batch_input": [{}`+strings.Repeat(",{}", 2000)+`]}`)
	w.expect(400, "fields", "owner", "PUT", "eu/encrypt/k", `{"batch_input": [{}`+strings.Repeat(",{}", 9000)+`]}`)
	w.expect(400, "each item", "owner", "PUT", "eu/encrypt/k", `{"associated_data": "b25l", "batch_input": [{"plaintext": ""}]}`)
	w.expect(400, `{"errors":[`, "owner", "PUT", "eu/encrypt/k", strings.Repeat(" ", 3<<20))
	w.must(w.admin.Seal(t.Context(), &vaultpb.SealRequest{Reason: "drill"}))
	w.expect(503, `"sealed":true`, "nobody", "GET", "sys/health", "")
	w.expect(299, `"sealed":true`, "nobody", "GET", "sys/health?sealedcode=299", "")
	w.expect(503, "Vault is sealed", "owner", "PUT", "eu/encrypt/k", `{"batch_input": [{"plaintext": ""}]}`)
}

// TestAssociatedDataIsNoWayAroundAContext: a deny may name the context of a ciphertext, so it must not open as a bare one.
func TestAssociatedDataIsNoWayAroundAContext(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	made, err := w.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: "k", Plaintext: []byte("card"), Context: map[string]string{"a": "b"}})
	w.must(nil, err)
	header, body, b64 := made.GetCiphertext()[:21], made.GetCiphertext()[21:], base64.StdEncoding.EncodeToString
	associated := "conclave/v1/ciphertext" + string(header) + "\x00\x00\x00\x01" + "\x00\x00\x00\x01a" + "\x00\x00\x00\x01b"
	w.expect(400, "must not begin", "owner", "PUT", "transit/decrypt/k", fmt.Sprintf(`{"ciphertext": "vault:v1:%s", "associated_data": %q}`, b64(body), b64([]byte(associated))))
}

// TestACreationIsNotMetByAWeakerKey: somebody else may have put it there.
func TestACreationIsNotMetByAWeakerKey(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"exportable": true}`)
	w.expect(400, "exists, and is exportable", "owner", "PUT", "transit/keys/k", `{"exportable": false}`)
	w.expect(400, "exists in class standard", "owner", "PUT", "transit/keys/k", `{"class": "public-trust"}`)
	w.expect(400, "is not derived", "owner", "PUT", "transit/keys/k", `{"derived": true}`)
	w.expect(400, "convergent_encryption=false", "owner", "PUT", "transit/keys/k", `{"derived": true, "convergent_encryption": true}`)
	for _, way := range []string{"encrypt/k", "keys/k/import_version"} {
		w.expect(400, "exists, and is exportable", "owner", "PUT", "transit/"+way, `{"plaintext": "", "ciphertext": "AAAA", "exportable": false}`)
		w.expect(400, "exists in class standard", "owner", "PUT", "transit/"+way, `{"plaintext": "", "ciphertext": "AAAA", "class": "low"}`)
	}
	for range 2 { // makes it, and finds it
		w.expect(200, "", "owner", "PUT", "transit/encrypt/new", `{"plaintext": "", "class": "standard", "exportable": false}`)
	}
	w.expect(200, "already existed, and is exportable", "owner", "PUT", "transit/keys/k", "")
	w.expect(200, "already existed", "owner", "PUT", "transit/keys/k", `{"exportable": true, "class": "standard"}`)
	to, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	w.must(nil, err)
	w.must(w.admin.ExportKey(t.Context(), &vaultpb.ExportKeyRequest{Name: "k", Recipient: to}))
	w.must(w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", NeverExportable: true}))
	w.expect(400, "or was exported", "owner", "PUT", "transit/keys/k", `{"exportable": false}`)
}

// TestSettingsDoNotUndoAnOfficersOrder: programs write a key's whole configuration whenever they start.
func TestSettingsDoNotUndoAnOfficersOrder(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"type": "ed25519"}`)
	signed := w.expect(200, "", "owner", "PUT", "transit/sign/k", `{"input": ""}`)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	for _, action := range []vaultpb.KeyAction{vaultpb.KeyAction_KEY_ACTION_SUSPEND, vaultpb.KeyAction_KEY_ACTION_COMPROMISE} {
		w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Version: 1, Action: action, Reason: "a leak"}))
		if k := w.expect(200, "", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 1}`); len(k["keys"].(map[string]any)) != 1 {
			t.Errorf("after %s the versions are %v", action, k["keys"])
		}
		w.expect(400, "an attacker may have made this", "owner", "PUT", "transit/verify/k",
			fmt.Sprintf(`{"input": "", "signature": %q}`, signed["signature"]))
	}
}

func TestTerraformAppliesAfterARetirement(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	const unchanged = `{"min_decryption_version": 1, "min_encryption_version": 0, "deletion_allowed": true}`
	for _, step := range []struct {
		action  vaultpb.KeyAction
		warning string
	}{
		{vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, "min_encryption_version is 2"},
		{vaultpb.KeyAction_KEY_ACTION_DESTROY, "min_decryption_version is 2"},
	} {
		w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Version: 1, Action: step.action, Reason: "superseded"}))
		w.expect(200, step.warning, "owner", "PUT", "transit/keys/k/config", unchanged)
	}
	w.expect(200, `"min_available_version":2`, "owner", "GET", "transit/keys/k", "")
}

// TestASuspendedKeyHasNoLeastVersion: its resumption would undo one, and a trim would destroy what nobody has retired.
func TestASuspendedKeyHasNoLeastVersion(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "a leak"}))
	w.expect(200, `"min_decryption_version":1`, "owner", "GET", "transit/keys/k", "")
	w.expect(400, "suspended", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 2}`)
	w.expect(400, "min_decryption_version", "owner", "PUT", "transit/keys/k/trim", `{"min_available_version": 2}`)
}

func TestARefusedConfigurationEndsNothingForGood(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	w.expect(403, "a part of the settings", "pauser", "PUT", "transit/keys/k/config", `{"min_decryption_version": 2, "min_encryption_version": 2}`)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 1}`)
	w.expect(403, "", "ender", "PUT", "transit/keys/k/config", `{"min_decryption_version": 2, "min_encryption_version": 2}`)
	w.expect(200, `"min_encryption_version":0`, "owner", "GET", "transit/keys/k", "")
}

// imports brings a secret in, by a path such as keys/k/import.
func (w *world) imports(code int, who, path string, secret []byte, more ...string) {
	w.t.Helper()
	w.expect(code, "", who, "PUT", "transit/"+path, fmt.Sprintf(`{"ciphertext": %q%s}`, w.wrapped(who, secret), strings.Join(more, "")))
}

func TestANodeThatCannotTryAnImportChangesNoStatus(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	w.Join("n3") // it stays sealed
	for _, path := range []string{"keys/k/import", "keys/k/import_version"} {
		w.imports(204, "owner", path, []byte(rand.Text()+"padded"))
		if got := w.header.Get("Warning"); !strings.HasPrefix(got, `299 - "node n3 could not try`) {
			t.Errorf("%s: the header is %q", path, got)
		}
	}
	body := fmt.Sprintf(`{"ciphertext": %q, "unknown": 1}`, w.wrapped("owner", []byte(rand.Text()+"padded")))
	w.expect(200, "node n3 could not try", "owner", "PUT", "transit/keys/other/import", body)
}

// TestImportedVersions: who adds one could rewrap old data to it and read that, so he needs the right to decrypt. And Vault ignores a context where a key is not derived.
func TestImportedVersions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	w.imports(204, "mover", "keys/k/import", []byte(rand.Text()+"padded"))
	w.imports(403, "mover", "keys/k/import_version", []byte(rand.Text()+"padded"))
	w.imports(204, "owner", "keys/k/import_version", []byte(rand.Text()+"padded"))
	for _, code := range []int{200, 400} { // the second version is the cluster's own
		bare := w.expect(200, "", "owner", "PUT", "transit/encrypt/k", `{"plaintext": "aGk="}`)["ciphertext"]
		w.expect(code, "", "owner", "PUT", "transit/decrypt/k", fmt.Sprintf(`{"ciphertext": %q, "context": "b25l"}`, bare))
		w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	}
}

// TestAnApprovalIsForItsAssociatedData: another request is opened for other data.
func TestAnApprovalIsForItsAssociatedData(t *testing.T) {
	t.Parallel()
	w := start(t)
	standard, err := w.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})
	w.must(nil, err)
	class := standard.GetClass()
	class.Name, class.Approvals = "watched", []*vaultpb.Approval{{Operation: "use", Quorum: 1}}
	w.must(w.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"class": "watched"}`)
	for _, data := range []string{"b25l", "dHdv", "b25l"} {
		w.expect(403, "approv", "owner", "PUT", "transit/encrypt/k", fmt.Sprintf(`{"plaintext": "", "associated_data": %q}`, data))
	}
	if open, err := w.admin.ListRequests(t.Context(), &vaultpb.ListRequestsRequest{}); err != nil || len(open.GetItems()) != 2 {
		t.Errorf("%v, %v", open, err)
	}
}

func TestTextThatIsNotUTF8IsRefused(t *testing.T) {
	handler := transit.New(start(t).admin, func(context.Context) error { return nil }, nil)
	for name, c := range map[string]struct{ method, path, namespace, form string }{
		"path":      {http.MethodGet, "transit/keys/%dc", "", ""},
		"namespace": {http.MethodGet, "transit/keys/a", "\xdc", ""},
		"query":     {http.MethodGet, "transit/keys?list=true&after=%dc", "", ""},
		"form":      {http.MethodPost, "transit/keys/a", "", "type=%dc"},
	} {
		req := httptest.NewRequest(c.method, transit.Prefix+c.path, strings.NewReader(c.form))
		req.Header.Set("X-Vault-Namespace", c.namespace)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		answer := httptest.NewRecorder()
		handler.ServeHTTP(answer, req)
		if answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), "must be UTF-8") {
			t.Errorf("%s: %d %s", name, answer.Code, answer.Body)
		}
	}
}

// FuzzRequests: whatever comes, the answer is JSON or a document of an authority, and no fault of ours.
func FuzzRequests(f *testing.F) {
	w := start(f).authorities()
	csr := w.csr()
	for _, step := range slices.Concat(dialogue(f, "engine.txt"), dialogue(f, "pki.txt"), dialogue(f, "mounts.txt")) {
		request := append(strings.SplitN(step[0], " ", 4), "")
		f.Add(request[1], request[2], strings.ReplaceAll(request[3], "$csr", csr))
	}
	door := transit.New(w.admin, func(context.Context) error { return kind.New(kind.Sealed, "", nil) }, nil)
	f.Fuzz(func(t *testing.T, method, path, body string) {
		req, err := http.NewRequest(method, "http://node"+transit.Prefix+path, strings.NewReader(body))
		if err != nil {
			return
		}
		answer := httptest.NewRecorder()
		door.ServeHTTP(answer, req)
		document := answer.Code == http.StatusOK && answer.Header().Get("Content-Type") != "application/json" && strings.Contains(req.URL.Path, "pki")
		if answer.Code == http.StatusInternalServerError && !strings.Contains(path+body, "500") || answer.Body.Len() > 0 && !document && !json.Valid(answer.Body.Bytes()) {
			t.Errorf("%d %s", answer.Code, answer.Body)
		}
	})
}

// TestNobodyRewrapsToAVersionThatHeKnows: whoever brought it in could open the result.
func TestNobodyRewrapsToAVersionThatHeKnows(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.imports(204, "mover", "keys/k/import", []byte(rand.Text()+"padded"))
	old := w.expect(200, "", "owner", "PUT", "transit/encrypt/k", `{"plaintext": ""}`)["ciphertext"]
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	ours := w.expect(200, "vault:v2:", "mover", "PUT", "transit/rewrap/k", fmt.Sprintf(`{"ciphertext": %q}`, old))["ciphertext"]
	back := fmt.Sprintf(`{"ciphertext": %q, "key_version": 1}`, ours)
	w.expect(403, "elsewhere", "mover", "PUT", "transit/rewrap/k", back)
	w.expect(200, "vault:v1:", "owner", "PUT", "transit/rewrap/k", back)
	mover := w.Client(func(c *client.Config) { c.Certificate = w.callers["mover"][0] })
	if _, err := mover.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Primary: 1}); kind.Of(err) != kind.Denied || !strings.Contains(err.Error(), "key.decrypt") {
		t.Errorf("he makes it the primary one again: %v", err)
	}
}

func TestADenyOnOneContextForbidsAnImportedVersion(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	w.imports(204, "owner", "keys/k/import", []byte(rand.Text()+"padded"))
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "mover", Actions: []string{"decrypt"}, Path: "*"},
		{Who: "mover", Actions: []string{"decrypt"}, Path: "*", Deny: true, Context: []*vaultpb.Label{{Name: "context", Value: "b25l"}}},
	}}))
	w.imports(403, "mover", "keys/k/import_version", []byte(rand.Text()+"padded"))
}

// TestWhoMayNotUseAKeyImportsNoVersionOfIt: he would sign, or agree on secrets, at home.
func TestWhoMayNotUseAKeyImportsNoVersionOfIt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	for _, algorithm := range []string{"ecdsa-p256", "ecdh-p256", "hmac-sha256"} {
		secret := func() []byte {
			if algorithm == "hmac-sha256" {
				return []byte(rand.Text() + "padded")
			}
			private, _ := ecdh.P256().GenerateKey(rand.Reader)
			der, err := x509.MarshalPKCS8PrivateKey(private)
			w.must(nil, err)
			return der
		}
		w.imports(204, "mover", "keys/"+algorithm+"/import", secret(), `, "type": "`+algorithm+`"`)
		w.imports(403, "mover", "keys/"+algorithm+"/import_version", secret())
	}
}

func TestALowerLeastVersionDoesNotReopenASuspendedKey(t *testing.T) {
	t.Parallel()
	w := start(t)
	old := fmt.Sprintf(`{"ciphertext": %q}`, w.expect(200, "", "owner", "PUT", "transit/encrypt/k", `{"plaintext": "aGk="}`)["ciphertext"])
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	w.expect(200, "", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 2}`)
	w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "a leak"}))
	w.expect(400, "stopped", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 1}`)
	w.must(w.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k", Suspended: true}))
	w.expect(400, "stopped", "owner", "PUT", "transit/keys/k/config", `{"min_decryption_version": 1}`)
	w.expect(400, "suspended", "owner", "PUT", "transit/decrypt/k", old)
}

func TestNobodyRewrapsBackToAVersionThatMayHaveLeft(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", `{"exportable": true}`)
	w.expect(200, "", "owner", "PUT", "transit/keys/k/rotate", "")
	newer := w.expect(200, "", "owner", "PUT", "transit/encrypt/k", `{"plaintext": ""}`)["ciphertext"]
	w.expect(403, "elsewhere", "mover", "PUT", "transit/rewrap/k", fmt.Sprintf(`{"ciphertext": %q, "key_version": 1}`, newer))
}

func TestTheImportOfAnHMACKeyNamesItsOnlyHash(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	w.imports(204, "owner", "keys/mac/import", []byte(rand.Text()+rand.Text()+"twelve bytes"), `, "type": "hmac"`)
	if got := w.header.Get("Warning"); !strings.Contains(got, "fixes its hash as sha2-512") {
		t.Errorf("the header is %q", got)
	}
	w.expect(200, "fixes its hash as sha2-512", "owner", "GET", "transit/keys/mac", "")
	short := fmt.Sprintf(`{"ciphertext": %q, "type": "hmac-sha512"}`, w.wrapped("owner", []byte(rand.Text()+"padded")))
	w.expect(400, "truncate -s 64", "owner", "PUT", "transit/keys/short/import", short)
	w.expect(400, "move-from-vault", "owner", "PUT", "transit/verify/mac", `{"input": "", "hmac": "vault:v1:AAAA"}`)
}

// denyingAPI describes every mount and key as empty, and denies all other calls. It fails the test for a request that gRPC cannot send.
type denyingAPI struct {
	grpc.ClientConnInterface
	t         testing.TB
	encrypted *vaultpb.EncryptRequest
}

func (a *denyingAPI) Invoke(_ context.Context, _ string, args, _ any, _ ...grpc.CallOption) error { // any: as gRPC declares it
	if _, err := proto.Marshal(args.(proto.Message)); err != nil {
		a.t.Errorf("%T: %v", args, err)
	}
	switch request := args.(type) {
	case *vaultpb.GetMountRequest, *vaultpb.GetKeyRequest:
		return nil
	case *vaultpb.EncryptRequest:
		a.encrypted = proto.CloneOf(request)
	}
	return kind.New(kind.Denied, "the test denies it", nil)
}

// FuzzAFormStaysInItsNamespace varies the headers and the form, which FuzzRequests does not send.
func FuzzAFormStaysInItsNamespace(f *testing.F) {
	send := func(t testing.TB, namespace, token, authorization, contentType, body string) *vaultpb.EncryptRequest {
		r := httptest.NewRequest(http.MethodPost, transit.Prefix+"transit/encrypt/k", strings.NewReader(body))
		r.Header = http.Header{
			"X-Vault-Namespace": {namespace}, "X-Vault-Token": {"", token}, "Authorization": {authorization}, "Content-Type": {contentType},
		}
		if got := transit.Authorization(r); token != "" && got != nil && !slices.Equal(got, []string{"Bearer " + token}) {
			t.Errorf("the token %q is passed on as %q", token, got)
		}
		api, answer := &denyingAPI{t: t}, httptest.NewRecorder()
		transit.New(api, func(context.Context) error { return nil }, nil).ServeHTTP(answer, r)
		if answer.Code >= http.StatusInternalServerError || !json.Valid(answer.Body.Bytes()) {
			t.Errorf("%d %s", answer.Code, answer.Body)
		}
		return api.encrypted
	}
	const formType, form = "application/x-www-form-urlencoded; charset=utf-8", "plaintext=aGk%3D&key_version=1&other=a&other=b"
	if got := send(f, "eu/", "t", "", formType, form); got.GetName() != "eu/k" || string(got.GetPlaintext()) != "hi" {
		f.Fatalf("the seed reaches the API as %v", got)
	}
	f.Add("eu/", "t", "", formType, form)
	f.Add("/root", "", "Bearer t", formType, ` {"plaintext": "aGk="}`)
	f.Fuzz(func(t *testing.T, namespace, token, authorization, contentType, body string) {
		got := send(t, namespace, token, authorization, contentType, body)
		want := strings.Join(strings.FieldsFunc(namespace+"/k", func(c rune) bool { return c == '/' }), "/")
		if want == "root/k" { // Vault's name for no namespace
			want = "k"
		}
		if got != nil && got.GetName() != want {
			t.Errorf("the namespace %q leads to the key %q", namespace, got.GetName())
		}
	})
}
