package fsm_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

// afterTheft reports a key, and checks at once, after its destruction, and after a restart.
func (s *stage) afterTheft(name fsm.KeyName, check func(when string, state *fsm.State)) {
	s.t.Helper()
	s.must(theftOf(name, 0))
	check("reported", s.m.State())
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionDestroy})
	s.clock = s.clock.Add(7 * 24 * time.Hour)
	s.must(fsm.ExecuteDue{Due: s.dueOf(string(name), fsm.DueDestroy)})
	for _, n := range s.m.State().Nodes() {
		s.must(fsm.RecordErasure{Node: n.ID, Boot: "boot", Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: s.key(name).ID, Version: 1}}})
	}
	if k := s.key(name); !k.Destroyed() {
		s.t.Fatalf("it is %s", k.Versions[0].State)
	}
	check("destroyed", s.m.State())
	var snapshot bytes.Buffer
	if err := errors.Join(s.m.State().WriteSnapshot(&snapshot), s.m.Restore(&snapshot)); err != nil {
		s.t.Fatal(err)
	}
	check("restarted", s.m.State())
}

func partnerWith(name, public string) fsm.ImportPublicKey {
	c := partnersKey(name, 0)
	c.Key.Material.PublicKey = []byte(public)
	return c
}

// TestStolenMaterialProtectsNothingUnderAnyName, and old data is still opened.
func TestStolenMaterialProtectsNothingUnderAnyName(t *testing.T) {
	for algorithm, m := range map[string]fsm.Material{"ed25519": keyPair("stolen"), "aes-256-gcm": secretKey("stolen")} {
		s := cluster(t, true)
		m.Exportable = true
		s.must(importing("twin", algorithm, m).Key)
		s.must(importing("other", algorithm, keyPair("other")))
		s.must(importing("reported", algorithm, m))
		s.afterTheft("reported", func(when string, state *fsm.State) {
			twin, other := s.key("twin"), s.key("other")
			for op, allowed := range map[fsm.Action]bool{
				fsm.OpSign: false, fsm.OpEncrypt: false, fsm.OpMAC: false, fsm.OpExport: false,
				fsm.OpVerify: true, fsm.OpDecrypt: true, fsm.OpVerifyMAC: true, fsm.OpRewrap: true,
			} {
				if p := state.Permit(op, &twin, twin.Versions[0], ""); p.Allowed != allowed || p.Exception || !strings.Contains(p.Warning+p.Message, "under another name") {
					t.Errorf("%s, %s, %s: %+v", algorithm, when, op, p)
				}
			}
			if p := state.Permit(fsm.OpSign, &other, other.Versions[0], ""); !p.Allowed || p.Warning != "" {
				t.Errorf("%s, %s, another key: %+v", algorithm, when, p)
			}
			n := len(state.Compromises().Twins())
			if named := s.key("reported").SamePrivateKey(state); n != 1 || !slices.Equal(named, []fsm.KeyName{"twin"}) {
				t.Errorf("%s, %s: %d twins, named %q", algorithm, when, n, named)
			}
		})
		s.must(theftOf("twin", 0))
		if n := len(s.m.State().Compromises().Twins()); n != 0 {
			t.Errorf("%s: %d twins after all were reported", algorithm, n)
		}
	}
}

// TestThePublicHalfOfAStolenKeyVerifiesNothing, as if it had been reported itself.
func TestThePublicHalfOfAStolenKeyVerifiesNothing(t *testing.T) {
	s := cluster(t, true)
	s.must(partnerWith("half", "stolen"))
	s.must(importing("reported", "ed25519", keyPair("stolen")))
	s.must(theftOf("reported", 0))
	half := s.key("half")
	if p := s.m.State().Permit(fsm.OpVerify, &half, half.Versions[0], ""); p.Allowed {
		t.Errorf("%+v", p)
	}
}

// TestTheReportOfAPublicHalfStopsNoKey: anybody can make one.
func TestTheReportOfAPublicHalfStopsNoKey(t *testing.T) {
	s := cluster(t, true)
	s.must(importing("honest", "ed25519", keyPair("honest")).Key)
	s.must(partnerWith("slander", "honest"))
	s.afterTheft("slander", func(when string, state *fsm.State) {
		honest, key := s.key("honest"), sha256.Sum256([]byte("honest"))
		p := state.Permit(fsm.OpSign, &honest, honest.Versions[0], "")
		if !p.Allowed || p.Warning != "" || state.Compromises().Stolen(key) || !state.Compromises().Reported(key) ||
			len(state.Compromises().Twins()) != 0 {
			t.Errorf("%s: %+v, stolen %t, %d twins", when, p, state.Compromises().Stolen(key), len(state.Compromises().Twins()))
		}
	})
}

// TestAStolenKeyGetsNoCredential: no certificate, and no token that is bound to it.
func TestAStolenKeyGetsNoCredential(t *testing.T) {
	s := cluster(t, true)
	s.must(importing("reported", "ed25519", keyPair("stolen")))
	s.must(theftOf("reported", 0))
	for public, want := range map[string]fsm.Code{"stolen": fsm.CodeState, "other": fsm.CodeOK} {
		c := certificate(fsm.RoleUser, "bob", "b1", s.clock)
		c.Key = sha256.Sum256([]byte(public))
		if r, _ := s.apply(fsm.RecordCertificate{Certificate: c}); r.Code != want {
			t.Errorf("a certificate for the %s key: %s %s", public, r.Code, r.Message)
		}
		order, _ := s.tokenOrder(fsm.RoleUser, time.Hour, warrant.Terms{TTL: time.Hour, ClientKey: c.Key})
		if r, _ := s.applyEntry(order); r.Code != want {
			t.Errorf("a token for the %s key: %s %s", public, r.Code, r.Message)
		}
	}
}

// BenchmarkCountStolenTwins is what the alert costs once a minute, by the key, after any theft.
func BenchmarkCountStolenTwins(b *testing.B) {
	const keys = 10_000
	s := cluster(b, true)
	for n := range keys {
		name := "k" + strconv.Itoa(n)
		s.must(importing(name, "ed25519", keyPair(name+strings.Repeat(" ", 86))).Key)
	}
	s.must(theftOf("k0", 0))
	for b.Loop() {
		s.m.State().Compromises().Twins()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*keys), "ns/key")
}

// TestASecretIsKnownInBothItsForms: one that may leave is wrapped under another key than one that may not.
func TestASecretIsKnownInBothItsForms(t *testing.T) {
	made, brought := secretKey("may leave"), secretKey("may not leave")
	made.Exportable, brought.Alias = true, digest("may leave")
	for reported, twin := range map[fsm.KeyName]fsm.KeyName{"made": "brought", "brought": "made"} {
		s := cluster(t, true)
		s.must(importing("made", "aes-256-gcm", made).Key)
		s.must(importing("brought", "aes-256-gcm", brought))
		s.turnsDown(importing("pair", "ed25519", changed(keyPair("pair"), func(m *fsm.Material) { m.Alias = brought.Alias })), fsm.CodeInvalid, "alias")
		s.afterTheft(reported, func(when string, state *fsm.State) {
			if named := s.key(reported).SamePrivateKey(state); !s.key(twin).Versions[0].StolenTwin(state) || !slices.Equal(named, []fsm.KeyName{twin}) {
				t.Errorf("%s, %s: %s is not stopped, or not among %q", reported, when, twin, named)
			}
			s.turnsDown(importing("again", "aes-256-gcm", brought), fsm.CodeState, "compromised")
			s.turnsDown(importing("again", "aes-256-gcm", made), fsm.CodeState, "compromised")
		})
	}
}

// TestANewMasterPutsNoTwinBackIntoUse, at any step, and hides none from a later report.
func TestANewMasterPutsNoTwinBackIntoUse(t *testing.T) {
	brought := secretKey("may not leave")
	brought.Alias = digest("may leave")
	for name, test := range map[string]struct {
		twin  fsm.Command
		order []string // "theft", or the key that is rewrapped
	}{
		"the same form":          {importing("twin", "aes-256-gcm", brought), []string{"theft", "reported", "twin"}},
		"the twin first":         {importing("twin", "aes-256-gcm", brought), []string{"theft", "twin", "reported"}},
		"the other form":         {importing("twin", "aes-256-gcm", secretKey("may leave")), []string{"theft", "reported", "twin"}},
		"reported afterwards":    {importing("twin", "aes-256-gcm", secretKey("may leave")), []string{"twin", "reported", "theft"}},
		"one that was made here": {importing("twin", "aes-256-gcm", secretKey("may leave")).Key, []string{"theft", "reported", "twin"}},
	} {
		s := openCluster(t)
		s.must(test.twin)
		s.must(importing("reported", "aes-256-gcm", brought))
		s.redeal(s.change(true, 2, "ada", "bo"))
		s.must(s.opens("n1", 2, true))
		s.must(s.opens("n3", 2, true))
		for n, step := range test.order {
			if step == "theft" {
				s.must(theftOf("reported", 0))
			} else {
				s.must(rewrap("n1", 2, step))
			}
			if got, want := s.key("twin").Versions[0].StolenTwin(s.m.State()), n >= slices.Index(test.order, "theft"); got != want {
				t.Errorf("%s: after %q the twin is stopped: %t", name, test.order[:n+1], got)
			}
		}
	}
}

// TestAStolenKeyOpensNoSession as a provider's.
func TestAStolenKeyOpensNoSession(t *testing.T) {
	s := cluster(t, true)
	s.must(provider("sso"))
	s.must(importing("reported", "ed25519", keyPair("stolen")))
	s.must(theftOf("reported", 0))
	open := s.opening("1", "kim@example.com", "a")
	open.Session.Signer = sha256.Sum256([]byte("stolen"))
	s.turnsDown(open, fsm.CodeDenied, "compromised")
}

// TestATheftIsWaitedForAsFarAsItReaches: copies and logins may be served under the longest lease, and no fence of the key keeps a node from them.
func TestATheftIsWaitedForAsFarAsItReaches(t *testing.T) {
	for name, test := range map[string]struct {
		made fsm.Command
		wide bool
	}{
		"a pair":                   {importing("k", "ed25519", keyPair("k")).Key, true},
		"an imported secret":       {importing("k", "aes-256-gcm", secretKey("k")), true},
		"a secret that never left": {importing("k", "aes-256-gcm", secretKey("k")).Key, false},
		"a partner's key":          {partnerWith("k", "k"), false},
	} {
		s := cluster(t, true)
		s.must(test.made)
		for _, order := range []fsm.ChangeKey{{Name: "k", Action: fsm.ActionSuspend, Reason: "in doubt"}, theftOf("k", 0)} {
			at, wide := s.must(order).Index, test.wide && order.Action != fsm.ActionSuspend
			if b := s.m.State().Barriers(); (b.Lease(at) == fsm.LeaseAvailable) != wide || (b.Key(at) == "") != wide {
				t.Errorf("%s, %s: lease %s, fence %q", name, order.Action, b.Lease(at), b.Key(at))
			}
		}
		// Else the key would show that all is in force when only the later change is.
		if at := s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy}).Index; (s.m.State().Barriers().Lease(at) == fsm.LeaseAvailable) != test.wide {
			t.Errorf("%s: the next change waits for the lease %s", name, s.m.State().Barriers().Lease(at))
		}
	}
}

// TestATheftWaitsForAGraceThatMayRestOnIt. Nobody here knows the chain of a company's client.
func TestATheftWaitsForAGraceThatMayRestOnIt(t *testing.T) {
	for _, test := range []struct {
		clients string // that may decrypt without a quorum
		stolen  string // whose key; empty: an AES key
		waits   bool
	}{
		{"api", "c1", true}, {"api", "b1", false}, {"api,corp/api", "b1", true}, {"api,corp/api", "", false},
	} {
		d := newDialect(t)
		d.say("cluster")
		for line := range strings.SplitSeq("unsealed n1 alone; unsealed n3 alone; issue user api c1; issue user bob b1; trust corp; class-create k8s grace=24h for="+test.clients+"; take n1; take n3", ";") {
			d.order(line)
		}
		for _, name := range []string{"k", "twin"} {
			if test.stolen == "" {
				d.must(importing(name, "aes-256-gcm", secretKey("k")))
			} else {
				d.must(importing(name, "ed25519", keyPair(string(d.holder(test.stolen).signed(nil).Key))))
			}
		}
		for _, name := range []string{"k", "twin"} {
			at := d.order("compromise " + name + " reason=r")
			if done := d.m.State().Barriers().Done(at); done == test.waits {
				t.Errorf("%+v, %s: done: %t", test, name, done)
			}
		}
		if d.order("age n3 passed=30h"); d.key("k").Barrier.State == fsm.BarrierPending {
			t.Errorf("%+v: pending after the end", test)
		}
	}
}

// CRL numbers depend on these figures, so every node must have them, however it came by its state.
func TestTheLatestReportsOutlastTheKey(t *testing.T) {
	s := cluster(t, true)
	for _, name := range []string{"early", "first", "second"} {
		s.must(importing(name, "ed25519", keyPair(name)))
	}
	s.must(importing("secret", "aes-256-gcm", secretKey("secret")))
	s.must(partnerWith("partner", "partner"))
	s.must(theftOf("early", 0))
	s.clock = fsm.TimeOf(s.clock.Time().Truncate(time.Second)).Add(time.Minute)
	want := fsm.LatestReports{Second: s.clock, Versions: 2}
	for _, name := range []fsm.KeyName{"first", "secret", "partner"} {
		s.must(theftOf(name, 0))
	}
	s.afterTheft("second", func(when string, state *fsm.State) {
		if got := state.Compromises().Latest(); got != want {
			t.Errorf("%s: %+v, want %+v", when, got, want)
		}
	})
}
