package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// An approver cannot renew a certificate that has expired. Issuing a new certificate may need an approval, and too few approvers may be
// left to give it. To break this deadlock, custodians can reappoint a rule's expired approvers while the rule lacks its quorum.
//
// Groups identify an approver by origin, which is the serial number of the certificate from which their renewals descend. The new
// certificate keeps the origin of the expired certificate, as a renewal does, so no group and no rule has to change.

// MaxReappointed is the largest number of approvers that one ceremony can reappoint. It is enough for the largest quorum.
const MaxReappointed = maxQuorum

const seeApproversExpired = "see conclave help approvers-expired"

// Reappointment is the new certificate of one approver.
type Reappointment struct {
	// Certificate is the record of the new certificate. Replicas set its Origin field when the ceremony starts.
	Certificate Certificate `cbor:"1,keyasint,omitzero"`
	DER         []byte      `cbor:"2,keyasint,omitempty"`
}

func (r Reappointment) member(s *State) Member {
	return Member{WhoOf(ActorOf(s.cluster.ID, r.Certificate.Role, r.Certificate.Name)), r.Certificate.Origin}
}

func reappointmentMessage(roster [32]byte, proposed uint64, all []Reappointment) []byte {
	m := domain("reappointment").bytes(roster[:]).uint64(proposed).uint64(uint64(len(all)))
	for _, r := range all {
		c := r.Certificate
		m = m.text(string(c.Role)).text(c.Name).text(c.Origin).text(c.Serial).bytes(c.Key[:]).time(c.NotBefore).time(c.NotAfter)
	}
	return m
}

// approverRecords collects the certificate records of the approvers of all rules, to decide which approvers can be reappointed.
type approverRecords struct {
	// Approvals has its field assumed set to the origins that have a valid certificate now.
	Approvals
	rules []namedRule
	// latest maps each approver's origin to the last certificate that was recorded for it, or to nil. Only that certificate shows whether
	// the approver is revoked. Earlier certificates show nothing: holders revoke them when they renew, and an expired certificate does not
	// need to be revoked.
	latest map[string]*Certificate
}

func (as Approvals) approverRecords() approverRecords {
	as.assumed = as.validOrigins()
	rs := approverRecords{as, as.groupRules(), map[string]*Certificate{}}
	for _, rule := range rs.rules {
		for _, m := range as.members(rule.Approval, nil) {
			rs.latest[m.Origin] = nil
		}
	}
	for _, c := range as.state.certificates.Values() {
		last, approver := rs.latest[c.origin()]
		if approver && c.Token == nil && (last == nil || c.IssuedAt > last.IssuedAt) {
			rs.latest[c.origin()] = c
		}
	}
	return rs
}

// checkExpired returns nil if the only reason why a member cannot approve is that their certificate has expired. Otherwise it returns an
// error that says why the member cannot be reappointed.
func (rs approverRecords) checkExpired(m Member) error {
	switch last := rs.latest[m.Origin]; {
	case rs.assumed[m.Origin]:
		return refuse(CodeConflict, "%s has a valid certificate, and can renew it (conclave client-cert renew): leave them out", m.Who)
	case last == nil:
		return refuse(CodeNotFound, "the cluster has no record of a certificate with which %s approved: leave them out; %s",
			m.Who, seeApproversExpired)
	case !rs.approves(last, last.NotAfter):
		return refuse(CodeDenied, "the last certificate of %s was revoked, or its key is compromised: leave them out; %s",
			m.Who, seeApproversExpired)
	}
	return nil
}

// findReappointable looks up the approver named in asked, and checks that custodians may reappoint them. It returns that approver, and the
// rule that lacks its quorum without them. If asked has an origin, the approver's origin must match too, because two groups may list the
// same name with different certificates.
func (rs approverRecords) findReappointable(asked Member) (Member, Approval, error) {
	var refused, unneeded, misnamed error
	for _, rule := range rs.rules {
		for _, m := range rs.members(rule.Approval, nil) {
			switch {
			case m.Who != asked.Who:
				if m.Origin != "" && m.Who.samePerson(asked.Who) {
					misnamed = refuse(CodeNotFound, "%s is not an approver, but %s is: if you mean them, write --approver %s=FILE",
						asked.Who, m.Who, m.Who.role())
				}
			case asked.Origin != "" && asked.Origin != m.Origin:
			case rs.Capacity(rule.Approval) >= int(rule.Quorum):
				unneeded = refuse(CodeConflict, "every rule that names %s has its quorum, so its approvers decide, and not the custodians; %s",
					m.Who, seeApproversExpired)
			default:
				if refused = rs.checkExpired(m); refused == nil {
					return m, rule.Approval, nil
				}
			}
		}
	}
	return Member{}, Approval{}, cmp.Or(refused, unneeded, misnamed, refuse(CodeNotFound,
		"%s is not an approver of any rule, and custodians reappoint only existing approvers; %s", asked.Who, seeApproversExpired))
}

// awaitsReappointment reports whether reappointment would unblock a request. That is so if the rule lacks its quorum now, and would reach
// it without the requester once its expired approvers were reappointed.
func (as Approvals) awaitsReappointment(rule Approval, requester Actor) bool {
	if as.state.FeatureLevel() < reappointmentLevel || as.Capacity(rule) >= int(rule.Quorum) {
		return false
	}
	rs := as.approverRecords()
	for _, m := range rs.members(rule, nil) {
		if rs.checkExpired(m) == nil {
			rs.assumed[m.Origin] = true
		}
	}
	return rs.capacity(rule, nil, WhoOf(requester)) >= int(rule.Quorum)
}

// checkReappointments validates the reappointments of one ceremony. It returns them with their origins filled in, and also returns the
// detail text for the event that starts the ceremony. All of them are checked before any is recorded, so one ceremony can reappoint more
// approvers than the quorum needs.
func (x *execution) checkReappointments(asked []Reappointment) (all []Reappointment, detail string, _ error) {
	if len(asked) > MaxReappointed {
		return nil, "", invalid("one ceremony can reappoint at most %d approvers", MaxReappointed)
	}
	rs := x.state.Approvals().approverRecords()
	var names, keys, operations []string
	for _, r := range asked {
		if err := r.check(x, all); err != nil {
			return nil, "", err
		}
		m, rule, err := rs.findReappointable(r.member(x.state))
		if err != nil {
			return nil, "", err
		}
		r.Certificate.Origin = m.Origin
		all = append(all, r)
		names = append(names, string(m.Who))
		keys = append(keys, "sha256:"+r.Certificate.Key.String())
		operations = append(operations, rule.Operation)
	}
	slices.Sort(operations)
	return all, fmt.Sprintf("approvers=%s keys=%s without_quorum=%s",
		strings.Join(names, ","), strings.Join(keys, ","), strings.Join(slices.Compact(operations), ",")), nil
}

// check validates one new certificate. Its key must be new to the cluster, because a key that was used before may have been generated by an
// administrator. Replicas cannot know who generated a new key either. The custodians vouch for that when they sign the key's fingerprint.
func (r Reappointment) check(x *execution, others []Reappointment) error {
	c := r.Certificate
	if err := cmp.Or(c.check(x, c.appointedAt(x.state.now)), validSize("the certificate", r.DER, 1, maxCertificate)); err != nil {
		return err
	}
	for _, other := range others {
		if o := other.Certificate; o.Key == c.Key || o.Serial == c.Serial || (o.Role == c.Role && o.Name == c.Name) {
			return invalid("the requests of %s and %s are for the same approver or key: give one request for each approver", o.Name, c.Name)
		}
	}
	_, isCustodianKey := x.state.Custodian(c.Key)
	certified := slices.ContainsFunc(x.state.certificates.Values(), func(have *Certificate) bool { return have.Key == c.Key })
	if isCustodianKey || certified || x.state.Compromises().Stolen(c.Key) {
		return refuse(CodeExists, "the key in the request of %s has been used before: they must generate a new one "+
			"(conclave client-cert request)", c.Name)
	}
	return nil
}
