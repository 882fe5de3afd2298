package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// An approver whose certificate has expired cannot renew it, and a new certificate may need an approval that
// nobody can give any more. So while a rule lacks its quorum, custodians can reappoint its expired approvers. Each
// new certificate has the origin of the expired certificate, as a renewal does, so no group and no rule changes.

// MaxReappointed bounds the approvers of one ceremony. It is enough for the largest quorum.
const MaxReappointed = maxQuorum

const seeApproversExpired = "see conclave help approvers-expired"

// Reappointment is the new certificate of one approver.
type Reappointment struct {
	Certificate Certificate `cbor:"1,keyasint,omitzero"` // replicas set its Origin when the ceremony starts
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

// approverRecords is what the table of certificates says about the approvers of all rules.
type approverRecords struct {
	Approvals // with the origins that are valid now
	rules     []namedRule
	// latest is the last certificate that was recorded for each approver's origin, or nil. It decides whether the approver is revoked,
	// because holders revoke their earlier certificates when they renew, and nobody needs to revoke an expired certificate.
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

// checkExpired refuses a member unless expiry is all that keeps them from approving.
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

// findReappointable returns the member whom custodians can reappoint under the given name, and the rule that needs them. If asked
// has an origin, the member must have it too, because groups may know the same name by different certificates.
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

// awaitsReappointment reports whether a rule lacks its quorum, and would have a quorum for this requester if its
// expired approvers were reappointed.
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

// checkReappointments returns the reappointments with their origins filled in, and the detail of the event that starts their
// ceremony. It checks all of them before any is recorded, so one ceremony can reappoint more approvers than the quorum.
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

// check requires a key that is new to the cluster, because an administrator may have generated a key that was used
// before. No replica can know who generated a new key: custodians vouch for that when they sign its fingerprint.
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
