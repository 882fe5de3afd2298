package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

// employed is a cluster in which alice has made erin an administrator for an hour, and the entry that did it.
func employed(t *testing.T) (*stage, fsm.Entry) {
	t.Helper()
	s := cluster(t, true)
	erin := certificate(fsm.RoleAdministrator, "erin", "e1", s.clock)
	erin.NotAfter = s.clock.Add(time.Hour)
	e := s.warranted(fsm.Entry{RequestID: s.requestID()}, "a1", erin)
	if r, _ := s.applyEntry(e); r.Code != fsm.CodeOK {
		t.Fatalf("%+v", r)
	}
	return s, e
}

func (s *stage) refuses(what string, e fsm.Entry, codes ...fsm.Code) {
	s.t.Helper()
	before := s.m.State().Certificates("", 0)
	r, events := s.applyEntry(e)
	if !slices.Contains(codes, r.Code) || len(events) > 0 || len(s.m.State().Certificates("", 0)) != len(before) {
		s.t.Errorf("%s: %+v", what, r)
	}
}

// TestACertificateIsWhatItsIssuerSigned: nothing of it can be exchanged on the way, by the node that the issuer called or by the one that leads.
func TestACertificateIsWhatItsIssuerSigned(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	good := s.warranted(fsm.Entry{RequestID: s.requestID()}, "a1", certificate(fsm.RoleAdministrator, "erin", "e1", s.clock))
	for what, change := range map[string]func(e *fsm.Entry, c *fsm.RecordCertificate){
		"no signature":        func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Signature.Value = nil },
		"another's signature": func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Signature.Value = sign("key of b1", []byte("x")) },
		"another's signature, and key": func(e *fsm.Entry, c *fsm.RecordCertificate) {
			g := warrant.Warrant{
				Issuer: string(e.Actor), Request: string(e.RequestID), Role: string(c.Certificate.Role), Name: c.Certificate.Name, Key: c.Certificate.Key, Life: c.Certificate.NotAfter.Sub(e.RequestID.Second()),
			}
			c.Signature, _ = g.Sign(privateKey("key of b1")) // an Ed25519 key in memory always signs
		},
		"another key":               func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Key[0] ^= 1 },
		"another role":              func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Role = fsm.RoleUser },
		"another name":              func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Name = "eve" },
		"another serial":            func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Serial = "abcd" },
		"a later end":               func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.NotAfter++ },
		"an earlier end":            func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.NotAfter-- },
		"another request":           func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.RequestID = s.requestID() },
		"another actor":             func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Actor = "spiffe://demo/administrator/zoe" },
		"another's credential":      func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Credential = s.recorded("b1").Credential },
		"nobody's credential":       func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Credential = fsm.Credential{} },
		"a custodian's credential":  func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Credential = fsm.Credential{Key: fingerprint("ada")} },
		"a credential of other end": func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Credential.NotAfter++ },
	} {
		e, c := good, good.Command.(fsm.RecordCertificate)
		change(&e, &c)
		e.Command = c
		s.refuses(what, e, fsm.CodeDenied)
	}
	if r, _ := s.applyEntry(good); r.Code != fsm.CodeOK {
		t.Errorf("as it was signed: %+v", r)
	}
}

// TestWhoMayIssue: users their own, administrators any.
func TestWhoMayIssue(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	for name, code := range map[string]fsm.Code{"bob": fsm.CodeOK, "eve": fsm.CodeDenied} {
		e := s.warranted(fsm.Entry{RequestID: s.requestID()}, "b1", certificate(fsm.RoleUser, name, "of "+name, s.clock))
		if r, _ := s.applyEntry(e); r.Code != code {
			t.Errorf("bob issues for %s: %+v", name, r)
		}
	}
	s.refuses("bob makes himself an administrator", s.warranted(fsm.Entry{RequestID: s.requestID()}, "b1", certificate(fsm.RoleAdministrator, "bob", "b3", s.clock)), fsm.CodeDenied)
}

// TestNobodyRenewsWithoutEnd: neither to have many certificates, nor to fill the log by revoking them again. Each certificate that an administrator issues counts for itself, so a name
// may have any number of machines, and 128 may have copies of one.
func TestNobodyRenewsWithoutEnd(t *testing.T) {
	s := cluster(t, true)
	issued := func(serial string) {
		s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", serial, s.clock)})
	}
	renewed := func(with, serial string) fsm.Entry {
		return s.warranted(fsm.Entry{RequestID: s.requestID()}, with, certificate(fsm.RoleUser, "bob", serial, s.clock))
	}
	issued("b0")
	with, next := "b0", 0
	renew := func(n int) {
		t.Helper()
		for range n {
			next++
			serial := fmt.Sprintf("b%x", next)
			if r, _ := s.applyEntry(renewed(with, serial)); r.Code != fsm.CodeOK {
				t.Fatalf("number %d: %+v", next, r)
			}
			if next%3 == 1 { // some machines renew the copy, some what they have
				with = serial
			}
		}
	}
	renew(fsm.MaxRenewals - 1)
	s.refuses("the first one's", renewed("b0", "bf00"), fsm.CodeLimit)
	s.refuses("a later one's", renewed(with, "bf00"), fsm.CodeLimit)
	for range 2 { // a thief had taken every place, and all his copies are ended
		s.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Except: with, Reason: "renewed"})
		renew(fsm.MaxRenewals - 1)
	}
	s.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Except: with, Reason: "renewed"})
	s.refuses("without end", renewed(with, "bf00"), fsm.CodeLimit)
	issued("bf01")
	if r, _ := s.applyEntry(renewed("bf01", "bf02")); r.Code != fsm.CodeOK {
		t.Errorf("another one that an administrator issued: %+v", r)
	}
}

// A warrant counts once. Whoever can propose has all of them, in the log.

func TestAGrantIsNotRepeatedByAnotherActor(t *testing.T) {
	s, e := employed(t)
	for _, who := range []fsm.Actor{"spiffe://demo/user/alice", "spiffe://demo/node/n1", "spiffe://other/administrator/alice"} {
		e.Actor = who
		s.refuses(string(who), e, fsm.CodeDenied)
	}
}

func TestAGrantEndsWithItsIssuer(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleAdministrator, "zoe", "f1", s.clock)})
	late := s.warranted(fsm.Entry{RequestID: s.requestID()}, "a1", certificate(fsm.RoleAdministrator, "erin", "e1", s.clock))
	s.must(fsm.RevokeCertificates{Serial: "a1", Reason: "left"})
	s.refuses("revoked", late, fsm.CodeDenied)
	late = s.warranted(fsm.Entry{RequestID: s.requestID()}, "f1", certificate(fsm.RoleAdministrator, "erin", "e1", s.clock))
	s.clock = s.recorded("f1").NotAfter + 1
	s.refuses("expired", late, fsm.CodeDenied)
}

// TestAGrantEndsWithItsCertificate: what was revoked does not come back, neither while its request is remembered nor when that has been forgotten, and nor when there is no room for
// certificates that are good for nothing.
func TestAGrantEndsWithItsCertificate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s, e := employed(t)
	s.must(fsm.RevokeCertificates{Serial: "e1", Reason: "left"})
	if r, events := s.applyEntry(e); !r.Repeat || len(events) > 0 || s.recorded("e1").RevokedAt == 0 {
		t.Errorf("at once: %+v", r)
	}
	for range fsm.MaxUrgentRequests { // an administrator's warrant has no age, but its request is forgotten
		s.must(fsm.RevokeCertificates{Serial: "e1", Reason: "left"})
	}
	s.refuses("when its request is forgotten", e, fsm.CodeExists)
	s.must(fsm.CompleteBarrier{Restriction: s.recorded("e1").RevokedAt})
	var crowd []record
	for range fsm.MaxCertificates {
		crowd = append(crowd, row(fsm.Certificate{Credential: fsm.Credential{Serial: fmt.Sprintf("c%06x", len(crowd)), NotAfter: s.clock.Add(time.Hour)}, Role: fsm.RoleUser, Name: "eve", RevokedAt: 1}))
	}
	s.add(crowd...)
	s.must(fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", "b1", s.clock)})
	s.refuses("when the others are forgotten", e, fsm.CodeExists)
	s.clock = s.recorded("e1").NotAfter
	s.refuses("when its time is over", e, fsm.CodeInvalid)
}

func TestAUsersGrantEndsAfterTenMinutes(t *testing.T) {
	s := cluster(t, true)
	e := s.warranted(fsm.Entry{RequestID: s.requestID()}, "a1", certificate(fsm.RoleUser, "bob", "b1", s.clock))
	s.clock = s.clock.Add(fsm.RequestHorizon + time.Millisecond)
	s.refuses("held back", e, fsm.CodeRequestExpired)
}

// TestOnlyTheFounderNeedsNoIssuer: before the genesis a node makes an administrator, afterwards none does.
func TestOnlyTheFounderNeedsNoIssuer(t *testing.T) {
	s := newStage(t)
	s.must(s.init(true))
	unsigned := func(serial string) fsm.Entry {
		return fsm.Entry{Command: fsm.RecordCertificate{Certificate: certificate(fsm.RoleAdministrator, "root", serial, s.clock)}, Actor: "spiffe://demo/node/n1", RequestID: s.requestID()}
	}
	if r, _ := s.applyEntry(unsigned("c1")); r.Code != fsm.CodeOK {
		t.Errorf("before the genesis: %+v", r)
	}
	s.refuses("twice", unsigned("c1"), fsm.CodeExists)
	s.refuses("no number", unsigned("C2"), fsm.CodeInvalid)
	s.genesis(2, "ada", "bo", "cy")
	late := unsigned("c2")
	s.applyBytes(encode(t, late.Stamped(s.clock)))
	if s.m.State().CertificateRecord("c2") != nil {
		t.Error("a node made an administrator after the genesis")
	}
}

// TestAnExpiredCertificateWritesNothing but what takes something out of use: that is never refused for a clock.
func TestAnExpiredCertificateWritesNothing(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	end := s.recorded("a1").NotAfter
	words := "x"
	for _, c := range []struct {
		command fsm.Command
		at      fsm.Time
		want    fsm.Code
	}{
		{fsm.UpdateKey{Name: "k", Description: &words}, end, fsm.CodeOK},
		{fsm.UpdateKey{Name: "k", Description: new(string)}, end + 1, fsm.CodeDenied},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy}, end + 1, fsm.CodeDenied},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "stolen"}, end + 1, fsm.CodeOK},
		{fsm.SealCluster{}, end + 1, fsm.CodeOK},
	} {
		s.clock = c.at
		r, _ := s.applyEntry(fsm.Entry{Command: c.command, Actor: alice, Credential: s.recorded("a1").Credential, RequestID: s.requestID()})
		if r.Code != c.want {
			t.Errorf("%T at %s: %+v", c.command, c.at, r)
		}
	}
}

// TestACertificateLastsNoLongerThanWasApproved: neither by a renewal, nor by a request of a later date.
func TestACertificateLastsNoLongerThanWasApproved(t *testing.T) {
	s := afterBackup(t).stage
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1}})
	lasting := func(serial string, after, life time.Duration) fsm.Certificate {
		begin := s.clock.Add(after)
		return fsm.Certificate{Credential: credential(serial, begin.Add(life)), Role: fsm.RoleAdministrator, Name: "guest", NotBefore: begin.Add(-warrant.Backdate)}
	}
	by := func(with string, c fsm.Certificate, want fsm.Code) fsm.Result {
		t.Helper()
		r, _ := s.applyEntry(s.warranted(fsm.Entry{RequestID: s.requestID()}, with, c))
		if r.Code != want {
			t.Fatalf("%s: %s %s, want %s", c.Serial, r.Code, r.Message, want)
		}
		return r
	}
	approve := func(r fsm.Result) { s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), r.Request, true)) }
	const short, long = 110 * time.Minute, 300 * 24 * time.Hour

	asked := by("a1", lasting("c1", 0, short), fsm.CodeNeedsApproval)
	command, _ := fsm.DecodeCommand(s.m.State().Approvals().Request(asked.Request).Command)
	if words := fsm.Words(command); !slices.Contains(words, "certificate.not_after: 1h50m0s after it is issued") {
		t.Errorf("approvers read %q", words)
	}
	approve(asked)
	by("a1", lasting("c1", long, short), fsm.CodeInvalid)
	by("a1", lasting("c1", 0, short), fsm.CodeOK)

	by("c1", lasting("c2", 0, short), fsm.CodeOK)
	by("c2", lasting("c3", long, short), fsm.CodeInvalid)
	approve(by("c2", lasting("c3", 0, long), fsm.CodeNeedsApproval))
	by("c2", lasting("c3", 0, long), fsm.CodeOK)
}
