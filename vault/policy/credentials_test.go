package policy_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// live is a cluster with a master key, the external CA "prod" and the identity provider "sso".
type live struct{ *vaulttest.Cluster }

func newLive(t *testing.T, level uint32) live {
	c := live{vaulttest.StartAtLevel(t, level)}
	c.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{
		Name: "prod", Certificates: [][]byte{{1}}, Match: "cn:{name}", Identity: "{name}", MaxLife: time.Hour,
	}})
	c.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "sso", MaxLife: time.Hour, Provider: &fsm.Provider{
		Issuer: "https://id.example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "name", GroupsClaim: "groups",
	}}})
	return c
}

func (c live) state() *fsm.State { return c.Node("n1").Replica.State() }

func (c live) token(role fsm.Role, terms warrant.Terms) policy.Principal {
	terms.TTL = time.Hour
	holder, _ := c.APIToken(role, "app", time.Hour, terms)
	return holder
}

func (c live) login(name string, session fsm.Session) policy.Principal {
	session.Vouched = c.state().Foreign().Authority("sso").Since
	open := fsm.OpenSession{Provider: "sso", Subject: name, Name: name, Key: fingerprint(name), Session: session}
	c.Propose(open)
	record := c.state().CertificateRecord(open.Serial())
	return policy.Principal{ID: record.By, Credential: record.Credential, Factors: policy.FactorToken, Groups: policy.NamesOf(session.Groups)}
}

// external is a client whose public key is its name, and whose CA's public key is "CA of NAME".
func (c live) external(authority, name string) policy.Principal {
	return policy.Principal{
		ID:         fsm.ActorOf(c.ID, fsm.RoleForeign, authority+"/"+name),
		Credential: fsm.Credential{Serial: "7f", Key: fingerprint(name)},
		Vouched:    c.state().Foreign().Authority(authority).Since,
		Above:      policy.Names(fingerprint("CA of " + name).String()),
	}
}

// compromising imports a key pair, and returns the command that reports its compromise.
func (c live) compromising(public string) fsm.Command {
	id := uuid.NewString()
	material := fsm.Material{Generation: 1, PublicKey: []byte(public), Blob: []byte("blob"), MAC: make([]byte, 32)}
	key := fsm.CreateKey{ID: fsm.KeyID(id), Name: fsm.KeyName("k" + id), Algorithm: "ecdsa-p256", Material: material}
	c.Propose(fsm.ImportKey{Key: key, ImportKey: "n1/" + id})
	return fsm.ChangeKey{Name: key.Name, Action: fsm.ActionRevoke, Reason: "key-compromise"}
}

func fingerprint(public string) fsm.Fingerprint { return sha256.Sum256([]byte(public)) }

func wantAnswer(t *testing.T, s *fsm.State, p policy.Principal, a fsm.Action, on fsm.Resource, may bool) {
	t.Helper()
	err := policy.Authorize(s, p, a, on)
	if (may && err != nil) || (!may && !errors.Is(err, policy.ErrDenied)) {
		t.Errorf("%s, %s on %+v: got %v, want permitted %t", p.ID, a, on, err, may)
	}
}

func TestATokenReachesOnlyTheKeysThatItNames(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	unlimited := c.token(fsm.RoleUser, warrant.Terms{})
	limited := c.token(fsm.RoleUser, warrant.Terms{Keys: []string{"pay", "shop/eu"}})
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule("app", "administrator", fsm.Everything)}}})
	for name, reached := range map[fsm.KeyName]bool{
		"pay": true, "shop/eu": true,
		"payroll": false, "pay/eu": false, "pa": false, "repay": false, "Pay": false, "shop": false, "eu": false,
	} {
		for _, action := range []fsm.Action{fsm.OpSign, fsm.ReadKey, fsm.ActionSuspend, fsm.ActionOf(fsm.WithdrawIssued{})} {
			on := fsm.Resource{Name: name, Key: &fsm.Key{Name: name}}
			wantAnswer(t, c.state(), unlimited, action, on, true)
			wantAnswer(t, c.state(), limited, action, on, reached)
		}
	}
}

func TestATokenDoesLessThanACertificate(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	token := c.token(fsm.RoleAdministrator, warrant.Terms{})
	session := c.login("kim", fsm.Session{})
	forSessions := []fsm.Action{"token.renew", "token.revoke", "factor.reset", "passkey.revoke"}
	for d := range fsm.Deeds() {
		if (d.Who == fsm.Administrators || d.Who == fsm.Holders) && d.Action != fsm.ReadKeyUses { // which no role has
			wantAnswer(t, c.state(), c.Admin, d.Action, fsm.Resource{}, true)
			wantAnswer(t, c.state(), token, d.Action, fsm.Resource{}, !d.Has(fsm.Admits))
			wantAnswer(t, c.state(), session, d.Action, fsm.Resource{Holder: session.ID}, slices.Contains(forSessions, d.Action))
		}
	}
}

func TestEveryCredentialCanBeTakenAway(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	first := newLive(t, 1) // where the state machine compares names exactly
	token := c.token(fsm.RoleUser, warrant.Terms{})
	bound := c.token(fsm.RoleUser, warrant.Terms{ClientKey: fingerprint("client")})
	session := c.login("kim", fsm.Session{})
	leaf := c.Issue(fsm.RoleUser, "bob", time.Hour, 0).Leaf
	certified := policy.Principal{ID: fsm.ActorOf(c.ID, fsm.RoleUser, "bob"), Credential: members.CredentialOf(leaf)}
	for _, w := range []struct {
		in      live
		who     policy.Principal
		by      fsm.Command
		refusal string
	}{
		{c, token, fsm.RevokeToken{ID: token.Serial, Reason: "test"}, "token " + token.Serial + " was revoked"},
		{c, session, fsm.RevokeToken{ID: session.Serial, Reason: "test"}, "conclave login"},
		{c, certified, c.compromising(string(leaf.RawSubjectPublicKeyInfo)), "the client's key"},
		{c, bound, c.compromising("client"), "the client's key"},
		{c, c.login("lee", fsm.Session{Signer: fingerprint("provider")}), c.compromising("provider"), "the provider's key"},
		{c, c.external("prod", "api"), c.compromising("api"), "the client's key"},
		{c, c.external("prod", "web"), c.compromising("CA of web"), "the key of a CA"},
		{first, first.login("kim", fsm.Session{}), fsm.DenyForeign{Authority: "sso", Identity: "Kim"}, "was denied"},
		{first, first.external("prod", "api"), fsm.DenyForeign{Authority: "prod", Identity: "API"}, "was denied"},
	} {
		if err := policy.Identify(w.in.state(), w.who); err != nil {
			t.Errorf("%s before %T: %v", w.who.ID, w.by, err)
		}
		w.in.Propose(w.by)
		err := policy.Identify(w.in.state(), w.who)
		if !errors.Is(err, policy.ErrUnauthenticated) || !strings.Contains(err.Error(), w.refusal) {
			t.Errorf("%s after %T: got %v, want a refusal with %q", w.who.ID, w.by, err, w.refusal)
		}
	}
}

func TestNoCredentialPassesForAnotherKind(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	member, _ := c.state().Node("n1")
	node := policy.Principal{ID: fsm.ActorOf(c.ID, fsm.RoleNode, "n1")}
	node.Key = sha256.Sum256(member.IdentityKey)
	for name, w := range map[string]struct {
		who    policy.Principal
		change func(*policy.Principal)
	}{
		"a certificate as a token": {c.Admin, func(p *policy.Principal) { p.Factors = policy.FactorToken }},
		"a token as a certificate": {c.token(fsm.RoleUser, warrant.Terms{}), func(p *policy.Principal) {
			p.Factors = policy.FactorCertificate
		}},
		"a provider as a CA":             {c.external("prod", "api"), func(p *policy.Principal) { *p = c.external("sso", "api") }},
		"a node as a user":               {node, func(p *policy.Principal) { p.ID = fsm.ActorOf(c.ID, fsm.RoleUser, "n1") }},
		"a node as a nameless custodian": {node, func(p *policy.Principal) { p.ID = fsm.ActorOf(c.ID, fsm.RoleCustodian, "") }},
		"an empty key as an absent node's": {node, func(p *policy.Principal) {
			p.ID = fsm.ActorOf(c.ID, fsm.RoleNode, "n9")
			p.Key = fingerprint("")
		}},
	} {
		if err := policy.Identify(c.state(), w.who); err != nil {
			t.Errorf("%s, before the change: %v", name, err)
		}
		if err := policy.Identify(c.state(), as(w.who, w.change)); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWhatANodeMayDo(t *testing.T) {
	s := newStage(t)
	node := policy.Principal{ID: fsm.ActorOf(clusterID, fsm.RoleNode, "n1")}
	node.Key = sha256.Sum256([]byte{3})
	withAnyKey := []fsm.Action{fsm.OpSignStatus, fsm.OpTangAdvertise, fsm.OpTangRecover}
	for d := range fsm.Deeds() {
		wantAnswer(t, s.m.State(), node, d.Action, fsm.Resource{Name: fsm.OwnKeys + "k"}, d.Who == fsm.Nodes)
		wantAnswer(t, s.m.State(), node, d.Action, fsm.Resource{Name: "pay"}, slices.Contains(withAnyKey, d.Action))
	}
}

func TestWhatAFutureCustodianMayDo(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	dora, err := ceremony.NewIdentity("dora")
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(ed25519.PublicKey(dora.Public().SigningKey))
	if err != nil {
		t.Fatal(err)
	}
	roster, _ := c.state().Roster()
	dealer, _ := c.state().Node("n1")
	c.Propose(fsm.StartChange{
		ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), Reason: "test",
		Custodians: append(slices.Clone(roster.Custodians), dora.Public()), Threshold: 3,
		Dealer: "n1", DealerBoot: dealer.UnsealedBoot, DealerCommitment: make([]byte, 32),
	})
	candidate := policy.Principal{ID: fsm.ActorOf(c.ID, fsm.RoleCustodian, "dora")}
	candidate.Key = sha256.Sum256(public)
	s := c.state()
	steps := []fsm.Action{fsm.ReadCeremonies, fsm.ActionOf(fsm.CommitEntropy{}), fsm.ActionOf(fsm.AcknowledgeShare{})}
	for d := range fsm.Deeds() {
		wantAnswer(t, s, candidate, d.Action, fsm.Resource{}, slices.Contains(steps, d.Action))
	}
}

func TestWhoConvenesEachCeremony(t *testing.T) {
	s := newStage(t)
	administrator := s.caller(fsm.RoleAdministrator, "root", "a1")
	custodian := s.custodian("cy")
	for purpose, may := range map[fsm.Purpose]struct{ administrator, custodian bool }{
		fsm.PurposeGenesis:     {true, false},
		fsm.PurposeRoster:      {true, true},
		fsm.PurposeUnseal:      {false, false},
		fsm.PurposeAppointment: {false, true},
		fsm.PurposeCustodians:  {false, true},
		fsm.PurposeRotation:    {false, true},
	} {
		for d := range fsm.Deeds() {
			if d.Who == fsm.Conveners {
				wantAnswer(t, s.m.State(), administrator, d.Action, fsm.Resource{Purpose: purpose}, may.administrator)
				wantAnswer(t, s.m.State(), custodian, d.Action, fsm.Resource{Purpose: purpose}, may.custodian)
			}
		}
	}
}

func TestARefusalByAGrantNamesItsCause(t *testing.T) {
	s := newStage(t)
	root := s.caller(fsm.RoleAdministrator, "root", "a1")
	bob := s.caller(fsm.RoleUser, "bob", "b1")
	s.grant(rule("bob", "sign", "pay"), denying(rule("bob", "sign", "pay/eu")))
	s.grant(with(rule("bob", "sign", "shop"), func(r *fsm.Rule) { r.Factor = true }))
	for name, cause := range map[fsm.KeyName]string{"pay/eu": "forbids it", "shop": "needs a second factor"} {
		on := fsm.Resource{Key: &fsm.Key{Name: name}}
		wantAnswer(t, s.m.State(), root, fsm.OpSign, on, true)
		if err := policy.Authorize(s.m.State(), bob, fsm.OpSign, on); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: got %v, want a refusal with %q", name, err, cause)
		}
	}
}

func TestADenyBindsAnAdministrator(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: denying(rule(fsm.WhoOf(c.Admin.ID), "key.destroy", "pay"))}}})
	for name, may := range map[fsm.KeyName]bool{"shop": true, "pay": false} {
		wantAnswer(t, c.state(), c.Admin, fsm.ActionDestroy, fsm.Resource{Key: &fsm.Key{Name: name}}, may)
	}
}
