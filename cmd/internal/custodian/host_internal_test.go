package custodian

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

const hostedCluster = "0b0e6f0c-5d0b-4b6e-9d43-3f6f4f1c2a10"

func fixture[T any](v T, err error) T { // any: it passes on a result of every type
	if err != nil {
		panic(err)
	}
	return v
}

func TestOnlyAMajorityOfSignedNodesNamesTheCA(t *testing.T) {
	newKey := func() *ecdsa.PrivateKey { return fixture(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }
	newCA := func() *pki.Authority {
		return fixture(pki.NewAuthority(hostedCluster, newKey(), time.Hour, time.Now()))
	}
	own, forged := newCA(), newCA()
	n1, n2, n3 := newKey(), newKey(), newKey()
	var roster fsm.Roster
	for _, key := range []*ecdsa.PrivateKey{n1, n2, n3} {
		roster.Nodes = append(roster.Nodes, fsm.RosterNode{IdentityKey: fixture(x509.MarshalPKIXPublicKey(key.Public()))})
	}
	says := func(key *ecdsa.PrivateKey, ca *pki.Authority) caClaim {
		server := fixture(ca.IssueNode(pki.ID{Cluster: hostedCluster, Role: "node", Name: "n"}, key.Public(), nil, time.Now()))
		return caClaim{server, &vaultpb.AuthorityReply{Certificate: ca.Certificate.Raw, Key: "conclave/authority/1"}}
	}
	temporary := &vaultpb.AuthorityReply{Certificate: own.Certificate.Raw}
	for name, c := range map[string]struct {
		claims []caClaim
		want   []byte
	}{
		"two of three":                  {[]caClaim{says(n2, own), says(n3, own)}, own.Certificate.Raw},
		"a copy of n1 is outvoted":      {[]caClaim{says(n1, forged), says(n2, own), says(n3, own)}, own.Certificate.Raw},
		"a copy of n1 at every address": {[]caClaim{says(n1, forged), says(n1, forged), says(n1, forged)}, nil},
		"keys that nobody signed":       {[]caClaim{says(n1, forged), says(newKey(), forged), says(newKey(), forged)}, nil},
		"still the temporary CA":        {[]caClaim{{says(n1, own).server, temporary}, {says(n2, own).server, temporary}}, nil},
		"a node is not certified yet":   {[]caClaim{says(n1, own), says(n2, own), {says(n3, forged).server, says(n3, own).authority}}, nil},
	} {
		if got := agreedCA(roster, c.claims); !bytes.Equal(got, c.want) {
			t.Errorf("%s: the wrong result, with %d bytes", name, len(got))
		}
	}
}

func TestTheHostTakesOneAuthenticCard(t *testing.T) {
	dir := t.TempDir()
	v := ceremony.Invitation{Name: "alice", Purpose: fsm.PurposeGenesis}
	v.Contact = ceremony.Contact{ClusterID: hostedCluster, Addresses: []string{"127.0.0.1:7443"}, Authority: []byte{1}}
	resumed := func() *guest { return fixture(inviteGuest(dir, v, func(ceremony.Invitation) string { return "" })) }
	offer := func(name string) *vaultpb.CardOffer {
		o := resumed().invitation.Offer(fixture(ceremony.NewIdentity(name)).Public())
		return &vaultpb.CardOffer{Ticket: o.Ticket, Card: o.Card, Proof: o.Proof}
	}
	first, second := offer("alice"), offer("alice")
	for _, step := range []struct {
		name  string
		offer *vaultpb.CardOffer
		want  error
	}{
		{"a node replaced the card", &vaultpb.CardOffer{Ticket: first.Ticket, Card: second.Card, Proof: first.Proof}, ErrShown},
		{"a card under another name", offer("bob"), ErrShown},
		{"the first card", first, nil},
		{"a second card", second, ErrCeremony},
		{"the first card again", first, nil},
	} {
		g := resumed()
		err := g.receive([]*vaultpb.CardOffer{step.offer})
		if !errors.Is(err, step.want) || err == nil && ceremony.EncodePublic(*g.card) != first.Card {
			t.Errorf("%s: %v, want %v", step.name, err, step.want)
		}
	}
}
