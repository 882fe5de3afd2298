package cahealth

import (
	"crypto/x509"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

// subjectOf returns nil for a certificate that cannot be read, which matches no name.
func subjectOf(c fsm.Chain) []byte {
	own, err := x509.ParseCertificate(c.Certificates[0])
	if err != nil {
		return nil
	}
	return own.RawSubject
}

// EverWithSubject returns the versions whose certificate has a subject, in ascending order.
func (ca CA) EverWithSubject(subject []byte) (all []fsm.Version) {
	for _, c := range ca.State.Issuers().Of(ca.Key.Name).Chains {
		if certpath.SameName(subjectOf(c), subject) {
			all = append(all, c.Version)
		}
	}
	return all
}

// CoveredBy returns the versions whose revocations are on a chain's CRL. A verifier may take any CRL of a name for all certificates
// of that name.
func (ca CA) CoveredBy(c fsm.Chain) []fsm.Version {
	return append(ca.EverWithSubject(subjectOf(c)), c.Version)
}

// WithSubject is EverWithSubject for the versions whose CRL is in the bundle.
func (ca CA) WithSubject(subject []byte) []fsm.Version {
	return slices.DeleteFunc(ca.EverWithSubject(subject), func(v fsm.Version) bool {
		c, _ := ca.State.Issuers().Of(ca.Key.Name).Chain(v)
		return !c.NotAfter.After(ca.Now) || !ca.SignsStatus(v)
	})
}

// SharingSubject returns the newest group of versions whose CRLs are in the bundle under one name, or nil.
func (ca CA) SharingSubject() []fsm.Version {
	chains := ca.State.Issuers().Of(ca.Key.Name).Chains
	for n := len(chains) - 1; n > 0; n-- {
		if group := ca.WithSubject(subjectOf(chains[n])); len(group) > 1 {
			return group
		}
	}
	return nil
}
