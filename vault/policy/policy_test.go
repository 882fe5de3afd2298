package policy_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

const clusterID = "c1"

// now is the time of the log: request ids must be of the same hour.
var now = time.Now().UTC().Truncate(time.Millisecond)

// stage is a state machine and the index it is at.
type stage struct {
	t     testing.TB
	m     *fsm.Machine
	index uint64
}

func newStage(t testing.TB) *stage {
	t.Helper()
	s := &stage{t: t, m: fsm.New()}
	s.apply("", fsm.InitCluster{
		ClusterID: clusterID, FeatureLevel: 1, Dev: true, Authority: []byte{1},
		Node: fsm.Node{ID: "n1", ClusterAddr: "a:1", APIAddr: "a:2", IdentityKey: []byte{3}, ExchangeKey: make([]byte, 65), JoinedAt: fsm.TimeOf(now)},
	})
	return s
}

func (s *stage) apply(id fsm.RequestID, c fsm.Command) {
	s.t.Helper()
	data, err := fsm.EncodeEntry(fsm.Entry{Command: c, Actor: "spiffe://c1/node/n1", RequestID: id}.Stamped(fsm.TimeOf(now)))
	if err != nil {
		s.t.Fatal(err)
	}
	s.index++
	r, _, err := s.m.Apply(s.index, data)
	if err != nil || r.Code != fsm.CodeOK {
		s.t.Fatalf("%T: %v, %v %s", c, err, r.Code, r.Message)
	}
	s.m.Publish()
}

func requestID() fsm.RequestID { return fsm.RequestID(uuid.Must(uuid.NewV7()).String()) }

// caller is somebody whose certificate the cluster issued.
func (s *stage) caller(role fsm.Role, name, serial string) policy.Principal {
	s.t.Helper()
	credential := fsm.Credential{Serial: serial, Key: sha256.Sum256([]byte(name)), NotAfter: fsm.TimeOf(now.Add(time.Hour))}
	s.apply(requestID(), fsm.RecordCertificate{Returning: true, Certificate: fsm.Certificate{
		Credential: credential, Role: role, Name: name, NotBefore: fsm.TimeOf(now.Add(-time.Hour)),
	}})
	return policy.Principal{ID: fsm.ActorOf(clusterID, role, name), Credential: credential}
}

// custodian is one of an open genesis, who shows a key of the roster and no certificate.
func (s *stage) custodian(name string) policy.Principal {
	s.t.Helper()
	public := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		s.t.Fatal(err)
	}
	s.apply(requestID(), fsm.StartGenesis{
		ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), Dealer: "n1", DealerBoot: "b", DealerCommitment: make([]byte, 32), Roster: fsm.Roster{
			Version: 1, ClusterID: clusterID, Threshold: 1, Custodians: []fsm.Custodian{{Name: fsm.CustodianName(name), Recipient: "age1", SigningKey: public}},
			Nodes: s.m.State().Staying(),
		},
	})
	return policy.Principal{ID: fsm.ActorOf(clusterID, fsm.RoleCustodian, name), Credential: fsm.Credential{Key: sha256.Sum256(der)}}
}

func as(c policy.Principal, change func(*policy.Principal)) policy.Principal {
	change(&c)
	return c
}

func labelled(users string) fsm.Key {
	return fsm.Key{Name: "payments/eu", Labels: []fsm.Label{{Name: "purpose", Value: "ada"}, {Name: "users", Value: users}}}
}

// TestWhoMayDoWhat is the whole policy by roles. Rows are rights, columns who asks; y: yes, o: of their own, l: of keys with their label, c: in ceremonies that custodians decide alone.
func TestWhoMayDoWhat(t *testing.T) {
	const table = `
                administrator auditor user custodian
Administrators  y             -       -    -
Overseers       y             y       -    -
KeyUsers        y             -       l    -
KeyReaders      y             y       l    -
Holders         y             o       o    -
Attendants      y             -       -    y
Conveners       y             -       -    c
Everybody       y             y       y    y
Members         -             -       -    -
Nodes           -             -       -    -
Leaders         -             -       -    -
ByItself        -             -       -    -
`
	rights := map[string]fsm.Right{
		"Administrators": fsm.Administrators, "Overseers": fsm.Overseers, "KeyUsers": fsm.KeyUsers, "KeyReaders": fsm.KeyReaders, "Holders": fsm.Holders,
		"Attendants": fsm.Attendants, "Conveners": fsm.Conveners, "Everybody": fsm.Everybody, "Members": fsm.Members, "Nodes": fsm.Nodes, "Leaders": fsm.Leaders, "ByItself": fsm.ByItself,
	}
	s := newStage(t)
	callers := []policy.Principal{
		s.caller(fsm.RoleAdministrator, "root", "a1"), s.caller(fsm.RoleAuditor, "eve", "a2"), s.caller(fsm.RoleUser, "ada", "a3"), s.custodian("cy"),
	}
	own, others := labelled("bob, ada"), labelled("bob,adam,ADA")
	asked := map[fsm.Right]bool{}
	for line := range strings.Lines(strings.TrimSpace(table)) {
		cells := strings.Fields(line)
		if len(cells) != 5 {
			continue
		}
		asked[rights[cells[0]]] = true
		for d := range fsm.Deeds() {
			if d.Who != rights[cells[0]] {
				continue
			}
			for i, p := range callers {
				cell := cells[i+1]
				if d.Action == fsm.ReadKeyUses { // no role has it: overseers read the same records with usage.list
					cell = "-"
				}
				for what, c := range map[string]struct {
					on  fsm.Resource
					may bool
				}{
					"nothing":            {fsm.Resource{}, cell == "y"},
					"their own":          {fsm.Resource{Holder: p.ID, Key: &own, Purpose: fsm.PurposeRoster}, cell != "-"},
					"others'":            {fsm.Resource{Holder: "spiffe://c1/user/adam", Key: &others, Purpose: fsm.PurposeGenesis}, cell == "y"},
					"one without labels": {fsm.Resource{Key: &fsm.Key{Name: "x"}}, cell == "y"},
				} {
					err := policy.Authorize(s.m.State(), p, d.Action, c.on)
					if c.may && err != nil || !c.may && !errors.Is(err, policy.ErrDenied) {
						t.Errorf("%s, %s on %s: %v", p.ID, d.Action, what, err)
					}
				}
			}
		}
	}
	for d := range fsm.Deeds() {
		if !asked[d.Who] {
			t.Errorf("the table does not say who may %s", d.Action)
		}
	}
}

// TestTheClustersOwnKeys: people may look at them, and nodes use them by their identity; nobody passes for a node.
func TestTheClustersOwnKeys(t *testing.T) {
	s := newStage(t)
	root, eve := s.caller(fsm.RoleAdministrator, "root", "a1"), s.caller(fsm.RoleAuditor, "eve", "a2")
	n1 := policy.Principal{ID: fsm.ActorOf(clusterID, fsm.RoleNode, "n1"), Credential: fsm.Credential{Key: sha256.Sum256([]byte{3})}}
	own := fsm.Resource{Name: fsm.AuthorityKeys + "one", Key: &fsm.Key{Name: fsm.AuthorityKeys + "one", Labels: []fsm.Label{{Name: "users", Value: "ada"}}}}
	for _, c := range []struct {
		who    policy.Principal
		action fsm.Action
		on     fsm.Resource
		may    bool
	}{
		{root, fsm.ReadKey, own, true}, {eve, fsm.ReadKey, own, true},
		{root, fsm.OpSign, own, false}, {root, fsm.OpCertify, own, false}, {root, fsm.ActionDestroy, own, false}, {root, fsm.OpExport, own, false},
		{root, fsm.ActionOf(fsm.CreateKey{}), fsm.Resource{Name: fsm.OwnKeys + "mine"}, false}, {root, fsm.OpSign, fsm.Resource{Key: own.Key}, false},
		{s.caller(fsm.RoleUser, "ada", "a3"), fsm.OpSign, own, false},
		{n1, fsm.OpCertify, own, true}, {n1, fsm.OpSign, own, false}, {n1, fsm.ActionOf(fsm.AdmitNode{}), fsm.Resource{}, false}, {n1, fsm.OpSign, fsm.Resource{Key: &fsm.Key{Name: "pay"}}, false},
	} {
		if err := policy.Authorize(s.m.State(), c.who, c.action, c.on); (err == nil) != c.may || !c.may && !errors.Is(err, policy.ErrDenied) {
			t.Errorf("%s, %s on %s: %v", c.who.ID, c.action, c.on.Name, err)
		}
	}
	for name, who := range map[string]policy.Principal{
		"another key": as(n1, func(p *policy.Principal) { p.Key[0]++ }), "no member": as(n1, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleNode, "n2") }),
		"a certificate": as(n1, func(p *policy.Principal) { p.Serial = "01" }), // as whoever calls shows one
	} {
		if err := policy.Authorize(s.m.State(), who, fsm.OpCertify, own); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestNobody: whoever is not recorded as who he says he is may do nothing at all.
func TestNobody(t *testing.T) {
	s := newStage(t)
	admin, ada, gone := s.caller(fsm.RoleAdministrator, "root", "a1"), s.caller(fsm.RoleUser, "ada", "b2"), s.caller(fsm.RoleAdministrator, "former", "c3")
	s.apply(requestID(), fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "former", Reason: "left"})
	if again := s.caller(fsm.RoleAdministrator, "former", "d4"); policy.Identify(s.m.State(), again) != nil {
		t.Error("who came back is refused")
	}
	cy := s.custodian("cy")
	for what, p := range map[string]policy.Principal{
		"revoked":                        gone,
		"not recorded":                   as(admin, func(p *policy.Principal) { p.Serial = "ff" }),
		"no serial":                      as(admin, func(p *policy.Principal) { p.Serial = "" }),
		"another key":                    as(admin, func(p *policy.Principal) { p.Key = ada.Key }),
		"no key":                         as(admin, func(p *policy.Principal) { p.Key = fsm.Fingerprint{} }),
		"another end":                    as(admin, func(p *policy.Principal) { p.NotAfter++ }),
		"upper-case serial":              as(admin, func(p *policy.Principal) { p.Serial = "A1" }),
		"another cluster":                as(admin, func(p *policy.Principal) { p.ID = fsm.ActorOf("c2", fsm.RoleAdministrator, "root") }),
		"another's serial":               as(ada, func(p *policy.Principal) { p.Serial = admin.Serial }),
		"another's serial and key":       as(ada, func(p *policy.Principal) { p.Credential = admin.Credential }),
		"a user who says administrator":  as(ada, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleAdministrator, "ada") }),
		"a user with another name":       as(ada, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleUser, "bob") }),
		"a node":                         as(admin, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleNode, "n1") }),
		"a custodian with another key":   as(cy, func(p *policy.Principal) { p.Key = ada.Key }),
		"a custodian with another name":  as(cy, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleCustodian, "bo") }),
		"a custodian with a certificate": as(cy, func(p *policy.Principal) { p.Serial = admin.Serial }),
		"nobody":                         {},
	} {
		for d := range fsm.Deeds() {
			for _, state := range []*fsm.State{s.m.State(), fsm.New().State()} {
				key := labelled("ada,root,former")
				if err := policy.Authorize(state, p, d.Action, fsm.Resource{Key: &key, Holder: p.ID}); !errors.Is(err, policy.ErrUnauthenticated) {
					t.Errorf("%s: %s: %v", what, d.Action, err)
				}
			}
		}
	}
}

// TestForeignClients have a user's rights to the keys that name them or their group, as long as the rule stands by which they came.
func TestForeignClients(t *testing.T) {
	s := newStage(t)
	trust := fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "prod", Certificates: [][]byte{{1}}, Match: "cn:{name}", Identity: "{name}", MaxLife: time.Hour}}
	s.apply(requestID(), trust)
	api := policy.Principal{
		ID: fsm.ActorOf(clusterID, fsm.RoleForeign, "prod/api"), Credential: fsm.Credential{Serial: "7f", Key: fsm.Fingerprint{1}}, Groups: policy.NamesOf([]string{"eu", "pay"}), Vouched: s.index,
	}
	for users, may := range map[string]bool{
		"prod/api": true, "ada, @prod/pay": true, "@prod/eu": true, "api": false, "prod/ap": false, "test/api": false, "@prod/api": false, "@test/pay": false, "prod/pay": false, "pay": false, "": false,
	} {
		key := labelled(users)
		for d := range fsm.Deeds() {
			want := d.Who == fsm.Everybody || d.Action == "token.revoke" || d.Action == "factor.reset" || d.Action == "passkey.revoke" ||
				may && (d.Who == fsm.KeyUsers || d.Who == fsm.KeyReaders)
			if err := policy.Authorize(s.m.State(), api, d.Action, fsm.Resource{Key: &key, Holder: api.ID, Purpose: fsm.PurposeRoster}); (err == nil) != want || !want && !errors.Is(err, policy.ErrDenied) {
				t.Errorf("%s with users=%s: %v", d.Action, users, err)
			}
		}
	}
	for what, p := range map[string]policy.Principal{
		"no rule": as(api, func(p *policy.Principal) { p.Vouched = 0 }), "another authority": as(api, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleForeign, "test/api") }),
		"another cluster": as(api, func(p *policy.Principal) { p.ID = fsm.ActorOf("c2", fsm.RoleForeign, "prod/api") }), "an administrator": as(api, func(p *policy.Principal) { p.ID = fsm.ActorOf(clusterID, fsm.RoleAdministrator, "api") }),
	} {
		if err := policy.Identify(s.m.State(), p); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, denial := range []fsm.DenyForeign{{Authority: "prod", Serial: "7f"}, {Authority: "prod", Identity: "api"}} {
		s.apply(requestID(), denial)
		if err := policy.Identify(s.m.State(), api); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("denied by %+v: %v", denial, err)
		}
		denial.Undo = true
		s.apply(requestID(), denial)
		if err := policy.Identify(s.m.State(), api); err != nil {
			t.Errorf("accepted again: %v", err)
		}
	}
	s.apply(requestID(), trust)
	if err := policy.Identify(s.m.State(), api); !errors.Is(err, policy.ErrReconnect) {
		t.Errorf("by another rule: %v", err)
	}
	s.apply(requestID(), fsm.DistrustAuthority{Name: "prod"})
	if err := policy.Identify(s.m.State(), api); !errors.Is(err, policy.ErrUnauthenticated) {
		t.Errorf("not trusted: %v", err)
	}
}

// TestAStrangerLearnsNothing: absent and forbidden are one text for a user, and the texts name no key.
func TestAStrangerLearnsNothing(t *testing.T) {
	s := newStage(t)
	eve, key := s.caller(fsm.RoleUser, "eve", "e5"), labelled("ada")
	absent, forbidden := policy.Authorize(s.m.State(), eve, fsm.OpSign, fsm.Resource{}), policy.Authorize(s.m.State(), eve, fsm.OpSign, fsm.Resource{Key: &key})
	if absent == nil || forbidden == nil || absent.Error() != forbidden.Error() {
		t.Errorf("absent: %v; forbidden: %v", absent, forbidden)
	}
}

// TestRevokingOneOfTwo: a serial is taken away alone, a name with all that it has.
func TestRevokingOneOfTwo(t *testing.T) {
	s := newStage(t)
	laptop, phone := s.caller(fsm.RoleUser, "ada", "a1"), s.caller(fsm.RoleUser, "ada", "b2")
	s.apply(requestID(), fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "ada", Serial: "a1", Reason: "lost"})
	if err := policy.Identify(s.m.State(), laptop); !errors.Is(err, policy.ErrUnauthenticated) {
		t.Errorf("the lost one: %v", err)
	}
	if err := policy.Identify(s.m.State(), phone); err != nil {
		t.Errorf("the other one: %v", err)
	}
}

// TestGroundsTellOfARevocation: what is remembered of a caller is worth nothing after it, and as much as before after anybody else's.
func TestGroundsTellOfARevocation(t *testing.T) {
	s := newStage(t)
	ada, bob := s.caller(fsm.RoleUser, "ada", "a1"), s.caller(fsm.RoleUser, "bob", "b2")
	s.apply(requestID(), fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "prod", Certificates: [][]byte{{1}}, Match: "cn:{name}", Identity: "{name}", MaxLife: time.Hour}})
	api := policy.Principal{ID: fsm.ActorOf(clusterID, fsm.RoleForeign, "prod/api"), Credential: fsm.Credential{Serial: "7f", Key: fsm.Fingerprint{1}}, Vouched: s.index}
	for _, taken := range []struct {
		from policy.Principal
		by   fsm.Command
	}{{ada, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "ada", Reason: "left"}}, {api, fsm.DenyForeign{Authority: "prod", Identity: "api"}}} {
		before := s.m.State()
		s.apply(requestID(), taken.by)
		for _, p := range []policy.Principal{ada, bob, api} {
			if same := policy.GroundsOf(before, p) == policy.GroundsOf(s.m.State(), p); same == (p == taken.from) {
				t.Errorf("%T: the grounds of %s are the same: %t", taken.by, p.ID, same)
			}
		}
	}
}

// TestPrincipalsTravel between nodes.
func TestPrincipalsTravel(t *testing.T) {
	p := policy.Principal{
		ID: "spiffe://c1/user/ada", Credential: fsm.Credential{Serial: "a1", Key: fsm.Fingerprint{1, 2}},
		Groups: "dev\nops", Factors: policy.FactorCertificate, Vouched: 7,
	}
	b, err := json.Marshal(p)
	var got policy.Principal
	if err := errors.Join(err, json.Unmarshal(b, &got)); err != nil || got != p {
		t.Errorf("%s became %+v, %v", b, got, err)
	}
}
