package fsm_test

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

// tokenOrder is alice's signed order for a token of erin.
func (s *stage) tokenOrder(role fsm.Role, life time.Duration, terms warrant.Terms) (fsm.Entry, fsm.Certificate) {
	e := s.warranted(fsm.Entry{RequestID: s.requestID()}, "a1", certificate(role, "erin", "unused", s.clock))
	g := warrant.Warrant{Issuer: string(e.Actor), Request: string(e.RequestID), Role: string(role), Name: "erin", Key: fingerprint("secret"), Life: life, Token: &terms}
	signature, _ := g.Sign(privateKey("key of a1"))
	serial := g.Serial()
	token := fsm.Certificate{
		Credential: fsm.Credential{Serial: hex.EncodeToString(serial[:]), Key: g.Key, NotAfter: e.RequestID.Second().Add(life)}, Role: role, Name: "erin", NotBefore: s.clock,
	}
	e.Command = fsm.CreateToken{Record: fsm.RecordCertificate{Certificate: token, Signature: signature}, Terms: terms}
	return e, token
}

// token makes one that lasts for an hour, and three at most. The function applies a command as its holder.
func (s *stage) token(role fsm.Role) (string, func(fsm.Command) (fsm.Code, int)) {
	e, token := s.tokenOrder(role, 3*time.Hour, warrant.Terms{TTL: time.Hour, Networks: []string{"10.0.0.0/8"}})
	if r, _ := s.applyEntry(e); r.Code != fsm.CodeOK {
		s.t.Fatalf("%+v", r)
	}
	return token.Serial, func(c fsm.Command) (fsm.Code, int) {
		r, events := s.applyEntry(fsm.Entry{Command: c, Actor: fsm.ActorOf("demo", role, "erin"), Credential: token.Credential, RequestID: s.requestID()})
		return r.Code, len(events)
	}
}

// TestATokenIsWhatItsIssuerSigned: no node widens it on the way, or makes a certificate of it.
func TestATokenIsWhatItsIssuerSigned(t *testing.T) {
	s := cluster(t, true)
	good, _ := s.tokenOrder(fsm.RoleUser, 3*time.Hour, warrant.Terms{TTL: time.Hour, Networks: []string{"10.0.0.0/8"}, Keys: []string{"k"}, ClientKey: [32]byte{1}})
	for what, change := range map[string]func(c fsm.CreateToken) fsm.Command{
		"a longer ttl":    func(c fsm.CreateToken) fsm.Command { c.Terms.TTL++; return c },
		"from anywhere":   func(c fsm.CreateToken) fsm.Command { c.Terms.Networks = nil; return c },
		"for all keys":    func(c fsm.CreateToken) fsm.Command { c.Terms.Keys = nil; return c },
		"for any client":  func(c fsm.CreateToken) fsm.Command { c.Terms.ClientKey[0] = 0; return c },
		"another secret":  func(c fsm.CreateToken) fsm.Command { c.Record.Certificate.Key[0]++; return c },
		"no token at all": func(c fsm.CreateToken) fsm.Command { return c.Record },
	} {
		e := good
		e.Command = change(good.Command.(fsm.CreateToken))
		s.refuses(what, e, fsm.CodeDenied)
	}
	if r, _ := s.applyEntry(good); r.Code != fsm.CodeOK {
		t.Errorf("as it was signed: %+v", r)
	}
	for what, test := range map[string]struct {
		role  fsm.Role
		terms warrant.Terms
	}{
		"a second":                {fsm.RoleUser, warrant.Terms{TTL: time.Second}},
		"an administrator's week": {fsm.RoleAdministrator, warrant.Terms{TTL: time.Hour}},
		"an auditor's keys":       {fsm.RoleAuditor, warrant.Terms{TTL: time.Hour, Keys: []string{"k"}}},
		"an empty name of a key":  {fsm.RoleUser, warrant.Terms{TTL: time.Hour, Keys: []string{""}}},
		"too many networks":       {fsm.RoleUser, warrant.Terms{TTL: time.Hour, Networks: make([]string, 17)}},
	} {
		e, _ := s.tokenOrder(test.role, 7*24*time.Hour, test.terms)
		s.refuses(what, e, fsm.CodeInvalid)
	}
}

func TestATokenIsRenewedUntilItsEnd(t *testing.T) {
	s := cluster(t, true)
	id, holder := s.token(fsm.RoleUser)
	admin := func(c fsm.Command) (fsm.Code, int) {
		r, events := s.applyEntry(fsm.Entry{Command: c, Actor: alice, Credential: s.recorded("a1").Credential, RequestID: s.requestID()})
		return r.Code, len(events)
	}
	begun := s.clock
	for _, step := range []struct {
		minute time.Duration
		by     func(fsm.Command) (fsm.Code, int)
		code   fsm.Code
		events int
		ends   time.Duration
	}{
		{5, holder, fsm.CodeOK, 0, 60}, {30, holder, fsm.CodeOK, 1, 90}, {91, holder, fsm.CodeDenied, 0, 90}, {100, admin, fsm.CodeOK, 1, 160},
		{150, holder, fsm.CodeOK, 1, 180}, {170, holder, fsm.CodeOK, 0, 180}, {181, admin, fsm.CodeDenied, 0, 180},
	} {
		s.clock = begun.Add(step.minute * time.Minute)
		code, events := step.by(fsm.RenewToken{ID: id})
		if ends := s.m.State().CertificateRecord(id).End().Sub(begun).Round(time.Minute); code != step.code || events != step.events || ends != step.ends*time.Minute {
			t.Errorf("minute %d: %s, %d events, it ends after %s", step.minute, code, events, ends)
		}
	}
}

// TestATokenLocksNobodyOut: not its holder, and not the last administrator with a certificate.
func TestATokenLocksNobodyOut(t *testing.T) {
	s := cluster(t, true)
	_, user := s.token(fsm.RoleUser)
	_, admin := s.token(fsm.RoleAdministrator)
	if code, _ := user(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "erin"}); code != fsm.CodeDenied {
		t.Errorf("all credentials of its holder: %s", code)
	}
	if code, _ := admin(fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "alice"}); code != fsm.CodeDenied {
		t.Errorf("the last certificate: %s", code)
	}
	s.expect(fsm.CodeNotFound, fsm.RevokeToken{ID: "a1"})
}

// TestATokenLetsNobodyBackIn: its thief would stay when it is revoked.
func TestATokenLetsNobodyBackIn(t *testing.T) {
	s := cluster(t, true)
	expired, _ := s.token(fsm.RoleUser)
	s.must(fsm.TrustAuthority{Authority: company})
	s.must(fsm.DenyForeign{Authority: "corp", Identity: "eve"})
	s.clock = s.clock.Add(2 * time.Hour)
	_, admin := s.token(fsm.RoleAdministrator)
	for _, c := range []fsm.Command{fsm.RenewToken{ID: expired}, fsm.DenyForeign{Authority: "corp", Identity: "eve", Undo: true}} {
		if code, _ := admin(c); code != fsm.CodeDenied {
			t.Errorf("%T: %s", c, code)
		}
	}
}

func TestARestoreRevokesTokensAgain(t *testing.T) {
	for _, theft := range []bool{false, true} {
		l := afterBackup(t)
		id, _ := l.token(fsm.RoleUser)
		l.restored.m, l.restored.index = fsm.Continue(l.m.State()), l.index
		var c fsm.Command = fsm.RevokeToken{ID: id}
		if theft {
			c = fsm.RemoveNode{Node: "n2", Stolen: true, Reason: "broken into"}
		}
		if l.order(c); l.restored.m.State().CertificateRecord(id).RevokedAt == 0 {
			t.Errorf("%T is forgotten", c)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	secret, _ := warrant.NewSecret()
	f.Add(warrant.FormatToken(secret[:32], secret, false))
	f.Fuzz(func(t *testing.T, text string) {
		if id, _, err := warrant.ParseToken(text); err == nil && (len(text) != 101 || text[4:36] != id) {
			t.Errorf("%q has the id %q", text, id)
		}
	})
}

// TestABoundTokenEndsWithADismissal: also where custodians dismiss its administrator.
func TestABoundTokenEndsWithADismissal(t *testing.T) {
	d := newDialect(t)
	d.say("cluster")
	e, token := d.tokenOrder(fsm.RoleUser, 3*time.Hour, warrant.Terms{TTL: time.Hour, ClientKey: d.recorded("a1").Key})
	if r, _ := d.applyEntry(e); r.Code != fsm.CodeOK {
		t.Fatal(r)
	}
	for _, line := range []string{"appoint zoe b1 sole=true", "consent ada", "consent bo"} {
		d.say(line)
	}
	if d.recorded("a1").RevokedAt == 0 || d.recorded(token.Serial).RevokedAt == 0 {
		t.Errorf("the certificate: %+v; the token: %+v", d.recorded("a1"), d.recorded(token.Serial))
	}
}
