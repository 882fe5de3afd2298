package custodian

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Candidate is who is to be an administrator or an approver: the name and key of a certificate request.
type Candidate struct {
	Name string
	CSR  []byte // DER
	Key  [32]byte
	// Life of the certificate; 0: the cluster's default.
	Life time.Duration
	// Sole: all other administrators are dismissed.
	Sole bool
}

// ReadCandidate reads what "conclave client-cert request" wrote.
func ReadCandidate(text []byte) (Candidate, error) {
	der, err := textfile.Request(text)
	if err != nil {
		return Candidate{}, fmt.Errorf("not a certificate request (%w); the person to be appointed can create one with: conclave client-cert "+
			"request", err)
	}
	r, err := pki.ParseRequest(der)
	if err != nil {
		return Candidate{}, err
	}
	name := r.Subject.CommonName
	return Candidate{Name: name, CSR: der, Key: sha256.Sum256(r.RawSubjectPublicKeyInfo)}, fsm.ValidPersonName(name)
}

// Compare checks the candidate's key, which was read from file, against the fingerprint that the candidate gave the custodian.
func (who Candidate) Compare(file, fingerprint string) error {
	if shown := fsm.Fingerprint(who.Key); !ceremony.IsFingerprint(fingerprint, shown) {
		return fmt.Errorf("%w: the key in %s has the SHA-256 %s, not %s as you gave it", ErrShown, file, shown.Spoken("-"), fingerprint)
	}
	return nil
}

// Certificate returns the certificate of a completed appointment, if it is for the candidate's key.
func (who Candidate) Certificate(c *vaultpb.Ceremony) (*x509.Certificate, error) {
	der := c.GetAppointment().GetCertificate()
	for _, r := range c.GetAppointment().GetApprovers() {
		if r.GetRecord().GetKeySha256() == hex.EncodeToString(who.Key[:]) {
			der = r.GetCertificate()
		}
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil || sha256.Sum256(cert.RawSubjectPublicKeyInfo) != who.Key {
		return nil, fmt.Errorf("%w: the certificate does not match the key that the custodians signed for", errors.Join(ErrShown, err))
	}
	return cert, nil
}

// Appoint signs a new administrator as each of the holders: the first opens the ceremony if none is open. An open one is signed only if it
// appoints this candidate. The reply has the certificate as soon as as many have signed as the threshold.
func Appoint(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, who Candidate, o Options, say Progress) (*vaultpb.Ceremony, error) {
	return appointment{talk: newTalk(api, o, say), who: who}.hold(ctx, holders)
}

func (f appointment) hold(ctx context.Context, holders []*Holder) (*vaultpb.Ceremony, error) {
	s, err := readStanding(ctx, f.talk, holders...)
	if err != nil {
		return nil, err
	}
	f.roster = s.current()
	open, err := f.agree(ctx)
	if err == nil && open == nil {
		open, err = f.start(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, h := range holders {
		if open, err = f.sign(ctx, h, open); err != nil {
			return nil, fmt.Errorf("custodian %s: %w", h.Name(), err)
		}
		f.say.sayf("%s signed (%d of %d)", h.Name(), len(open.GetAppointment().GetSignatures()), s.current().Threshold)
	}
	return open, nil
}

// appointment signs one candidate or a list of approvers, and nobody else.
type appointment struct {
	talk
	who       Candidate // with approvers, only its Life is set
	approvers []Approver
	roster    fsm.Roster
}

// FirstRecord is the first certificate of an appointment; nil if there is none. Any others have the same dates.
func FirstRecord(c *vaultpb.Ceremony) *vaultpb.Certificate {
	if approvers := c.GetAppointment().GetApprovers(); len(approvers) > 0 {
		return approvers[0].GetRecord()
	}
	return c.GetAppointment().GetRecord()
}

func (f appointment) matter() matter {
	return matter{
		purpose: fsm.PurposeAppointment, usable: f.usable,
		differs: func(c *vaultpb.Ceremony) error { _, err := f.check(c); return err },
		signed: func(c *vaultpb.Ceremony) int {
			if c.GetPhase() == string(fsm.PhaseDone) { // the certificate is there
				return fsm.MaxCustodians + 1
			}
			return len(c.GetAppointment().GetSignatures())
		},
	}
}

// errBegun: another custodian has opened the ceremony while this one was asked whether to do so.
var errBegun = errors.New("another custodian has started the appointment in the meantime")

// agree has a person say what is signed: whom, with which key, and for how long. It returns the ceremony that is open; nil if there is none.
func (f appointment) agree(ctx context.Context) (*vaultpb.Ceremony, error) {
	for {
		open, err := f.find(ctx, f.matter())
		if err != nil || open.GetPhase() == string(fsm.PhaseDone) {
			return open, err
		}
		if days := lifeOf(open); f.o.Script && days > usualDays && int(f.who.Life.Round(day)/day) != days {
			return nil, fmt.Errorf("%w: the certificate would be valid for %d days instead of the usual %d: ask the custodian who started "+
				"the ceremony why. To accept that, pass the same --ttl %dh", ErrCeremony, days, usualDays, days*24)
		}
		if f.o.guided.agreed && f.expected(open) {
			return open, nil
		}
		err = f.asks(ctx, f.question(open), func(ctx context.Context, t talk) error { return f.still(ctx, t, open) })
		if err == nil && open == nil { // another custodian may have started it meanwhile
			if open, err = f.find(ctx, f.matter()); err == nil && !f.expected(open) {
				err = errBegun
			}
		}
		if errors.Is(err, errBegun) {
			f.say.sayf("%v; check the certificate's expiry date, and answer again", err)
			continue
		}
		return open, err
	}
}

// expected reports that an appointment has the terms that this program shows and proposes when none is open.
func (f appointment) expected(open *vaultpb.Ceremony) bool {
	life := cmp.Or(f.who.Life, warrant.DefaultLife)
	off := FirstRecord(open).GetNotAfter().AsTime().Sub(f.o.Now().Add(life))
	return open == nil || off.Abs() <= min(day, life/10)
}

func (f appointment) question(open *vaultpb.Ceremony) string {
	life := cmp.Or(f.who.Life, warrant.DefaultLife)
	until := f.o.Now().Add(life)
	signed := "nobody"
	if open != nil {
		record := FirstRecord(open)
		until = record.GetNotAfter().AsTime()
		life = until.Sub(record.GetNotBefore().AsTime())
		signed = cmp.Or(quote.Line(strings.Join(each(open.GetAppointment().GetSignatures(), (*vaultpb.RosterSignature).GetCustodian), ", ")), signed)
	}
	days := int(life.Round(day) / day)
	lasts := fmt.Sprintf("%s (%d days)", plain.Day(until), days)
	if open != nil && days > usualDays {
		lasts += fmt.Sprintf(". The default is %d days: ask the custodian who started this why it is longer", usualDays)
	}
	terms := fmt.Sprintf("  Until: %s\n  Who must sign: any %d of %s\n  Signed so far: %s\n",
		lasts, f.roster.Threshold, CustodianNames(f.roster), signed)
	if len(f.approvers) > 0 {
		return f.approversQuestion(terms)
	}
	role := "an administrator"
	if f.who.Sole {
		role = "the only administrator: the certificates of all others will be revoked"
	}
	return fmt.Sprintf("%s is to be %s.\n\n%s%s", f.who.Name, role, terms, cmp.Or(f.o.guided.keyQuestion, keyInDigits(f.who, f.who.Name)))
}

// lifeOf is for how many days an open appointment is; 0: there is none.
func lifeOf(open *vaultpb.Ceremony) int {
	record := FirstRecord(open)
	return int(record.GetNotAfter().AsTime().Sub(record.GetNotBefore().AsTime()).Round(day) / day)
}

const (
	day       = 24 * time.Hour
	usualDays = int(warrant.DefaultLife / day)
	// clockGrace is how far a custodian's clock may be behind the nodes'.
	clockGrace = time.Hour
)

// still says whether the ceremony about which a person was asked is open, and has the same content. Enough others may have signed.
func (f appointment) still(ctx context.Context, t talk, asked *vaultpb.Ceremony) error {
	if asked == nil {
		if begun, err := t.find(ctx, f.matter()); err != nil || f.expected(begun) {
			return err
		}
		return errBegun
	}
	now, err := t.ceremony(ctx, asked.GetId())
	switch {
	case err != nil:
		return err
	case !f.usable(now):
		return ended(asked.GetId(), howEnded(now))
	case !proto.Equal(FirstRecord(now), FirstRecord(asked)):
		return fmt.Errorf("%w: ceremony %s changed while you were asked about it", ErrShown, asked.GetId())
	}
	return nil
}

// usable reports that a ceremony waits for signatures, or is done for this candidate: then it counts as long as its certificate does, and who comes late gets that.
func (f appointment) usable(c *vaultpb.Ceremony) bool {
	switch c.GetPhase() {
	case string(fsm.PhaseSign):
		return true
	case string(fsm.PhaseDone):
		_, differs := f.check(c)
		current := c.GetRoster().GetVersion() >= f.o.guided.since
		return differs == nil && current && FirstRecord(c).GetNotAfter().AsTime().After(f.o.Now())
	}
	return false
}

func (f appointment) start(ctx context.Context) (*vaultpb.Ceremony, error) {
	start := &vaultpb.StartAppointmentRequest{RequestId: newRequestID(), Name: f.who.Name, Csr: f.who.CSR, Sole: f.who.Sole}
	proposed := "the administrator"
	for _, a := range f.approvers {
		proposed = "the approvers"
		start.Approvers = append(start.Approvers, &vaultpb.ApproverRequest{Role: string(a.Role), Name: a.Name, Csr: a.CSR})
	}
	if f.who.Life > 0 {
		start.Ttl = durationpb.New(f.who.Life)
	}
	reply, err := persist(ctx, f.talk, f.api.StartAppointment, start)
	if err != nil {
		return nil, fmt.Errorf("proposing %s: %w", proposed, err)
	}
	record := FirstRecord(reply.GetCeremony())
	if life := record.GetNotAfter().AsTime().Sub(record.GetNotBefore().AsTime()); life > cmp.Or(f.who.Life, warrant.DefaultLife)+day {
		return nil, fmt.Errorf("%w: ceremony %s appoints %s for %d days, which is longer than you asked for",
			ErrShown, reply.GetCeremony().GetId(), cmp.Or(f.who.Name, proposed), int(life/day))
	}
	return reply.GetCeremony(), nil
}

// recordToSign has the fields of a record that a signature covers, with the key that the custodian has compared.
func recordToSign(r *vaultpb.Certificate, key fsm.Fingerprint) fsm.Certificate {
	return fsm.Certificate{
		Credential: fsm.Credential{Serial: r.GetSerial(), Key: key, NotAfter: fsm.TimeOf(r.GetNotAfter().AsTime())},
		Role:       fsm.Role(r.GetRole()), Name: r.GetName(), NotBefore: fsm.TimeOf(r.GetNotBefore().AsTime()), Origin: r.GetOrigin(),
	}
}

// check compares what is shown with the candidates, and returns what is to be signed.
func (f appointment) check(c *vaultpb.Ceremony) (fsm.Appointment, error) {
	if len(f.approvers)+len(c.GetAppointment().GetApprovers()) > 0 {
		return f.checkApprovers(c)
	}
	record, err := f.checkAdministrator(c)
	return fsm.Appointment{Certificate: record, Sole: f.who.Sole}, err
}

func (f appointment) checkAdministrator(c *vaultpb.Ceremony) (fsm.Certificate, error) {
	a := c.GetAppointment()
	record := recordToSign(a.GetRecord(), f.who.Key)
	if record.Role != fsm.RoleAdministrator || record.Name != f.who.Name || a.GetRecord().GetKeySha256() != hex.EncodeToString(f.who.Key[:]) {
		return record, fmt.Errorf("%w: another appointment is waiting for signatures: ceremony %s appoints %s %q with the key %s, but "+
			"your request is for %q with the key %s",
			ErrCeremony, c.GetId(), record.Role, record.Name, a.GetRecord().GetKeySha256(), f.who.Name, fsm.Fingerprint(f.who.Key))
	}
	switch {
	case a.GetSole() && !f.who.Sole:
		return record, fmt.Errorf("%w: ceremony %s makes %s the only administrator, and revokes the certificates of all others: if you "+
			"agree, add --sole", ErrCeremony, c.GetId(), record.Name)
	case f.who.Sole && !a.GetSole():
		return record, fmt.Errorf("%w: ceremony %s makes %s an administrator in addition to the others: if you agree, omit --sole",
			ErrCeremony, c.GetId(), record.Name)
	}
	return record, nil
}

func (f appointment) sign(ctx context.Context, h *Holder, open *vaultpb.Ceremony) (*vaultpb.Ceremony, error) {
	signed, err := f.check(open)
	if err != nil {
		return nil, err
	}
	record := signed.Certificates()[0]
	if latest := f.o.Now().Add(fsm.MaxCertificateLife + clockGrace); record.NotAfter.Time().After(latest) { // the cluster's time may be wrong, so custodians' clocks decide
		return nil, fmt.Errorf("%w: this machine's clock shows %s, and the certificate would be valid until %s, which is longer than 398 "+
			"days; correct the clock on this machine or on the nodes, and start another ceremony: --ceremony new",
			ErrShown, fsm.TimeOf(f.o.Now()), record.NotAfter)
	}
	in := &vaultpb.SignAppointmentRequest{
		RequestId: newRequestID(), Ceremony: open.GetId(), Custodian: string(h.Name()),
		Signature: h.Sign(signed.Message(fsm.RosterHash(f.roster), open.GetAppointment().GetIndex())),
	}
	reply, err := persist(ctx, f.talk, f.api.SignAppointment, in)
	if err != nil {
		return nil, fmt.Errorf("signing: %w", err)
	}
	return reply.GetCeremony(), nil
}
