package fsm_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed/property"
)

func TestViewsAreSignedWhole(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	n := fsm.RosterNode{ID: "n1", ExchangeKey: exchangeKey("n1")}
	if n.IdentityKey, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		t.Fatal(err)
	}
	view := func() fsm.View {
		return fsm.View{Node: "n1", Index: 7, Roster: [32]byte{1}, Members: []fsm.ViewMember{{RosterNode: n}, {RosterNode: rosterNodes("n2")[0]}}}
	}
	digest := sha256.Sum256(fsm.ViewMessage("demo", []byte("nonce"), view()))
	signature, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	if err != nil {
		t.Fatal(err)
	}
	if !n.Verifies(fsm.ViewMessage("demo", []byte("nonce"), view()), signature) {
		t.Error("it does not verify")
	}
	if n.Verifies(fsm.ViewMessage("demo", []byte("ecnon"), view()), signature) || n.Verifies(fsm.ViewMessage("omed", []byte("nonce"), view()), signature) {
		t.Error("it verifies for another nonce or cluster")
	}
	if rosterNodes("n1")[0].Verifies(fsm.ViewMessage("demo", []byte("nonce"), view()), signature) {
		t.Error("it verifies by what is no key")
	}
	for name, change := range map[string]func(*fsm.View){
		"node": func(v *fsm.View) { v.Node = "n2" }, "index": func(v *fsm.View) { v.Index++ }, "roster": func(v *fsm.View) { v.Roster[31] = 1 },
		"leaving": func(v *fsm.View) { v.Members[1].Leaving = true }, "fewer": func(v *fsm.View) { v.Members = v.Members[:1] },
		"name": func(v *fsm.View) { v.Members[1].RosterNode.ID = "n3" }, "exchange key": func(v *fsm.View) { v.Members[1].RosterNode.ExchangeKey = n.ExchangeKey },
		"identity key": func(v *fsm.View) { v.Members[1].RosterNode.IdentityKey = n.IdentityKey },
	} {
		v := view()
		change(&v)
		if n.Verifies(fsm.ViewMessage("demo", []byte("nonce"), v), signature) {
			t.Errorf("the signature does not cover the %s", name)
		}
	}
}

// TestPeopleCompareFingerprints in fixed groups, and may write them down as they like.
func TestPeopleCompareFingerprints(t *testing.T) {
	f := rosterNodes("n1")[0].Fingerprint()
	if text := f.Spoken("\n"); !regexp.MustCompile(`^([0-9a-f]{4}-){7}[0-9a-f]{4}\n([0-9a-f]{4}-){7}[0-9a-f]{4}$`).MatchString(text) {
		t.Errorf("%q is not what people compare", text)
	}
	for _, text := range []string{f.String(), f.Spoken("-"), f.Spoken("\n   "), strings.ToUpper(f.Spoken(" ")), strings.ReplaceAll(f.Spoken(":"), "-", ":")} {
		if got, ok := fsm.ParseFingerprint(text); !ok || got != f {
			t.Errorf("%q is read as %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "00", f.String()[1:], f.String() + "00", strings.Repeat("x", 64)} {
		if got, ok := fsm.ParseFingerprint(text); ok {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}

func TestFingerprintsOfNodes(t *testing.T) {
	n := rosterNodes("n1")[0]
	seen := []fsm.Fingerprint{n.Fingerprint()}
	for _, other := range []fsm.RosterNode{
		{ID: "n2", ExchangeKey: n.ExchangeKey, IdentityKey: n.IdentityKey}, {ID: "n1", ExchangeKey: exchangeKey("x"), IdentityKey: n.IdentityKey},
		{ID: "n1", ExchangeKey: n.ExchangeKey, IdentityKey: []byte("x")}, {ID: "n1", ExchangeKey: n.IdentityKey, IdentityKey: n.ExchangeKey},
	} {
		if slices.Contains(seen, other.Fingerprint()) {
			t.Errorf("%+v has the fingerprint of another", other)
		}
		seen = append(seen, other.Fingerprint())
	}
}

// TestAMajorityOfTheRosterStays whatever is ordered, unless a node was stolen; and a view says of each who stays.
func TestAMajorityOfTheRosterStays(t *testing.T) {
	property.Check(t, func(rt *rapid.T) {
		s := cluster(t, true)
		for range rapid.IntRange(1, 40).Draw(rt, "entries") {
			s.applyEntry(randomEntry(rt, s))
			state := s.m.State()
			roster, _ := state.Roster()
			view, stay := state.View("n1"), 0
			for _, n := range roster.Nodes {
				if state.GetsShares(n) != view.Stays(n) {
					rt.Fatalf("node %s gets shares: %t, and the view says %t", n.ID, state.GetsShares(n), view.Stays(n))
				}
				if view.Stays(n) {
					stay++
				}
			}
			if 2*stay <= len(roster.Nodes) || view.Roster != fsm.RosterHash(roster) || view.Index != state.Applied() {
				rt.Fatalf("%d of %d nodes stay; %+v", stay, len(roster.Nodes), view)
			}
		}
	})
}
