package issuer

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
)

// Warnings says what is against an authority.
//
// ByVersion has the gravest thing against each version. Urgent has what somebody must act on: the warning of the version that issues now, those of
// stolen versions that are still believed, and one for each revoked authority below that is still believed.
func (i Issuer) Warnings() (byVersion map[fsm.Version]string, urgent []string) {
	issuers := i.State.Issuers()
	signing, _ := issuers.Signing(i.Key)
	byVersion = map[fsm.Version]string{}
	for _, v := range i.Record.Versions {
		flaw := i.flaw(v)
		if flaw == "" {
			continue
		}
		believers, pressing := i.stillBelieved(v)
		byVersion[v.Version] = sentence(fmt.Sprintf("version %d of %s %s", v.Version, i.Key, flaw), believers...)
		if pressing || v.Version == signing.Version {
			urgent = append(urgent, byVersion[v.Version])
		}
	}
	stopped := i.Stopped()
	switch c := i.State.Cluster(); {
	case c.Lockdown(i.Record) != nil:
		urgent = append(urgent, fmt.Sprintf("%s is locked down and issues nothing; see: conclave lockdown list", i.Key))
	case c.Hold.Holds(i.Record):
		urgent = append(urgent, fmt.Sprintf("%s is held and issues nothing; see: conclave key release", i.Key))
	case stopped != "" && !i.explainsStop(signing):
		urgent = append(urgent, fmt.Sprintf("%s cannot issue: %s", i.Key, stopped))
	}
	urgent = append(urgent, i.replacementWarnings()...)
	urgent = append(urgent, i.strayWarnings()...)
	urgent = append(urgent, i.unpublishedParents()...)
	urgent = append(urgent, i.serialZeroWarnings()...)
	var ended endings
	for one := range issuers.IssuedBy(i.Key, "") {
		ended.note(one, i.State.Time())
	}
	for _, one := range ended.all {
		if why := i.revokedInVain(one); why != "" {
			urgent = append(urgent, why)
		}
	}
	return byVersion, urgent
}

// sentence joins those parts that are not empty.
func sentence(first string, more ...string) string {
	return strings.Join(slices.DeleteFunc(append([]string{first}, more...), func(part string) bool { return part == "" }), "; ")
}

// stillBelieved says who believes a version although it is stolen, and how to end that. Pressing: the cluster sees that it is not done.
func (i Issuer) stillBelieved(v fsm.KeyVersion) (believers []string, pressing bool) {
	if v.CompromisedAt.IsZero() || i.Record.Issues != fsm.IssuesX509 {
		return nil, false
	}
	key := fingerprint(v)
	chain, installed := i.Chain(v.Version)
	if installed {
		for _, own := range linksOf(chain.Certificates[:1]) {
			key = own.key // a version that was destroyed before the report has no fingerprint, so no CRL lists it unasked
		}
		for _, one := range i.withoutRecord(chain) {
			believers, pressing = append(believers, notRecorded(one)), true
		}
	}
	for _, one := range i.survey.certifying(key) {
		switch {
		case one.Key == i.Key && one.Version == v.Version:
			believers = append(believers, "it was a root: remove it from every verifier")
		case i.stands(one):
			believers, pressing = append(believers, notRevoked(one)), true
		case !signsStatus(i.State, one):
			believers = append(believers, fmt.Sprintf("no verifier will learn of its revocation, because version %d of %s signs nothing: %s",
				one.Version, one.Key, endAbove))
			pressing = pressing || !installed // no certificate of the authority would show it
		}
	}
	admitting := i.survey.admitting(fingerprint(v))
	return append(slices.Compact(believers), admitting...), pressing || len(admitting) > 0
}

// revokedInVain says who still believes an authority below, whose key has ended with this certificate: other parents, or the cluster itself. Empty: nobody here.
// Other parents are not made to revoke, or one team's authority could end another's.
func (i Issuer) revokedInVain(c *fsm.Issued) string {
	if i.Record.Issues != fsm.IssuesX509 || !endsAuthority(c, i.State.Time()) {
		return ""
	}
	var believers []string
	for _, other := range i.survey.certifying(c.Subject) {
		if c.Cause.Compromise() && other.Key != i.Key && i.stands(other) { // for other causes it may well have moved
			believers = append(believers, notRevoked(other))
		}
	}
	if believers = append(believers, i.survey.admitting(c.Subject)...); len(believers) == 0 {
		return ""
	}
	return sentence(fmt.Sprintf("%s has revoked the CA with certificate %s (%s)", i.Key, c.Serial, c.Cause), believers...)
}

// stands reports whether its issuer has revoked neither a certificate nor the key in it.
func (i Issuer) stands(c *fsm.Issued) bool {
	return !cahealth.AsPublished(i.State, c).Revoked() && i.State.Issuers().Banned(c, "") == nil
}

func notRevoked(c *fsm.Issued) string {
	return fmt.Sprintf("%s has not revoked its certificate (%s)", c.Key,
		suggest.Command("conclave ca revoke %s %s --cause ca-compromise", c.Key, c.Serial))
}

func notRecorded(c Unrevoked) string {
	return fmt.Sprintf("%s has no record of its certificate %s, so its CRL does not list it (%s)", c.Parent, c.Serial,
		suggest.Command("conclave ca revoke %s --certificate FILE --cause ca-compromise", c.Parent))
}

// endAbove is what is left to do where an authority signs no revocations.
const endAbove = "revoke that version's own certificate at its parent, or remove that root from every verifier"

// signsStatus reports whether the version that has issued a certificate can tell verifiers about it.
func signsStatus(s *fsm.State, c *fsm.Issued) bool {
	k := s.KeyRecord(c.Key)
	if k == nil {
		return false
	}
	v, has := k.Version(c.Version)
	return has && s.Permit(fsm.OpSignStatus, k, v, "").Allowed
}

func (i Issuer) flaw(v fsm.KeyVersion) string {
	issuers := i.State.Issuers()
	c, _ := i.Chain(v.Version)
	switch revoked, compromised := issuers.RevokedAbove(c), issuers.CompromisedAbove(c); {
	case !v.CompromisedAt.IsZero():
		return "is compromised"
	case revoked != nil:
		why := fmt.Sprintf("is revoked by %s (%s)", revoked.Key, cmp.Or(string(revoked.Cause), "with another certificate for the same key"))
		if !bytes.Equal(revoked.Certificate, c.Certificates[0]) {
			return fmt.Sprintf("chains to certificate %s, which %s", revoked.Serial, why)
		}
		return why
	case compromised != nil:
		return fmt.Sprintf("chains to version %d of %s, which is compromised", compromised.Version, compromised.Key)
	case v.State != fsm.StateActive && i.missesStatus(v.Version):
		return fmt.Sprintf("is %s and cannot sign revocations", v.State)
	}
	return ""
}
