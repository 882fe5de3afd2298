package fsm_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"math/big"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func signedRoster(r fsm.Roster, by ...string) fsm.Roster {
	r.Signatures = nil
	for _, who := range by {
		signature := sign(who, fsm.RosterMessage(fsm.RosterHash(r)))
		r.Signatures = append(r.Signatures, fsm.RosterSignature{Custodian: fsm.CustodianName(who), Signature: signature})
	}
	return r
}

func legacyRoster() fsm.Roster {
	return signedRoster(fsm.Roster{
		Version: 1, ClusterID: clusterID, Threshold: 2, Custodians: custodians("ada", "bo", "cy"),
		Nodes: []fsm.RosterNode{{ID: "old", ExchangeKey: exchangeKey("old")}},
	}, "ada", "bo", "cy")
}

func rosterAfter(r fsm.Roster, only fsm.RosterNode) fsm.Roster {
	r.Version, r.Previous, r.Nodes = r.Version+1, fsm.RosterHash(r), []fsm.RosterNode{only}
	return signedRoster(r, "ada", "bo")
}

func newP256(t testing.TB) (*ecdsa.PrivateKey, []byte) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return key, public
}

// issuedBy makes a certificate for a new key.
func issuedBy(t testing.TB, ca *ecdsa.PrivateKey, serial int64) ([]byte, fsm.Fingerprint) {
	t.Helper()
	key, public := newP256(t)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(serial)}, &x509.Certificate{}, key.Public(), ca)
	if err != nil {
		t.Fatal(err)
	}
	return der, sha256.Sum256(public)
}

// inheritance has a compromised key that awaits its destruction, a key with a partly spent limit, and one administrator.
func inheritance(now fsm.Time, clientCA []byte) fsm.Inheritance {
	key := func(name string, v fsm.KeyVersion) fsm.Key {
		v.Version, v.Generation, v.Blob, v.MAC = 1, 1, digest("blob of "+name), digest("mac")
		return fsm.Key{
			ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "hmac-sha256", Class: fsm.ClassStandard, CreatedAt: now, Primary: 1,
			Versions: []fsm.KeyVersion{v},
		}
	}
	return fsm.Inheritance{
		ClusterID: clusterID, CreatedAt: now, NodeCA: []byte("CA"), Applied: 40, Time: now, Migration: fsm.Migration{ClientCA: clientCA},
		Nodes: []fsm.Node{node("old")}, Rosters: []fsm.Roster{legacyRoster()}, Master: fsm.Master{Generation: 1, Threshold: 2},
		Certificates: []fsm.Certificate{{
			Credential: fsm.Credential{Serial: "41", NotAfter: now.Add(time.Hour)}, Role: fsm.RoleAdministrator, Name: "alice", IssuedAt: 1,
		}},
		Keys: []fsm.Key{
			key("doomed", fsm.KeyVersion{
				State: fsm.StateDestroyScheduled, Before: fsm.StateCompromised, CompromisedAt: now, DestroyAt: now.Add(time.Hour),
			}),
			key("limited", fsm.KeyVersion{State: fsm.StateActive, ActivatedAt: now}),
		},
		Uses: []fsm.Use{{
			Key: fsm.KeyID(uuid("limited")), Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 10}},
			Limited: fsm.UseAccount{Spent: fsm.Amount{Operations: 3}},
		}},
	}
}

// migrated begins the first epoch after a migration on the node n1.
func migrated(t *testing.T, clientCA []byte) (*fsm.Machine, []fsm.Event) {
	t.Helper()
	now := newStage(t).clock
	s, err := inheritance(now, clientCA).State()
	if err != nil {
		t.Fatal(err)
	}
	n := node("n1")
	begin := fsm.BeginEpoch{
		Epoch: 2, Base: s.Applied(), Root: s.Tree().Root, Complete: true, Newcomer: &n, Reason: "migration", Expires: now.Add(time.Hour),
		Roster: rosterAfter(legacyRoster(), n.RosterNode()),
	}
	for _, who := range []string{"ada", "bo"} {
		signature := sign(who, fsm.EpochMessage(begin))
		begin.Signatures = append(begin.Signatures, fsm.RosterSignature{Custodian: fsm.CustodianName(who), Signature: signature})
	}
	m := fsm.Continue(s)
	r, events := m.ApplyAlone(s.Applied()+1, fsm.Entry{Command: begin, Actor: fsm.ActorOf(clusterID, fsm.RoleNode, "n1"), Time: now})
	if r.Code != fsm.CodeOK {
		t.Fatalf("%+v", r)
	}
	m.Publish()
	return m, events
}

func TestAMigrationNamesTheFormerNodesKeys(t *testing.T) {
	_, events := migrated(t, nil)
	if id, key, ok := events[2].CertifiedKey(); !ok || id != "old" || string(key) != string(node("old").IdentityKey) {
		t.Errorf("the third event is %+v", events[2])
	}
}

// TestAMigrationLosesNothing: unlike a restore, it keeps the dates of destructions and what is left of limits.
func TestAMigrationLosesNothing(t *testing.T) {
	m, events := migrated(t, nil)
	s := m.State()
	if events[1].Action != "cluster.migrate" || s.FeatureLevel() != fsm.FeatureLevel {
		t.Errorf("the second event is %s, at level %d", events[1].Action, s.FeatureLevel())
	}
	doomed := s.KeyRecord("doomed").PrimaryVersion()
	if doomed.DestroyAt.IsZero() || len(doomed.Tainted) == 0 || !s.Compromises().Any() {
		t.Errorf("the compromised key: %+v", doomed)
	}
	spent := s.Ledger().Record(fsm.KeyID(uuid("limited"))).Limited.Spent.Operations
	if c := s.Cluster(); spent != 3 || !c.Unaccounted.IsZero() || c.Hold != nil || s.AdministratorsUntil(s.Time()).IsZero() {
		t.Errorf("%d uses are spent in %+v", spent, c)
	}
	if err := fsm.VerifyRosterChain(s.Rosters()); err != nil {
		t.Error(err)
	}
}

func TestAnInheritanceIsChecked(t *testing.T) {
	for what, spoil := range map[string]func(*fsm.Inheritance){
		"no master":           func(in *fsm.Inheritance) { in.Rosters = nil },
		"an unsigned roster":  func(in *fsm.Inheritance) { in.Rosters[0].Signatures = in.Rosters[0].Signatures[:2] },
		"no primary version":  func(in *fsm.Inheritance) { in.Keys[0].Primary = 2 },
		"a name twice":        func(in *fsm.Inheritance) { in.Keys[0].Name = in.Keys[1].Name },
		"an id twice":         func(in *fsm.Inheritance) { in.Keys[0].ID = in.Keys[1].ID },
		"a reserved name":     func(in *fsm.Inheritance) { in.Keys[0].Name = fsm.OwnKeys + "mine" },
		"a name that is none": func(in *fsm.Inheritance) { in.Keys[0].Name = "" },
	} {
		in := inheritance(newStage(t).clock, nil)
		spoil(&in)
		if _, err := in.State(); err == nil {
			t.Errorf("%s is accepted", what)
		}
	}
}

// TestLegacyRostersOnlyBeginAChain: a later roster without identity keys would let any machine pass for one of its nodes.
func TestLegacyRostersOnlyBeginAChain(t *testing.T) {
	first := legacyRoster()
	second := rosterAfter(first, first.Nodes[0])
	third := rosterAfter(second, node("n1").RosterNode())
	if err := fsm.VerifyRosterChain([]fsm.Roster{first, second, third}); err != nil {
		t.Error(err)
	}
	if err := fsm.VerifyRosterChain([]fsm.Roster{first, second, third, rosterAfter(third, first.Nodes[0])}); !errors.Is(err, fsm.ErrRoster) {
		t.Errorf("a legacy roster after a present one: %v", err)
	}
	if err := fsm.ValidRoster(first); err == nil {
		t.Error("a command could propose a legacy roster")
	}
}

func TestAMigratedCertificateIsBoundOnce(t *testing.T) {
	ca, public := newP256(t)
	otherCA, _ := newP256(t)
	m, _ := migrated(t, public)
	genuine, key := issuedBy(t, ca, 0x41)
	forgedLater, _ := issuedBy(t, ca, 0x41)
	foreign, _ := issuedBy(t, otherCA, 0x41)
	unrecorded, _ := issuedBy(t, ca, 0x42)
	for _, step := range []struct {
		what        string
		certificate []byte
		code        fsm.Code
		events      int
		unbound     bool
	}{
		{"nothing", nil, fsm.CodeInvalid, 0, true},
		{"half a certificate", genuine[:len(genuine)/2], fsm.CodeInvalid, 0, true},
		{"that of another CA", foreign, fsm.CodeDenied, 0, true},
		{"an unrecorded serial", unrecorded, fsm.CodeDenied, 0, true},
		{"the genuine one", genuine, fsm.CodeOK, 1, false},
		{"the same again", genuine, fsm.CodeOK, 0, false},
		{"another key by the former CA", forgedLater, fsm.CodeDenied, 0, false},
	} {
		bind := fsm.BindCertificate{Certificate: step.certificate}
		r, events, err := m.Apply(m.Applied()+1, encode(t, fsm.Entry{Command: bind, Actor: fsm.ActorOf(clusterID, fsm.RoleNode, "n1")}))
		if s := m.Publish(); err != nil || r.Code != step.code || len(events) != step.events || s.Unbound("41") != step.unbound {
			t.Errorf("%s: %+v, %d events, unbound: %t, %v", step.what, r, len(events), s.Unbound("41"), err)
		}
	}
	if got := m.State().CertificateRecord("41").Key; got != key {
		t.Errorf("the recorded key is %s, and the certificate's is %s", got, key)
	}
	if s := m.State(); !s.MayReport("n1", fsm.BindCertificate{}) || s.MayReport("old", fsm.BindCertificate{}) {
		t.Error("only a node of the roster may propose a binding")
	}
}

// FuzzBindCertificate: nothing but a certificate that the former CA signed is bound, and no input panics.
func FuzzBindCertificate(f *testing.F) {
	otherCA, _ := newP256(f)
	foreign, _ := issuedBy(f, otherCA, 0x41)
	f.Add(foreign)
	_, public := newP256(f)
	s, err := inheritance(newStage(f).clock, public).State()
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, certificate []byte) {
		if r, _ := s.Preview(fsm.Entry{Command: fsm.BindCertificate{Certificate: certificate}, Actor: alice}); r.Code == fsm.CodeOK {
			t.Errorf("%x was bound", certificate)
		}
	})
}
