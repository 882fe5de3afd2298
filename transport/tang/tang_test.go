package tang_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

type fixture struct {
	*testing.T
	cluster *transporttest.Cluster
	admin   *client.Client
	http    *http.Client
}

func start(t *testing.T) fixture {
	c, roots := transporttest.Start(t, "n1", "n2"), x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	f := fixture{t, c, c.Client(nil), &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}}
	t.Cleanup(f.http.CloseIdleConnections)
	f.machine("db1", "127.0.0.0/8")
	return f
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (f fixture) machine(name, network string) {
	for suffix, algorithm := range map[string]string{"": "ecdh-p256", "/advertisement": "ecdsa-p256"} {
		key := &vaultpb.CreateKeyRequest{Name: "tang/" + name + suffix, Algorithm: algorithm, TangNetworks: []string{network}}
		must(f.admin.CreateKey(f.Context(), key))
	}
}

func (f fixture) change(name string, version uint32, action vaultpb.KeyAction) {
	must(f.admin.ChangeKey(f.Context(), &vaultpb.ChangeKeyRequest{Name: name, Version: version, Action: action, Reason: "a test"}))
}

// call asks the follower, and demands a status.
func (f fixture) call(method, path, body string, status int) string {
	f.Helper()
	url := "https://" + f.cluster.Server("n2").Addr + "/tang/" + path
	answer := must(f.http.Do(must(http.NewRequestWithContext(f.Context(), method, url, strings.NewReader(body)))))
	defer func() { _ = answer.Body.Close() }()
	text := string(must(io.ReadAll(answer.Body)))
	if answer.StatusCode != status {
		f.Fatalf("%s %s: status %d, not %d: %s", method, path, answer.StatusCode, status, text)
	}
	return text
}

// advertisement returns the two keys, after verifying the signature of the advertised one, and those of also.
func (f fixture) advertisement(path string, also ...jose.JSONWebKey) (signer, exchange jose.JSONWebKey) {
	f.Helper()
	jws := must(jose.ParseSignedJSON(f.call("GET", path, "", 200), []jose.SignatureAlgorithm{jose.ES256}))
	var set jose.JSONWebKeySet
	err := json.Unmarshal(jws.UnsafePayloadWithoutVerification(), &set)
	if err != nil || len(set.Keys) != 2+len(also) || set.Keys[0].Algorithm != "ECMR" {
		f.Fatalf("%+v: %v", set, err)
	}
	for _, key := range append(also, set.Keys[1:]...) {
		if _, _, _, err := jws.VerifyMulti(key.Key); err != nil {
			f.Fatal(err)
		}
	}
	return set.Keys[1], set.Keys[0]
}

func thumbprint(key jose.JSONWebKey, hash crypto.Hash) string {
	return base64.RawURLEncoding.EncodeToString(must(key.Thumbprint(hash)))
}

// unlock sends a new point, and checks the answer against the client's side of the agreement.
func (f fixture) unlock(machine string, exchange jose.JSONWebKey, hash crypto.Hash, status int) {
	f.Helper()
	own := vaulttest.NewKey(f)
	text := f.call("POST", machine+"/rec/"+thumbprint(exchange, hash), string(must(json.Marshal(jose.JSONWebKey{Key: &own.PublicKey}))),
		status)
	if status != http.StatusOK {
		return
	}
	var answer jose.JSONWebKey
	if err := json.Unmarshal([]byte(text), &answer); err != nil {
		f.Fatal(err)
	}
	shared := must(must(own.ECDH()).ECDH(must(exchange.Key.(*ecdsa.PublicKey).ECDH())))
	if got := must(answer.Key.(*ecdsa.PublicKey).Bytes()); string(got[1:33]) != string(shared) {
		f.Fatalf("the point is %x, and the secret %x", got, shared)
	}
}

func TestSuspensionStopsOneMachine(t *testing.T) {
	f := start(t)
	f.machine("db2", "127.0.0.1/32")
	_, first := f.advertisement("db1/adv")
	_, second := f.advertisement("db2/adv/")
	f.unlock("db1", first, crypto.SHA256, 200)
	f.unlock("db1", first, crypto.SHA1, 200)
	f.unlock("db2", first, crypto.SHA256, 404)
	f.change("tang/db1", 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	f.unlock("db1", first, crypto.SHA256, 403)
	f.call("GET", "db1/adv", "", 403)
	f.unlock("db2", second, crypto.SHA256, 200)
	f.change("tang/db1", 0, vaultpb.KeyAction_KEY_ACTION_RESUME)
	f.unlock("db1", first, crypto.SHA256, 200)

	var outcomes []string
	for _, u := range must(f.admin.ListUses(t.Context(), &vaultpb.ListUsesRequest{Key: "tang/db1"})).GetItems() {
		if outcomes = append(outcomes, u.GetOutcome()); u.GetDoor() != "tang" || !strings.HasPrefix(u.GetAddress(), "127.0.0.1:") {
			t.Errorf("the record is %v", u)
		}
	}
	if got := strings.Join(outcomes, " "); got != "done done refused refused done" {
		t.Errorf("the log has: %s", got)
	}
}

func TestARefusedMachineIsNamedAndCountsAsNoUse(t *testing.T) {
	f := start(t)
	_, key := f.advertisement("db1/adv")
	f.change("tang/db1", 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	f.unlock("db1", key, crypto.SHA256, 403)
	v := must(f.admin.ListDependants(t.Context(), &vaultpb.ListDependantsRequest{Name: "tang/db1"})).GetItems()[0]
	if v.GetOtherUses() != 0 || v.GetLastUsedAt() != nil {
		t.Errorf("the refusal counts as a use: %v", v)
	}
	if lines := advice.DependantLines(v, ""); !strings.HasPrefix(lines[0], "the machine at 127.0.0.1 asked for it") {
		t.Errorf("the dependants are %q", lines)
	}
}

func TestRotationKeepsOldBindings(t *testing.T) {
	f := start(t)
	oldSigner, old := f.advertisement("db1/adv")
	for _, name := range []string{"tang/db1", "tang/db1/advertisement"} {
		must(f.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name}))
	}
	signer, next := f.advertisement("db1/adv/"+thumbprint(oldSigner, crypto.SHA256), oldSigner)
	if thumbprint(next, crypto.SHA256) == thumbprint(old, crypto.SHA256) ||
		thumbprint(signer, crypto.SHA1) == thumbprint(oldSigner, crypto.SHA1) {
		t.Fatal("the old keys are still advertised")
	}
	f.unlock("db1", next, crypto.SHA256, 200)
	f.change("tang/db1", 1, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	f.unlock("db1", old, crypto.SHA256, 200)
	f.change("tang/db1", 1, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	f.unlock("db1", old, crypto.SHA256, 403)
	f.change("tang/db1", 2, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	f.call("GET", "db1/adv", "", 403)
	f.unlock("db1", next, crypto.SHA256, 200)
}

func TestOnlyTangKeysAnswerAndOnlyTheirNetworks(t *testing.T) {
	f := start(t)
	f.machine("far", "10.0.0.0/8")
	must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "tang/plain", Algorithm: "ecdh-p256"}))
	signer, exchange := f.advertisement("db1/adv")
	unknown := f.call("GET", "nobody/adv", "", 403)
	for _, machine := range []string{"far", "plain"} {
		f.unlock(machine, exchange, crypto.SHA256, 403)
		if got := f.call("GET", machine+"/adv", "", 403); got != unknown {
			t.Errorf("%s can be told from an unknown machine: %s", machine, got)
		}
	}
	peer := must(x509.MarshalPKIXPublicKey(signer.Key))
	point := must(json.Marshal(jose.JSONWebKey{Key: exchange.Key}))
	_, agreed := f.admin.Agree(t.Context(), &vaultpb.AgreeRequest{Name: "tang/db1", Peer: peer})
	_, signed := f.admin.Sign(t.Context(), &vaultpb.SignRequest{Name: "tang/db1/advertisement", Data: []byte("m")})
	_, crossed := f.admin.RecoverTang(t.Context(), &vaultpb.RecoverTangRequest{
		Name: "tang/db1/advertisement", Thumbprint: thumbprint(signer, crypto.SHA256), Jwk: point,
	})
	_, created := f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "tang/x", Algorithm: "ecdh-p256",
		TangNetworks: []string{"lan"}})
	for i, err := range []error{agreed, signed, crossed, created} {
		if kind.Of(err) != kind.InvalidArgument {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func TestBadRequests(t *testing.T) {
	f := start(t)
	_, exchange := f.advertisement("db1/adv")
	rec := "db1/rec/" + thumbprint(exchange, crypto.SHA256)
	f.call("POST", rec, "{}", 400)
	f.call("POST", rec, strings.Repeat(" ", 5000), 400)
	f.call("POST", rec, string(must(json.Marshal(exchange))), 400) // its own public key
	f.call("GET", rec, "", 405)
	f.call("POST", "db1/adv", "", 405)
	f.call("POST", "db1/rec/", "{}", 404)
	f.call("GET", "db1/adv/unknown", "", 404)
	f.call("GET", "db1", "", 404)
}

func TestANodeWithoutALeaseUnlocksNothing(t *testing.T) {
	f := start(t)
	_, exchange := f.advertisement("db1/adv")
	f.cluster.Down("n2")
	f.unlock("db1", exchange, crypto.SHA256, 503)
	f.cluster.Up("n2")
}

// An officer who finds no use concludes that the disk was never opened.
func TestAnIncidentShowsTheUnlocks(t *testing.T) {
	f := start(t)
	_, exchange := f.advertisement("db1/adv")
	f.unlock("db1", exchange, crypto.SHA256, 200)
	uses := must(f.admin.AnalyseIncident(t.Context(), &vaultpb.AnalyseIncidentRequest{Key: "tang/db1"})).GetUses()
	if len(uses) != 1 || uses[0].GetAction() != "key.tang-recover" || uses[0].GetAddress() != "127.0.0.1" {
		t.Errorf("the uses: %v", uses)
	}
}

func TestAMachineMovesToAnotherNetwork(t *testing.T) {
	f := start(t)
	_, exchange := f.advertisement("db1/adv")
	must(f.admin.UpdateKey(f.Context(), &vaultpb.UpdateKeyRequest{Name: "tang/db1", TangNetworks: []string{"10.0.0.0/8"}}))
	f.unlock("db1", exchange, crypto.SHA256, http.StatusForbidden)
	f.call("GET", "db1/adv", "", http.StatusForbidden)
	must(f.admin.UpdateKey(f.Context(), &vaultpb.UpdateKeyRequest{Name: "tang/db1", TangNetworks: []string{"10.0.0.0/8", "127.0.0.1/32"}}))
	f.unlock("db1", exchange, crypto.SHA256, http.StatusOK)
	f.advertisement("db1/adv")
}

func TestAMachineHoldsTheDestructionOfWhatItAsksFor(t *testing.T) {
	const destroy = vaultpb.KeyAction_KEY_ACTION_DESTROY
	f := start(t)
	oldSigner, old := f.advertisement("db1/adv")
	for _, name := range []string{"tang/db1", "tang/db1/advertisement"} {
		must(f.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name}))
		f.change(name, 1, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	}
	_, err := f.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "tang/db1", Version: 1, Action: destroy})
	if err == nil || !strings.Contains(err.Error(), "conclave key sign-off tang/db1 --version 1") {
		t.Errorf("a version that no machine has ever asked for: %v", err)
	}
	must(f.admin.SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "tang/db1", Version: 1}))
	f.change("tang/db1", 1, destroy)
	f.cluster.ScheduleDestruction("tang/db1/advertisement", 1)
	_, next := f.advertisement("db1/adv")
	f.unlock("db1", next, crypto.SHA256, 200)
	f.cluster.WantDated("tang/db1", 1)
	f.cluster.WantDated("tang/db1/advertisement", 1)

	f.unlock("db1", old, crypto.SHA256, 403)
	f.cluster.WantHeld("tang/db1", 1, "")
	f.call("GET", "db1/adv/"+thumbprint(oldSigner, crypto.SHA256), "", 403)
	f.cluster.WantHeld("tang/db1/advertisement", 1, "")
}
