package cahealth

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// AsPublished returns a certificate's record with the status that CRLs and OCSP give it. The certificate is revoked if the cluster
// knows that its private key is compromised, whether or not anyone has revoked it. It takes and returns nil for a missing record.
func AsPublished(s *fsm.State, c *fsm.Issued) *fsm.Issued {
	if c == nil || c.Revoked() || !s.Compromises().Stolen(c.Subject) {
		return c
	}
	stolen := *c
	stolen.Cause = fsm.CauseKeyCompromise
	stolen.RevokedAt = c.At // the index of compromised keys has no dates, and no use of the certificate is known to be safe
	return &stolen
}

// IsRevoked reports whether a certificate in a chain is revoked. One for a stolen key counts only while its signer can publish that,
// so a stolen root's own certificate does not.
func (ca CA) IsRevoked(chain fsm.Chain) bool {
	issuers := ca.State.Issuers()
	return issuers.RevokedAbove(chain) != nil || slices.ContainsFunc(chain.Above, func(id string) bool {
		signer, serial, _ := strings.CutLast(id, ":")
		c := AsPublished(ca.State, issuers.Issued(fsm.KeyName(signer), serial))
		if c == nil || !c.Revoked() {
			return false
		}
		parent := CA{State: ca.State, Key: ca.State.KeyRecord(c.Key), Now: ca.Now}
		return parent.Key != nil && parent.SignsStatus(c.Version)
	})
}
