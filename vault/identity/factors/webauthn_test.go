package factors_test

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/factors"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// answer is what a browser and a key say together, so that a test can change one thing. Chromium's own are tested in interop/console.
type answer struct {
	key                  *ecdsa.PrivateKey
	challenge            []byte
	kind, origin, domain string
	flags                byte
	count                uint32
}

var b64 = base64.RawURLEncoding.EncodeToString

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (a answer) json() string {
	id, domain := []byte("the key"), sha256.Sum256([]byte(a.domain))
	said := must(json.Marshal(map[string]string{"type": a.kind, "challenge": b64(a.challenge), "origin": a.origin}))
	data := binary.BigEndian.AppendUint32(append(domain[:], a.flags), a.count)
	response := map[string]string{"clientDataJSON": b64(said)}
	if a.flags&0x40 != 0 { // it brings a credential
		point := must(a.key.PublicKey.Bytes())
		public := must(cbor.Marshal(map[int]any{1: 2, 3: -7, -1: 1, -2: point[1:33], -3: point[33:]}))
		data = slices.Concat(data, make([]byte, 16), []byte{0, byte(len(id))}, id, public)
		response["attestationObject"] = b64(must(cbor.Marshal(map[string]any{"fmt": "none", "attStmt": map[string]any{}, "authData": data})))
	} else {
		hash := sha256.Sum256(said)
		signed := sha256.Sum256(slices.Concat(data, hash[:]))
		response["authenticatorData"], response["signature"] = b64(data), b64(must(ecdsa.SignASN1(rand.Reader, a.key, signed[:])))
	}
	return string(must(json.Marshal(map[string]any{"id": b64(id), "rawId": b64(id), "type": "public-key", "response": response})))
}

// enrolled has given a user a key, and returns what that answers to a challenge.
func enrolled(t testing.TB, c *vaulttest.Cluster, party factors.Party) (policy.Principal, answer) {
	kim := c.Client(fsm.RoleUser, "kim")
	a := answer{vaulttest.NewKey(t), must(party.Challenge(kim)), "webauthn.create", "https://vault.example.com:8200", "example.com", 0x41, 0}
	if _, err := party.Add(t.Context(), kim, "blue", "ample.com", a.json()); err == nil {
		t.Error("a key was added for a domain that the page is not in")
	}
	if _, err := party.Add(t.Context(), kim, "blue", a.domain, a.json()); err != nil {
		t.Fatal(err)
	}
	a.kind, a.flags = "webauthn.get", 0x01
	return kim, a
}

func TestWhichAnswersCount(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2")
	n1, n2 := c.Node("n1").SecurityKeys, c.Node("n2").SecurityKeys
	kim, good := enrolled(t, c, n1)
	twin := c.Client(fsm.RoleUser, "kim")
	for says, change := range map[string]func(*answer){
		"signature":           func(a *answer) { a.key = vaulttest.NewKey(t) },
		"a challenge":         func(a *answer) { a.challenge = nil },
		"for this credential": func(a *answer) { a.challenge = must(n1.Challenge(twin)) },
		"was not made":        func(a *answer) { a.challenge = slices.Clone(a.challenge); a.challenge[7]++ },
		"ten minutes":         func(a *answer) { a.challenge = must(n1.ChallengeAt(kim, time.Now().Add(-11*time.Minute))) },
		"neither a node's":    func(a *answer) { a.origin = "https://blog.example.com" },
		"nor that on which":   func(a *answer) { a.origin = "https://vault.example.com:8443" },
		"HTTPS":               func(a *answer) { a.origin = "http://vault.example.com" },
		"authenticator":       func(a *answer) { a.domain = "example.org" },
		"authenticator resp":  func(a *answer) { a.flags = 0 }, // nobody touched it
		"ceremony type":       func(a *answer) { a.kind = "webauthn.create" },
	} {
		bad := good
		change(&bad)
		if _, _, err := n2.Verify(t.Context(), kim, bad.json()); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
	if _, _, err := n2.Verify(t.Context(), c.Admin, good.json()); err == nil ||
		!strings.Contains(err.Error(), "not registered to you") {
		t.Errorf("somebody else's key: %v", err)
	}
	if kim.SecondFactor(n1.Plane.State()) {
		t.Fatal("a refused answer counts")
	}

	c.Propose(fsm.SealCluster{Reason: "it works all the same"})
	if _, _, err := n2.Verify(t.Context(), kim, good.json()); err != nil {
		t.Fatalf("at another node than made the challenge: %v", err)
	}
	if s := n1.Plane.State(); !kim.SecondFactor(s) || twin.SecondFactor(s) {
		t.Error("it counts for the credential that showed it, and no other")
	}
	if _, _, err := n1.Verify(t.Context(), kim, good.json()); err == nil || !strings.Contains(err.Error(), "already answered") {
		t.Errorf("the same answer again: %v", err)
	}
}

func FuzzAnswersNeverPanic(f *testing.F) {
	c := vaulttest.Start(f, "n1")
	party := c.Node("n1").SecurityKeys
	kim, a := enrolled(f, c, party)
	a.key = vaulttest.NewKey(f)
	f.Add(a.json())
	a.kind, a.flags = "webauthn.create", 0x41
	f.Add(a.json())
	f.Add(`{"id":"AA","rawId":"AA","type":"public-key","response":{}}`)
	f.Fuzz(func(t *testing.T, answer string) {
		_, _, shown := party.Verify(t.Context(), kim, answer)
		if _, added := party.Add(t.Context(), kim, "another", "example.com", answer); shown == nil || added == nil {
			t.Error("it counts without the key")
		}
	})
}
