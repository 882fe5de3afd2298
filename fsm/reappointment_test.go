package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

var twoOfficersGrant = fsm.Approval{Operation: "grant", Quorum: 2, Groups: []string{"officers"}}

func daysOf(n int) time.Duration { return time.Duration(n) * 24 * time.Hour }

// officersAt is a cluster at a level in which two of three officers approve credentials. The certificates of olga, omar and otto
// last 10, 20 and 30 days, and the administrator's 90.
func officersAt(t *testing.T, level uint32) board {
	s := cluster(t, true)
	for next := uint32(2); next <= level; next++ {
		s.must(fsm.RaiseFeatureLevel{Level: next, Nodes: s.levels(next)})
	}
	hire := func(role fsm.Role, name, known string, days int) caller {
		c := certificate(role, name, known, s.clock)
		c.NotAfter = s.clock.Add(daysOf(days))
		s.must(fsm.RecordCertificate{Certificate: c})
		return s.holder(known)
	}
	b := board{s, hire(fsm.RoleUser, "olga", "b1", 10), hire(fsm.RoleUser, "omar", "b2", 20), hire(fsm.RoleAuditor, "otto", "b3", 30)}
	s.must(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{b.olga.member(), b.omar.member(), b.otto.member()}})
	s.must(fsm.RequireApproval{Rule: twoOfficersGrant})
	return b
}

func (b board) onDay(n int) { b.clock = opening.Add(daysOf(n)) }

// renewOwn has the holder of a certificate renew it for ten days.
func (b board) renewOwn(old, known string) caller {
	b.t.Helper()
	c := certificate(b.recorded(old).Role, b.recorded(old).Name, known, b.clock)
	c.NotAfter = b.clock.Add(daysOf(10))
	if r, _ := b.applyEntry(b.warranted(fsm.Entry{RequestID: b.requestID()}, old, c)); r.Code != fsm.CodeOK {
		b.t.Fatalf("renewing %s: %s", old, r.Message)
	}
	return b.holder(known)
}

// reappointing proposes certificates that the test knows as PREFIX1, PREFIX2 and so on.
func (b board) reappointing(prefix string, all ...caller) fsm.StartAppointment {
	start := fsm.StartAppointment{ID: fsm.CeremonyID(uuid(prefix)), Nonce: digest(prefix)}
	for i, c := range all {
		made := certificate(c.id.Role(), c.id.Name(), fmt.Sprint(prefix, i+1), b.clock)
		start.Approvers = append(start.Approvers, fsm.Reappointment{Certificate: made, DER: []byte("certificate")})
	}
	return start
}

func (b board) consent(id fsm.CeremonyID, who string) fsm.SignAppointment {
	open, _ := b.m.State().Ceremonies().Get(id)
	message := open.Appointment.Message(fsm.RosterHash(open.Roster), open.StartedIndex)
	return fsm.SignAppointment{Ceremony: id, Custodian: fsm.CustodianName(who), Signature: sign(who, message)}
}

func (b board) round(start fsm.StartAppointment) {
	b.t.Helper()
	b.by(custodian("ada"), fsm.CodeOK, start)
	for _, who := range []string{"ada", "bo"} {
		b.by(custodian(who), fsm.CodeOK, b.consent(start.ID, who))
	}
}

func (b board) credentialForApp() fsm.Command {
	return fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "app", "f1", b.clock)}
}

func (b board) wantCapacity(want int) {
	b.t.Helper()
	if n := b.m.State().Approvals().Capacity(twoOfficersGrant); n != want {
		b.t.Fatalf("%d officers can approve, want %d", n, want)
	}
}

func TestOneRoundReappointsExpiredApprovers(t *testing.T) {
	b := officersAt(t, 5)
	b.renewOwn("b1", "d1") // as the guide says, so the certificate by which the group knows olga is revoked
	b.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "olga", Except: "d1"})
	b.onDay(31)
	waiting, _ := b.apply(b.credentialForApp())
	if waiting.Code != fsm.CodeNeedsApproval || !strings.Contains(waiting.Message, "conclave help approvers-expired") {
		t.Fatalf("a credential without approvers: %+v", waiting)
	}
	for _, c := range []caller{custodian("ada"), b.omar} {
		b.by(c, fsm.CodeDenied, b.verdict(c, waiting.Request, true))
	}

	start := b.reappointing("c", b.olga, b.omar, b.otto)
	b.by(custodian("ada"), fsm.CodeOK, start)
	b.must(b.consent(start.ID, "ada"))
	b.must(b.consent(start.ID, "ada"))
	b.wantCapacity(0)
	b.must(b.consent(start.ID, "bo"))
	b.wantCapacity(3)
	b.must(b.consent(start.ID, "cy")) // late, to read the certificates

	if id := b.asks(b.credentialForApp()); id != waiting.Request {
		t.Errorf("request %s replaced %s", id, waiting.Request)
	}
	b.approved(b.credentialForApp(), b.holder("c1"), b.renewOwn("c3", "d3"))

	b.must(fsm.RevokeCertificates{Serial: "c2"})
	b.expect(fsm.CodeCeremony, b.consent(start.ID, "cy"))
	b.onDay(400) // the administrator's certificate has expired, too
	b.round(b.reappointing("e", b.olga, b.otto))
	b.wantCapacity(2)
}

func TestWhomCustodiansCannotReappoint(t *testing.T) {
	type start = fsm.StartAppointment
	for name, c := range map[string]struct {
		day    int
		change func(b board, s *start)
		says   string
	}{
		"the rule has its quorum": {11, func(board, *start) {}, "has its quorum"},
		"a valid approver":        {21, func(b board, s *start) { *s = b.reappointing("c", b.olga, b.otto) }, "otto has a valid"},
		"a new name":              {21, func(_ board, s *start) { s.Approvers[0].Certificate.Name = "mal" }, "not an approver of any"},
		"a higher role":           {21, func(_ board, s *start) { s.Approvers[0].Certificate.Role = "administrator" }, "but olga is"},
		"another's origin": {21, func(b board, s *start) {
			s.Approvers[0].Certificate.Origin = b.omar.shown.Serial
		}, "not an approver of any"},
		"a former member": {21, func(b board, _ *start) {
			b.must(fsm.ChangeGroup{Name: "officers", Remove: []fsm.Who{"olga"}})
		}, "not an approver of any"},
		"revoked after the expiry": {21, func(b board, _ *start) {
			b.must(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "olga"})
		}, "was revoked"},
		"revoked to end the quorum": {1, func(b board, _ *start) {
			b.must(fsm.RevokeCertificates{Serial: "b1"})
			b.must(fsm.RevokeCertificates{Serial: "b2"})
			b.expect(fsm.CodeConflict, b.credentialForApp()) // no reappointment could help, so no request waits
		}, "was revoked"},
		"only the renewal is revoked": {9, func(b board, _ *start) {
			b.renewOwn("b1", "d1")
			b.must(fsm.RevokeCertificates{Serial: "d1"})
			b.onDay(21)
		}, "was revoked"},
		"a compromised key": {21, func(b board, _ *start) {
			b.must(importing("olgas", "ed25519", keyPair(string(b.olga.signed(nil).Key))))
			b.must(theftOf("olgas", 0))
		}, "compromised"},
		"the key that the administrator generated": {21, func(b board, s *start) {
			s.Approvers[0].Certificate.Key = b.olga.shown.Key
		}, "used before"},
		"a custodian's key": {21, func(_ board, s *start) { s.Approvers[0].Certificate.Key = fingerprint("ada") }, "used before"},
		"one key for two": {21, func(b board, s *start) {
			*s = b.reappointing("c", b.olga, b.omar)
			s.Approvers[1].Certificate.Key = s.Approvers[0].Certificate.Key
		}, "same approver or key"},
		"one approver twice":        {21, func(b board, s *start) { *s = b.reappointing("c", b.olga, b.olga) }, "same approver or key"},
		"too many":                  {21, func(_ board, s *start) { s.Approvers = slices.Repeat(s.Approvers, 17) }, "at most 16"},
		"for too long":              {21, func(b board, s *start) { s.Approvers[0].Certificate.NotAfter = b.clock.Add(daysOf(400)) }, "398"},
		"dismissing administrators": {21, func(_ board, s *start) { s.Sole = true }, "either an administrator or approvers"},
	} {
		t.Run(name, func(t *testing.T) {
			b := officersAt(t, 5)
			b.onDay(c.day)
			s := b.reappointing("c", b.olga)
			c.change(b, &s)
			if r, _ := b.apply(s); r.Code == fsm.CodeOK || !strings.Contains(r.Message, c.says) {
				t.Errorf("%s %q, want a refusal with %q", r.Code, r.Message, c.says)
			}
		})
	}
}

func TestTheLastSignatureChecksAReappointmentAgain(t *testing.T) {
	for want, meanwhile := range map[fsm.Code]func(board){
		fsm.CodeDenied:   func(b board) { b.must(fsm.RevokeCertificates{Serial: "b1"}) },
		fsm.CodeNotFound: func(b board) { b.must(fsm.ChangeGroup{Name: "officers", Remove: []fsm.Who{"olga"}}) },
		fsm.CodeConflict: func(b board) { b.round(b.reappointing("d", b.omar)) },
	} {
		b := officersAt(t, 5)
		b.onDay(21)
		start := b.reappointing("c", b.olga)
		b.by(custodian("cy"), fsm.CodeOK, start)
		b.must(b.consent(start.ID, "cy"))
		meanwhile(b)
		b.expect(want, b.consent(start.ID, "bo"))
	}
}

// An administrator can end a quorum by revoking. That hands the decision to the custodians, and gives the administrator nothing.
func TestAnAdministratorAloneReappointsNobody(t *testing.T) {
	b := officersAt(t, 5)
	b.onDay(11)
	b.must(fsm.RevokeCertificates{Serial: "b2"})
	b.expect(fsm.CodeDenied, b.reappointing("c", b.omar))
	start := b.reappointing("c", b.olga)
	b.must(start) // vault/policy would refuse even this
	for _, who := range []fsm.CustodianName{"ada", "bo"} {
		forged := b.consent(start.ID, "key of a1")
		forged.Custodian = who
		b.expect(fsm.CodeDenied, forged)
	}
	b.wantCapacity(1)
	b.expect(fsm.CodeNeedsApproval, b.credentialForApp())
}

func TestCustodiansStandInWhereNobodyCanBeReappointed(t *testing.T) {
	for _, level := range []uint32{1, 5} {
		b := officersAt(t, level)
		for _, known := range []string{"b1", "b2", "b3"} {
			b.must(fsm.RevokeCertificates{Serial: known})
		}
		ada := custodian("ada")
		bo := custodian("bo")
		b.approved(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{ada.member(), bo.member()}}, ada, bo)
		b.approved(b.credentialForApp(), ada, bo)
	}
}

func TestAReappointedApproverHasTheirPasskeyAgain(t *testing.T) {
	f := newFinance(t, 1)
	for level := uint32(4); level <= 5; level++ {
		f.must(fsm.RaiseFeatureLevel{Level: level, Nodes: f.levels(level)})
	}
	f.onDay(91)
	id := f.asks(destroyK)
	f.tap(f.olga, fsm.CodeDenied, id)
	f.round(f.reappointing("c", f.olga, f.omar))
	f.tap(f.holder("c1"), fsm.CodeOK, id)
	f.approved(destroyK, f.holder("c2"))
}

func TestAnAppointedAdministratorInheritsNoOrigin(t *testing.T) {
	b := officersAt(t, 5)
	b.onDay(31)
	made := certificate(fsm.RoleAdministrator, "olga", "c1", b.clock)
	made.Origin = b.olga.shown.Serial
	b.round(fsm.StartAppointment{ID: fsm.CeremonyID(uuid("c")), Nonce: digest("c"), Certificate: made, DER: []byte("certificate")})
	b.wantCapacity(0)
}

func TestReappointmentNeedsLevel5(t *testing.T) {
	b := officersAt(t, 4)
	b.onDay(31)
	b.expect(fsm.CodeUnsupported, b.reappointing("c", b.olga, b.omar))
	b.expect(fsm.CodeConflict, b.credentialForApp())
	b.must(fsm.RaiseFeatureLevel{Level: 5, Nodes: b.levels(5)})
	b.round(b.reappointing("c", b.olga, b.omar))
	b.wantCapacity(2)
}

func TestAFullTableKeepsTheLastCertificateOfAnApprover(t *testing.T) {
	if testing.Short() {
		t.Skip("it fills the table of certificates")
	}
	var crowd []record
	for i := range fsm.MaxCertificates {
		crowd = append(crowd, row(fsm.Certificate{Credential: fsm.Credential{Serial: fmt.Sprintf("c%06x", i), NotAfter: opening}}))
	}
	for level, want := range map[uint32][2]fsm.Code{4: {fsm.CodeNotFound, fsm.CodeNotFound}, 5: {fsm.CodeDenied, fsm.CodeOK}} {
		b := officersAt(t, level)
		b.must(fsm.RevokeCertificates{Serial: "b2"})
		b.add(crowd...)
		b.onDay(31)
		b.renewOwn("a1", "a2")
		if level == 4 {
			b.must(fsm.RaiseFeatureLevel{Level: 5, Nodes: b.levels(5)})
		}
		b.expect(want[0], b.reappointing("d", b.omar))
		b.expect(want[1], b.reappointing("d", b.olga))
	}
}

func TestARestoreRepeatsARevocationButNoReappointment(t *testing.T) {
	b := officersAt(t, 5)
	restored := officersAt(t, 5)
	l := lost{b.stage, restored.stage}
	b.onDay(31)
	restored.onDay(31)
	start := b.reappointing("c", b.olga, b.omar)
	l.order(start)
	l.order(b.consent(start.ID, "ada"))
	if taken := l.order(b.consent(start.ID, "bo")); len(taken) > 0 {
		t.Errorf("the restore repeats %+v", taken)
	}
	l.order(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "omar"})
	restored.expect(fsm.CodeDenied, restored.reappointing("d", b.omar))
	restored.round(restored.reappointing("d", b.olga, b.otto))
	restored.wantCapacity(2)
}
