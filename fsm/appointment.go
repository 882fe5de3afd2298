package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Appointment makes somebody an administrator by custodians' signatures, so that the cluster has one again when no administrator's certificate
// is valid any more. It needs no master: a sealed cluster appoints too.
type Appointment struct {
	Certificate Certificate       `cbor:"1,keyasint,omitzero"`  // as it is recorded when enough have signed
	DER         []byte            `cbor:"2,keyasint,omitempty"` // the certificate itself: public, and nobody's before it is recorded
	Signatures  []RosterSignature `cbor:"3,keyasint,omitempty"`
	Sole        bool              `cbor:"4,keyasint,omitempty"` // every other administrator is dismissed by the same entry, so that none can prevent it
	// Approvers are reappointed instead of an administrator. Certificate, DER and Sole are then empty.
	Approvers []Reappointment `cbor:"5,keyasint,omitempty" level:"5"`
}

// Certificates are those that the appointment records: one administrator's, or the approvers'.
func (a Appointment) Certificates() (all []Certificate) {
	if len(a.Approvers) == 0 {
		a.Certificate.Origin = "" // custodians do not sign it, so it must not make the administrator an approver
		return []Certificate{a.Certificate}
	}
	for _, r := range a.Approvers {
		all = append(all, r.Certificate)
	}
	return all
}

// Message is what custodians sign for the appointment. The parameters are those of AppointmentMessage.
func (a Appointment) Message(roster [32]byte, proposed uint64) []byte {
	if len(a.Approvers) > 0 {
		return reappointmentMessage(roster, proposed, a.Approvers)
	}
	return AppointmentMessage(roster, proposed, a.Certificate, a.Sole)
}

// AppointmentMessage is what custodians sign to appoint an administrator. The index of the entry that proposed it never comes again, and the
// roster's hash says which custodians decide: so a signature counts once, and under one roster.
func AppointmentMessage(roster [32]byte, proposed uint64, c Certificate, sole bool) []byte {
	purpose := "appointment"
	if sole {
		purpose = "sole-appointment"
	}
	return domain(purpose).bytes(roster[:]).uint64(proposed).text(string(c.Role)).text(c.Name).text(c.Serial).bytes(c.Key[:]).time(c.NotBefore).time(c.NotAfter)
}

// appointedAt is the time from which the life of an appointed certificate is counted. After an outage of months the log tells the time of before until an administrator confirms the
// clocks, and custodians are the ones who make an administrator then. So a certificate may begin later than now: each of them has compared it with his own machine's clock before he signed.
func (c Certificate) appointedAt(now Time) Time {
	if begin := c.NotBefore.Add(warrant.Backdate); begin.After(now) {
		return begin
	}
	return now
}

// StartAppointment proposes a new administrator; SignAppointment signs it. With threshold signatures the certificate is recorded.
type StartAppointment struct {
	ID          CeremonyID    `cbor:"1,keyasint,omitempty"`
	Nonce       []byte        `cbor:"2,keyasint,omitempty"`
	Certificate Certificate   `cbor:"3,keyasint,omitzero"`
	DER         []byte        `cbor:"4,keyasint,omitempty"`
	TTL         time.Duration `cbor:"5,keyasint,omitempty"`
	Sole        bool          `cbor:"6,keyasint,omitempty"` // see Appointment

	Approvers []Reappointment `cbor:"7,keyasint,omitempty" level:"5"` // see Appointment
}

func (StartAppointment) purpose(*State) Purpose { return PurposeAppointment }

func (c StartAppointment) apply(x *execution) error {
	current, ok := x.state.Roster()
	if !ok {
		return refuse(CodeCeremony, "there are no custodians yet: create another administrator certificate on the first node (conclave init "+
			"--again)")
	}
	proposed, detail, err := c.proposed(x)
	if err != nil {
		return err
	}
	started, err := x.newCeremony(c.ID, PurposeAppointment, x.entry.Actor, c.Nonce, c.TTL)
	if err != nil {
		return err
	}
	started.Phase, started.Roster = PhaseSign, current
	started.Appointment = proposed
	started.begin(x, detail)
	return nil
}

// proposed checks what custodians are to sign, and returns it with the detail of the ceremony's first event.
func (c StartAppointment) proposed(x *execution) (*Appointment, string, error) {
	if len(c.Approvers) > 0 {
		if c.Sole || c.Certificate.Role != "" || len(c.DER) > 0 {
			return nil, "", invalid("a ceremony appoints either an administrator or approvers: hold one after the other")
		}
		approvers, detail, err := x.checkReappointments(c.Approvers)
		return &Appointment{Approvers: approvers}, detail, err
	}
	if c.Certificate.Role != RoleAdministrator {
		return nil, "", invalid("custodians appoint only administrators; administrators issue all other certificates")
	}
	if err := c.Certificate.check(x, c.Certificate.appointedAt(x.state.now)); err != nil {
		return nil, "", err
	}
	if err := validSize("the certificate", c.DER, 1, maxCertificate); err != nil {
		return nil, "", err
	}
	detail := fmt.Sprintf("administrator=%s key=sha256:%s", c.Certificate.Name, c.Certificate.Key)
	if c.Sole {
		detail += " sole=true"
	}
	return &Appointment{Certificate: c.Certificate, DER: c.DER, Sole: c.Sole}, detail, nil
}

// SignAppointment adds a custodian's signature over Appointment.Message.
type SignAppointment struct {
	Ceremony  CeremonyID    `cbor:"1,keyasint,omitempty"`
	Custodian CustodianName `cbor:"2,keyasint,omitempty"`
	Signature []byte        `cbor:"3,keyasint,omitempty"`
}

func (SignAppointment) purpose(*State) Purpose { return PurposeAppointment }

// apply: the last signature that is needed records the certificate.
func (c SignAppointment) apply(x *execution) error {
	if done, ok := x.state.Ceremonies().Get(c.Ceremony); ok && done.Purpose == PurposeAppointment && done.Phase == PhaseDone {
		if made, _ := x.state.Certificate(done.Appointment.Certificate.Credential); made.RevokedAt != 0 {
			return refuse(CodeCeremony, "the certificate issued to %s has since been revoked: "+
				"the new administrator must create another request (conclave client-cert request)", done.Appointment.Certificate.Name)
		}
		for _, r := range done.Appointment.Approvers {
			if made, known := x.state.Certificate(r.Certificate.Credential); !known || made.RevokedAt != 0 {
				return refuse(CodeCeremony, "the certificate issued to %s is no longer valid; %s", r.Certificate.Name, seeApproversExpired)
			}
		}
		x.result.Ceremony = done.ID // who comes late, or lost the answer, reads the certificate
		return nil
	}
	open, err := x.inPhase(c.Ceremony, PurposeAppointment, PhaseSign)
	if err != nil {
		return err
	}
	message := open.Appointment.Message(RosterHash(open.Roster), open.StartedIndex)
	if err := checkSignature(open.Roster, c.Custodian, message, c.Signature); err != nil {
		return err
	}
	signed := open.Appointment.Signatures
	if slices.ContainsFunc(signed, func(s RosterSignature) bool { return s.Custodian == c.Custodian }) {
		x.result.Ceremony = open.ID
		return nil
	}
	next := *open.Appointment
	if len(next.Approvers) > 0 { // the rule may have regained its quorum, or an approver may have been revoked
		if _, _, err := x.checkReappointments(next.Approvers); err != nil {
			return err
		}
	}
	next.Signatures = append(slices.Clip(signed), RosterSignature{Custodian: c.Custodian, Signature: c.Signature})
	enough := len(next.Signatures) >= int(open.Roster.Threshold)
	if enough {
		// Time has passed since it was proposed. One free slot is enough for all approvers: the table's limit need not be exact.
		for _, made := range next.Certificates() {
			if err := made.recordable(x, made.appointedAt(x.state.now)); err != nil {
				return err
			}
		}
		if next.Sole {
			if err := x.roomForBarrier(); err != nil {
				return err
			}
		}
	}
	if !enough || !next.Sole {
		x.gives()
	}
	open.Appointment = &next
	open = open.note(x, string(c.Custodian), x.deed.Action, "custodian="+string(c.Custodian), PhaseSign)
	if enough {
		open.note(x, "", endCeremony, "", PhaseDone)
		if next.Sole {
			x.restrict(next.Certificate.subject())
			x.dismissAdministrators("custodians made " + next.Certificate.Name + " the only administrator")
		}
		for _, made := range next.Certificates() {
			made.recordWithOrigin(x, made.Origin)
		}
	}
	return nil
}

// replay revokes every administrator by name. The lifecycle log has the command only if it dismissed all others.
func (SignAppointment) replay(r *restore) Taken {
	var parts []Command
	for _, c := range r.state.certificates.Values() {
		one := RevokeCertificates{Role: c.Role, Name: c.Name, Reason: "custodians had made somebody else the only administrator"}
		if c.Role == RoleAdministrator && c.RevokedAt == 0 && !slices.Contains(parts, Command(one)) {
			parts = append(parts, one)
		}
	}
	return r.repeat(clusterSubject, parts...)
}
