package issuer

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// maxOthers keeps a reply well below the size limit of a message. A caller who revokes these is given the next ones.
	maxOthers = 1000
)

// RevokedAuthority is the CA whose certificate was revoked. A revocation does not spread to the CA's other certificates, because
// an old version is routinely revoked after its replacement.
type RevokedAuthority struct {
	Name   fsm.KeyName   // empty if the key is not in this cluster, or the caller may not read it
	Others []*fsm.Issued // unexpired and not revoked, from the parents that the caller may read
}

// revokedAuthority describes the CA of a certificate that i has just revoked, and warns of what remains valid. It returns nil for
// a certificate that is not a CA's.
func (i Issuer) revokedAuthority(c policy.Principal, r Revocation, revoked *fsm.Issued, now fsm.Time) (*RevokedAuthority, string) {
	if i.Record.Issues != fsm.IssuesX509 || revoked.Template != "" || r.ImportedVersion != 0 && revoked.Certificate == nil {
		return nil, ""
	}
	s, owners := i.State, caKeys(i.State)
	readable := func(name fsm.KeyName) bool { return policy.Authorize(s, c, fsm.ReadKey, s.OfKey(name)) == nil }
	names := owners[revoked.Subject]
	var valid []*fsm.Issued
	if len(names) > 0 {
		valid = validCertificatesOf(s, owners, names, now)
	} else if certificate := r.parsed(revoked); certificate != nil && certificate.IsCA {
		valid = i.validNamesakes(certificate, owners, now)
	} else {
		return nil, ""
	}

	found, beyond := &RevokedAuthority{}, 0
	for _, other := range valid {
		if readable(other.Key) {
			found.Others = append(found.Others, other)
		} else {
			beyond++
		}
	}
	warning := nameOthers(found.Others, revoked.Cause)
	found.Others = found.Others[:min(len(found.Others), maxOthers)]
	if at := slices.IndexFunc(names, readable); at >= 0 {
		found.Name = names[at]
		if beyond += i.unrecordedChains(found.Name, now); beyond > 0 {
			warning = sentence(warning, fmt.Sprintf("%s still has certificates from parents that are external or that you may not "+
				"read (%d); see %s", found.Name, beyond, suggest.Command("conclave ca show %s", found.Name)))
		}
	}
	if warning != "" && slices.ContainsFunc(names, func(name fsm.KeyName) bool { return canReturn(s, name, revoked) }) {
		warning = sentence(warning, fmt.Sprintf("below feature level %d, anyone who may activate, rotate or update the CA's key "+
			"can make it issue again under those certificates", fsm.GenerationsLevel))
	}
	return found, warning
}

// parsed returns the revoked certificate, or nil if neither the cluster nor the request has it.
func (r Revocation) parsed(revoked *fsm.Issued) *x509.Certificate {
	if certificate, err := x509.ParseCertificate(revoked.Certificate); err == nil {
		return certificate
	}
	if all, err := readPEM(r.Certificate); err == nil && len(all) > 0 {
		return all[0]
	}
	return nil
}

// caKeys maps public keys to the X.509 CAs that have them. An imported key can have several names. The chains are read too,
// because a destroyed version has lost its public key.
func caKeys(s *fsm.State) map[fsm.Fingerprint][]fsm.KeyName {
	owners := map[fsm.Fingerprint][]fsm.KeyName{}
	for _, ca := range s.Issuers().All() {
		record := s.KeyRecord(ca.Key)
		if record.Issues != fsm.IssuesX509 {
			continue
		}
		keys := map[fsm.Fingerprint]bool{}
		for _, v := range record.Versions {
			if len(v.PublicKey) > 0 || len(v.Tainted) > 0 {
				keys[fingerprint(v)] = true
			}
		}
		for _, chain := range ca.Chains {
			for _, own := range linksOf(chain.Certificates[:1]) {
				keys[own.key] = true
			}
		}
		for key := range keys {
			owners[key] = append(owners[key], ca.Key)
		}
	}
	return owners
}

func isValidCA(c *fsm.Issued, now fsm.Time) bool {
	return c.Template == "" && !c.Revoked() && c.NotAfter.After(now)
}

// validCertificatesOf returns what any parent has issued for any version of the named CAs, whether or not it is installed.
func validCertificatesOf(s *fsm.State, owners map[fsm.Fingerprint][]fsm.KeyName, names []fsm.KeyName, now fsm.Time) (all []*fsm.Issued) {
	named := func(name fsm.KeyName) bool { return slices.Contains(names, name) }
	for c := range s.Issuers().Unexpired() {
		if isValidCA(c, now) && slices.ContainsFunc(owners[c.Subject], named) {
			all = append(all, c)
		}
	}
	return all
}

// validNamesakes is for a CA whose key is outside the cluster. A subject identifies a CA only at one parent, and a CA of this
// cluster that shares the subject is a different CA.
func (i Issuer) validNamesakes(of *x509.Certificate, owners map[fsm.Fingerprint][]fsm.KeyName, now fsm.Time) (all []*fsm.Issued) {
	key := fsm.Fingerprint(pki.Fingerprint(of))
	for c := range i.State.Issuers().IssuedBy(i.Key, "") {
		if !isValidCA(c, now) || len(owners[c.Subject]) > 0 {
			continue
		}
		if other, err := x509.ParseCertificate(c.Certificate); c.Subject == key || err == nil && bytes.Equal(other.RawSubject, of.RawSubject) {
			all = append(all, c)
		}
	}
	return all
}

// unrecordedChains counts the valid certificates that a CA has installed, and that no parent in this cluster has a record of.
func (i Issuer) unrecordedChains(name fsm.KeyName, now fsm.Time) (n int) {
	issuers := i.State.Issuers()
	for _, chain := range issuers.Of(name).Chains {
		own, err := x509.ParseCertificate(chain.Certificates[0])
		if err != nil || !chain.NotAfter.After(now) || issuers.RevokedAbove(chain) != nil {
			continue
		}
		recorded := func(c *fsm.Issued) bool { return c.Serial == own.SerialNumber.Text(16) }
		if !slices.ContainsFunc(i.survey.certifying(pki.Fingerprint(own)), recorded) {
			n++
		}
	}
	return n
}

// canReturn reports whether a revocation has stopped a CA, and the cluster's level lets the CA move to another certificate.
// Certificates can be revoked at every level, and the previous release can serve the cluster again until the level is raised.
func canReturn(s *fsm.State, name fsm.KeyName, revoked *fsm.Issued) bool {
	signing, has := s.Issuers().Signing(name)
	if !has || s.FeatureLevel() >= fsm.GenerationsLevel || !revoked.EndsKey() {
		return false
	}
	stopping := s.Issuers().RevokedAbove(signing)
	return stopping != nil && stopping.Subject == revoked.Subject
}

// nameOthers gives the command for each of the first few certificates.
func nameOthers(others []*fsm.Issued, cause fsm.Cause) string {
	if len(others) == 0 {
		return ""
	}
	var commands []string
	for _, c := range others[:min(len(others), maxNamed)] {
		commands = append(commands, suggest.Command("conclave ca revoke %s %s --cause %s", c.Key, c.Serial, cause))
	}
	if more := len(others) - maxNamed; more > 0 {
		commands = append(commands, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("the CA has other certificates that are still valid (%d); if the whole CA must stop, repeat conclave ca revoke "+
		"with --all-versions, or revoke each one: %s", len(others), strings.Join(commands, "; "))
}
