package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

const month = 30 * 24 * time.Hour

func (s *stage) awsOrder(role fsm.Role, terms warrant.Terms, sealed string) (fsm.Entry, string) {
	e, token := s.tokenOrder(role, terms.TTL, terms)
	c := e.Command.(fsm.CreateToken)
	c.Sealed = []byte(sealed)
	e.Command = c
	return e, token.Serial
}

func TestAWSCredentialsAreChecked(t *testing.T) {
	terms := warrant.Terms{TTL: time.Hour, AWS: true}
	old := cluster(t, true)
	e, _ := old.awsOrder(fsm.RoleUser, terms, "sealed")
	old.refuses("at feature level 1", e, fsm.CodeUnsupported)

	s := clusterAtLevel2(t)
	for what, test := range map[string]struct {
		role   fsm.Role
		terms  warrant.Terms
		sealed string
	}{
		"without a secret":       {fsm.RoleUser, terms, ""},
		"with a long secret":     {fsm.RoleUser, terms, strings.Repeat("x", 257)},
		"for an administrator":   {fsm.RoleAdministrator, terms, "sealed"},
		"bound to a key":         {fsm.RoleUser, warrant.Terms{TTL: time.Hour, AWS: true, ClientKey: [32]byte{1}}, "sealed"},
		"a token with a secret ": {fsm.RoleUser, warrant.Terms{TTL: time.Hour}, "sealed"},
	} {
		e, _ := s.awsOrder(test.role, test.terms, test.sealed)
		s.refuses(what, e, fsm.CodeInvalid)
	}
	e, _ = s.awsOrder(fsm.RoleUser, terms, "")
	c := e.Command.(fsm.CreateToken)
	c.Terms.AWS = false
	e.Command = c
	s.refuses("a node makes an ordinary token of it", e, fsm.CodeDenied)
}

func TestAWSCredentialsOutliveAStolenNodeAndWarnOfTheirEnd(t *testing.T) {
	s := clusterAtLevel2(t)
	s.admit(node("n2"))
	e, id := s.awsOrder(fsm.RoleUser, warrant.Terms{TTL: 2 * month, AWS: true}, "sealed")
	if r, events := s.applyEntry(e); r.Code != fsm.CodeOK || !strings.Contains(events[0].Detail, "aws=true") {
		t.Fatalf("%+v, %+v", r, events)
	}
	token, _ := s.token(fsm.RoleUser)
	s.must(fsm.RemoveNode{Node: "n2", Stolen: true, Reason: "gone"})
	if s.recorded(id).RevokedAt != 0 || s.recorded(token).RevokedAt == 0 {
		t.Errorf("the credential is %+v, and the token %+v", s.recorded(id), s.recorded(token))
	}
	ending := func(after time.Duration) int {
		n := 0
		for c := range s.m.State().Credentials() {
			if c.IsExpiringAWSCredential(s.clock.Add(after), month) {
				n++
			}
		}
		return n
	}
	for after, want := range map[time.Duration]int{month - time.Hour: 0, month + time.Hour: 1, 2*month + time.Hour: 1, 4 * month: 0} {
		if got := ending(after); got != want {
			t.Errorf("after %s, %d are ending", after, got)
		}
	}
	s.must(fsm.RevokeToken{ID: id})
	if ending(month+time.Hour) != 0 {
		t.Error("a revoked credential is ending")
	}
}

func tangKey(name, algorithm string, networks ...string) fsm.CreateKey {
	return fsm.CreateKey{
		ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: algorithm, Material: ownMaterial(name),
		Tang: &fsm.Tang{Networks: networks},
	}
}

func TestTangKeysServeNothingElse(t *testing.T) {
	const network = "10.0.0.0/8"
	exchange, signer := tangKey("tang/db1", "ecdh-p256", network), tangKey("tang/db1/advertisement", "ecdsa-p256", network)
	cluster(t, true).turnsDown(exchange, fsm.CodeUnsupported, "feature level 2")
	s := clusterAtLevel2(t)
	device := node("n1").Device
	device.Algorithms = []string{"ecdh-p256", "ecdsa-p256"}
	s.must(fsm.DescribeDevice{Node: "n1", Device: device})

	exportable, issuer := exchange, signer
	exportable.Material.Exportable, issuer.Issues = true, fsm.IssuesJWT
	for _, wrong := range []fsm.CreateKey{
		tangKey("db1", "ecdh-p256", network), tangKey("tang/a/b", "ecdh-p256", network), tangKey("tang/db1", "ecdsa-p256", network), issuer,
	} {
		s.turnsDown(wrong, fsm.CodeInvalid, "conclave tang create")
	}
	s.turnsDown(exportable, fsm.CodeInvalid, "exportable")
	s.turnsDown(fsm.ImportKey{Key: exchange, ImportKey: "n1/" + uuid("import key")}, fsm.CodeInvalid, "imported")
	s.turnsDown(tangKey("tang/db1", "ecdh-p256", make([]string, 17)...), fsm.CodeInvalid, "1 to 16")
	s.turnsDown(tangKey("tang/db1", "ecdh-p256", "a\nb"), fsm.CodeInvalid, "a network")

	if _, events := s.apply(exchange); len(events) == 0 || !strings.Contains(events[0].Detail, "tang="+network) {
		t.Fatalf("the log says %v", events)
	}
	s.must(signer)
	ordinary := tangKey("tang/plain", "ecdh-p256")
	ordinary.Tang = nil
	s.must(ordinary)
	only := map[fsm.KeyName]fsm.Action{exchange.Name: fsm.OpTangRecover, signer.Name: fsm.OpTangAdvertise}
	for d := range fsm.Deeds() {
		for _, name := range []fsm.KeyName{exchange.Name, signer.Name, ordinary.Name} {
			if name == ordinary.Name && !d.Action.ServesTang() || !d.Uses() {
				continue
			}
			k := s.m.State().KeyRecord(name)
			if p := s.m.State().Permit(d.Action, k, k.PrimaryVersion(), ""); p.Allowed != (d.Action == only[name]) {
				t.Errorf("%s with %s: %+v", d.Action, name, p)
			}
		}
	}
}

func withTangMachine(t *testing.T, networks ...string) *stage {
	s := clusterAtLevel2(t)
	device := node("n1").Device
	device.Algorithms = []string{"ecdh-p256", "ecdsa-p256"}
	s.must(fsm.DescribeDevice{Node: "n1", Device: device})
	s.must(tangKey("tang/db1", "ecdh-p256", networks...))
	s.must(tangKey("tang/db1/advertisement", "ecdsa-p256", networks...))
	return s
}

func TestTangNetworksChangeAndARestoreKeepsThemRemoved(t *testing.T) {
	const a, b, c = "10.1.0.0/16", "10.2.0.0/16", "10.3.0.0/16"
	s := withTangMachine(t, a, b)
	set := func(networks ...string) fsm.SetTangNetworks {
		return fsm.SetTangNetworks{Name: "tang/db1", Networks: networks}
	}
	s.turnsDown(set(a), fsm.CodeUnsupported, "feature level 3")
	s.raiseTo(3)
	s.turnsDown(set(), fsm.CodeInvalid, "1 to 16")
	s.turnsDown(fsm.SetTangNetworks{Name: "tang/db1/advertisement", Networks: []string{a}}, fsm.CodeInvalid, "not a machine's")
	backup := snapshot(t, s.m.State())
	for _, test := range []struct {
		networks []string
		restored string
		held     bool
	}{{[]string{a}, a, false}, {[]string{a, b, c}, a + b, false}, {[]string{c}, a + b, true}} {
		if r := s.must(set(test.networks...)); r.Barrier == 0 || !slices.Equal(s.key("tang/db1/advertisement").Tang.Networks, test.networks) {
			t.Errorf("%v: %+v", test.networks, r)
		}
		m := restored(t, backup)
		taken, _ := m.TakeAgain(s.index+1, fsm.Entry{Command: set(test.networks...), Actor: "ada", Time: s.clock}, s.clock)
		if got := strings.Join(m.Publish().KeyRecord("tang/db1").Tang.Networks, ""); got != test.restored || (taken.Held != "") != test.held {
			t.Errorf("%v: %s after a restore, %+v", test.networks, got, taken)
		}
	}
}
