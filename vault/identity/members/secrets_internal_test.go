package members

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// newToken is an HSM whose PIN nobody attacks.
func newToken(t testing.TB) *soft.Token {
	t.Helper()
	token, err := soft.Create(filepath.Join(t.TempDir(), "token"), []byte("1234"), soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := token.Close(); err != nil {
			t.Error(err)
		}
	})
	return token
}

// TestSecretsOpenOnTheirNodeOnly: the gossip key, and the founder's authority.
func TestSecretsOpenOnTheirNodeOnly(t *testing.T) {
	here, elsewhere := newToken(t), newToken(t)
	f, _ := founded(t, here, time.Now())
	m := f.Membership
	key, err := OpenGossipKey(here, m.ClusterID, "n1", m.GossipKey)
	if err != nil || len(key) != gossipKeySize || bytes.Equal(key, make([]byte, gossipKeySize)) {
		t.Fatalf("%d bytes, %v", len(key), err)
	}
	a, err := f.Authority.Open(here, m.ClusterID, "n1")
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(a.Key)
	if err != nil {
		t.Fatal(err)
	}
	passing, err := json.Marshal(f.Authority)
	if err != nil {
		t.Fatal(err)
	}
	membership, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	for where, text := range map[string][]byte{"entry": f.Entry, "membership": membership, "authority": passing} {
		for what, secret := range map[string][]byte{"gossip key": key, "authority's key": der[len(der)-80:]} {
			if bytes.Contains(text, secret) || bytes.Contains(text, []byte(base64.StdEncoding.EncodeToString(secret)[:32])) {
				t.Errorf("the %s shows the %s", where, what)
			}
		}
	}
	changed := slices.Clone(m.GossipKey)
	changed[len(changed)-1] ^= 1
	for name, c := range map[string]struct {
		token   hsm.Token
		cluster string
		node    fsm.NodeID
		sealed  []byte
	}{
		"another node's token": {elsewhere, m.ClusterID, "n1", m.GossipKey}, "another node's name": {here, m.ClusterID, "n2", m.GossipKey}, "another cluster": {here, "c2", "n1", m.GossipKey},
		"changed": {here, m.ClusterID, "n1", changed}, "cut": {here, m.ClusterID, "n1", m.GossipKey[:len(m.GossipKey)-1]}, "nothing": {here, m.ClusterID, "n1", nil},
		"the authority's key": {here, m.ClusterID, "n1", f.Authority.Key},
	} {
		if got, err := OpenGossipKey(c.token, c.cluster, c.node, c.sealed); !errors.Is(err, ceremony.ErrOpen) || got != nil {
			t.Errorf("%s: %v", name, err)
		}
		if name == "the authority's key" {
			continue
		}
		if _, err := (PassingAuthority{Certificate: f.Authority.Certificate, Key: c.sealed}).Open(c.token, c.cluster, c.node); !errors.Is(err, ceremony.ErrOpen) {
			t.Errorf("%s as an authority: %v", name, err)
		}
	}
}

// founded is a new cluster on node n1.
func founded(t *testing.T, token hsm.Token, now time.Time) (Founding, *x509.Certificate) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	d := Description{ID: "n1", Datacenter: "eu", ClusterAddr: "10.0.0.1:7000", APIAddr: "vault.example:7001"}
	f, cert, err := Found(d, token, true, Administrator{Name: "root", Key: key.Public(), Life: time.Hour}, now)
	if err != nil {
		t.Fatal(err)
	}
	return f, cert
}

func TestFound(t *testing.T) {
	token, now := newToken(t), time.Now()
	f, admin := founded(t, token, now)
	entry, err := fsm.DecodeEntry(f.Entry)
	if err != nil {
		t.Fatal(err)
	}
	start, ok := entry.Command.(fsm.InitCluster)
	if !ok {
		t.Fatalf("the first entry is %T", entry.Command)
	}
	n := start.Node
	m := Membership{ClusterID: start.ClusterID, Node: "n1", GossipKey: n.GossipKey, Members: []Introduction{{ID: "n1", Addr: "10.0.0.1:7000", Key: n.IdentityKey}}}
	if diff := cmp.Diff(m, f.Membership); diff != "" {
		t.Errorf("the membership is not what the entry says:\n%s", diff)
	}
	if !start.Dev || start.FeatureLevel != fsm.FeatureLevel || n.Datacenter != "eu" || n.ClusterAddr != "10.0.0.1:7000" || n.APIAddr != "vault.example:7001" || len(n.Device.Algorithms) == 0 {
		t.Errorf("%+v", n)
	}
	want := []fsm.Certificate{{Credential: fsm.Credential{Serial: pki.Serial(admin), Key: pki.Fingerprint(admin), NotAfter: fsm.TimeOf(admin.NotAfter)}, Role: fsm.RoleAdministrator, Name: "root", NotBefore: fsm.TimeOf(admin.NotBefore)}}
	if diff := cmp.Diff(want, start.Certificates); diff != "" {
		t.Errorf("the administrator's record:\n%s", diff)
	}
	node, err := x509.ParseCertificate(n.Certificate)
	if err != nil || node.VerifyHostname("10.0.0.1") != nil || node.VerifyHostname("vault.example") != nil || !token.Identity().Public().(*ecdsa.PublicKey).Equal(node.PublicKey) {
		t.Errorf("the node's certificate: %v, %v, %v", err, node.IPAddresses, node.DNSNames)
	}
	r, _, err := fsm.New().Apply(1, f.Entry)
	if err != nil || r.Code != fsm.CodeOK {
		t.Errorf("the state machine says %v, %v", r, err)
	}
}

func TestHosts(t *testing.T) {
	for _, c := range []struct {
		api, cluster string
		want         []string
	}{
		{"a:1", "b:2", []string{"a", "b"}}, {"a:1", "a:2", []string{"a"}}, {"[::1]:1", "10.0.0.1:2", []string{"::1", "10.0.0.1"}}, {"", "b:2", []string{"b"}}, {"nonsense", "", nil},
	} {
		if got := hosts(fsm.Node{APIAddr: c.api, ClusterAddr: c.cluster}); !slices.Equal(got, c.want) {
			t.Errorf("%q and %q: %q", c.api, c.cluster, got)
		}
	}
}

// TestFoundRefusesWhatTheStateMachineWould: a first entry that is refused would be a cluster that never begins.
func TestFoundRefusesWhatTheStateMachineWould(t *testing.T) {
	token := newToken(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Description, *Administrator){
		"an administrator without a name":       func(_ *Description, a *Administrator) { a.Name = "" },
		"an administrator with a path":          func(_ *Description, a *Administrator) { a.Name = "a/b" },
		"a certificate for a decade":            func(_ *Description, a *Administrator) { a.Life = 10 * 365 * 24 * time.Hour },
		"a certificate that has ended":          func(_ *Description, a *Administrator) { a.Life = -time.Minute },
		"a node with a capital":                 func(d *Description, _ *Administrator) { d.ID = "N1" },
		"a node without an address for clients": func(d *Description, _ *Administrator) { d.APIAddr = "" },
		"a long datacenter":                     func(d *Description, _ *Administrator) { d.Datacenter = strings.Repeat("x", 1000) },
	} {
		t.Run(name, func(t *testing.T) {
			d, a := Description{ID: "n1", ClusterAddr: "a:1", APIAddr: "a:2"}, Administrator{Name: "root", Key: key.Public(), Life: time.Hour}
			change(&d, &a)
			if f, cert, err := Found(d, token, true, a, time.Now()); !errors.Is(err, control.ErrInvalid) || f.Entry != nil || cert != nil {
				t.Errorf("%v", err)
			}
		})
	}
}
