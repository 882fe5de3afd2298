package cahealth

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// longestRootNotice keeps a root of 30 years from being announced for twelve of them.
const longestRootNotice = 5 * 365 * 24 * time.Hour

// CA is an issuer of any kind, at one time.
type CA struct {
	State *fsm.State
	Key   *fsm.Key
	Now   fsm.Time
}

// All yields the issuers by name.
func All(s *fsm.State, now fsm.Time) iter.Seq[CA] {
	return func(yield func(CA) bool) {
		for _, i := range s.Issuers().All() {
			if !yield(CA{State: s, Key: s.KeyRecord(i.Key), Now: now}) {
				return
			}
		}
	}
}

// Issuing returns the version that a request for a certificate or a token would use.
func (ca CA) Issuing() fsm.KeyVersion {
	if chain, has := ca.State.Issuers().Signing(ca.Key.Name); has {
		v, _ := ca.Key.Version(chain.Version)
		return v
	}
	return ca.Key.PrimaryVersion()
}

// Stopped says why the CA cannot issue, or returns "".
func (ca CA) Stopped() string {
	issuers := ca.State.Issuers()
	chain, certified := issuers.Signing(ca.Key.Name)
	v := ca.Issuing()
	switch {
	case ca.Key.Issues == fsm.IssuesX509 && !certified:
		return "it has no certificate"
	case certified && !chain.NotAfter.After(ca.Now):
		return "its certificate chain expired on " + chain.NotAfter.Time().Format(time.DateOnly)
	case issuers.RevokedAbove(chain) != nil:
		return "a certificate in its chain is revoked"
	case chain.Barred:
		return fmt.Sprintf("it was revoked after the certificate of version %d was signed; see: conclave help ca-revoked", v.Version)
	case ca.Key.Renewal != nil && !issuers.End(ca.Key, chain).After(ca.Now):
		return "its originator period has ended, and its renewal is not complete"
	case v.State != fsm.StateActive:
		return fmt.Sprintf("version %d is %s", v.Version, v.State)
	}
	if p := ca.State.Permit(fsm.OpIssue, ca.Key, v, ""); !p.Allowed {
		return p.Message
	}
	return ""
}

// Outage reports whether the CA cannot issue, although it was set up and no person has retired it.
func (ca CA) Outage() bool {
	record := ca.State.Issuers().Of(ca.Key.Name)
	setUp := len(record.Chains) > 0 || len(record.Templates) > 0
	primary := ca.Key.PrimaryVersion()
	retired := (primary.State == fsm.StateDeactivated && !primary.DeactivatedByDate()) || primary.State >= fsm.StateDestroyScheduled
	return setUp && !retired && primary.State != fsm.StatePreActive && ca.Stopped() != ""
}

// Uncertified returns the active versions that are newer than the issuing one, and have no certificate.
func (ca CA) Uncertified() (all []fsm.Version) {
	record := ca.State.Issuers().Of(ca.Key.Name)
	if len(record.Chains) == 0 {
		return nil
	}
	issuing := ca.Issuing().Version
	for _, v := range ca.Key.Versions {
		if _, has := record.Chain(v.Version); !has && v.Version > issuing && v.State == fsm.StateActive {
			all = append(all, v.Version)
		}
	}
	return all
}

// SignsStatus reports whether a version may sign CRLs and OCSP responses.
func (ca CA) SignsStatus(version fsm.Version) bool {
	v, has := ca.Key.Version(version)
	return has && ca.State.Permit(fsm.OpSignStatus, ca.Key, v, "").Allowed
}

// Unexpired yields the unexpired certificates that a version has issued to others, including revoked ones.
func (ca CA) Unexpired(version fsm.Version) iter.Seq[*fsm.Issued] {
	return func(yield func(*fsm.Issued) bool) {
		v, _ := ca.Key.Version(version)
		own := fsm.Fingerprint(sha256.Sum256(v.PublicKey))
		chain, _ := ca.State.Issuers().Of(ca.Key.Name).Chain(version)
		for c := range ca.State.Issuers().IssuedBy(ca.Key.Name, "") {
			if c.Version != version || !c.NotAfter.After(ca.Now) {
				continue
			}
			selfSigned := c.Subject == own || slices.Contains(chain.Above, c.ID()) // a destroyed version has no public key
			if !selfSigned && !yield(c) {
				return
			}
		}
	}
}

// Gap describes the unexpired certificates of a version that signs no CRL.
type Gap struct {
	Version               fsm.Version
	Certificates, Revoked int
	Until                 fsm.Time // when the last of them expires
}

// Gaps returns the versions whose certificates have no CRL. It omits a version whose own certificate is revoked, because
// that revocation ends everything below it.
func (ca CA) Gaps() (all []Gap) {
	issuers := ca.State.Issuers()
	for _, chain := range issuers.Of(ca.Key.Name).Chains {
		if !chain.NotAfter.After(ca.Now) || ca.SignsStatus(chain.Version) || ca.IsRevoked(chain) {
			continue
		}
		gap := Gap{Version: chain.Version}
		for c := range ca.Unexpired(chain.Version) {
			gap.Certificates++
			gap.Until = max(gap.Until, c.NotAfter)
			if c.Revoked() {
				gap.Revoked++
			}
		}
		if gap.Certificates > 0 {
			all = append(all, gap)
		}
	}
	return all
}

// RootEnding returns when the root above a working CA ends, and whether it is time to replace that root.
//
// That is so in the last two fifths of the root's life. With the default lifetimes, people then have a year to distribute
// the next root before an intermediate's certificate would be cut short.
func (ca CA) RootEnding() (end time.Time, due bool) {
	chain, has := ca.State.Issuers().Signing(ca.Key.Name)
	if !has || ca.Stopped() != "" {
		return time.Time{}, false
	}
	root, err := x509.ParseCertificate(chain.Certificates[len(chain.Certificates)-1])
	if err != nil {
		return time.Time{}, false
	}
	end = root.NotAfter
	if len(chain.Certificates) == 1 { // the root's key may be deactivated before its certificate expires
		end = ca.State.Issuers().End(ca.Key, chain).Time()
	}
	return end, end.Sub(ca.Now.Time()) < min(end.Sub(root.NotBefore)/5*2, longestRootNotice)
}
