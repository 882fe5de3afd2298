package issuer

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// Warnings says for each version the gravest thing that is against it. Urgent has those of the version that issues now, and of stolen versions that
// an authority of the cluster still certifies, also by a certificate that was replaced or never installed.
func (i Issuer) Warnings() (all map[fsm.Version]string, urgent []string) {
	issuers := fsm.IssuersOf(i.State)
	var stolen []fsm.Fingerprint
	for _, v := range i.Record.Versions {
		if !v.CompromisedAt.IsZero() && i.Record.Issues == fsm.IssuesX509 {
			stolen = append(stolen, sha256.Sum256(v.PublicKey))
		}
	}
	certificates := issuers.Certifying(stolen)
	signing, _ := issuers.Signing(i.Key)
	all = map[fsm.Version]string{}
	for _, v := range i.Record.Versions {
		why, pressing := i.flaw(v), false
		if why == "" {
			continue
		}
		if fingerprint := fsm.Fingerprint(sha256.Sum256(v.PublicKey)); slices.Contains(stolen, fingerprint) {
			var more string
			more, pressing = i.stillTrusted(v, slices.DeleteFunc(slices.Clone(certificates), func(c *fsm.Issued) bool { return c.Subject != fingerprint }))
			why += more
		}
		if all[v.Version] = fmt.Sprintf("version %d of %s %s", v.Version, i.Key, why); pressing || v.Version == signing.Version {
			urgent = append(urgent, all[v.Version])
		}
	}
	return all, urgent
}

// stillTrusted says who still believes a stolen version that has these certificates, and how to end that. Pressing: the cluster sees that it is not done.
func (i Issuer) stillTrusted(v fsm.KeyVersion, certificates []*fsm.Issued) (why string, pressing bool) {
	_, installed := i.Chain(v.Version)
	for _, one := range certificates {
		switch {
		case one.Key == i.Key && one.Version == v.Version:
			why += ", and it was a root: take it out of every verifier"
		case !one.Revoked() && fsm.IssuersOf(i.State).Banned(one, "") == nil:
			why += fmt.Sprintf(", and %s has not revoked its certificate (conclave ca revoke %[1]s %s --cause ca-compromise)", one.Key, one.Serial)
			pressing = true
		case !signsStatus(i.State, one):
			why += fmt.Sprintf(", and no verifier hears of its revocation, because version %d of %s signs nothing: %s", one.Version, one.Key, endAbove)
			pressing = pressing || !installed // no certificate of the authority would show it
		}
	}
	for _, rule := range i.admitting(v, certificates) {
		why += fmt.Sprintf(", and this cluster lets the thief in, by the rule %s, whatever is revoked (conclave pki distrust %[1]s)", rule)
		pressing = true
	}
	return why, pressing
}

// endAbove is what is left to do where an authority signs no revocations.
const endAbove = "revoke that version's own certificate at its parent, or take that root out of every verifier"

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
	issuers := fsm.IssuersOf(i.State)
	c, _ := i.Chain(v.Version)
	switch revoked, compromised := issuers.RevokedAbove(c), issuers.CompromisedAbove(c); {
	case !v.CompromisedAt.IsZero():
		return "is compromised"
	case revoked != nil:
		why := fmt.Sprintf("is revoked by %s (%s)", revoked.Key, cmp.Or(string(revoked.Cause), "with another certificate for the same key"))
		if !bytes.Equal(revoked.Certificate, c.Certificates[0]) {
			return fmt.Sprintf("stands below certificate %s, which %s", revoked.Serial, why)
		}
		return why
	case compromised != nil:
		return fmt.Sprintf("stands below version %d of %s, which is compromised", compromised.Version, compromised.Key)
	case v.State != fsm.StateActive:
		return fmt.Sprintf("is %s, and signs no revocations", v.State)
	}
	return ""
}

// admitting names the cluster's own rules of trust that take certificates made with a stolen version: they have its key, or one above any of its certificates.
func (i Issuer) admitting(v fsm.KeyVersion, certificates []*fsm.Issued) (rules []string) {
	issuers := fsm.IssuersOf(i.State)
	own, _ := i.Chain(v.Version)
	var above [][]byte
	if own.NotAfter.After(i.State.Time()) {
		above = slices.Clone(own.Certificates)
	}
	for _, one := range certificates {
		chain, _ := issuers.Of(one.Key).Chain(one.Version)
		above = append(above, chain.Certificates...)
	}
	keys := append(publicKeys(above), string(v.PublicKey))
	for _, a := range i.State.Foreign().Authorities() {
		if a.Provider == nil && slices.ContainsFunc(publicKeys(a.Certificates), func(key string) bool { return slices.Contains(keys, key) }) {
			rules = append(rules, a.Name)
		}
	}
	return rules
}

func publicKeys(certificates [][]byte) (all []string) {
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, string(c.RawSubjectPublicKeyInfo))
		}
	}
	return all
}
