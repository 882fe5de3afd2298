package issuer

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// Warnings says for each version the gravest thing that is against it. Urgent has those of the version that issues now, and of stolen versions that
// an authority of the cluster still certifies, also by a certificate that was replaced or never installed; and it names revoked authorities below that somebody here still trusts.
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
	for one := range issuers.IssuedBy(i.Key, "") {
		if why := i.revokedInVain(one); why != "" {
			urgent = append(urgent, why)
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
			why += notRevoked(one)
			pressing = true
		case !signsStatus(i.State, one):
			why += fmt.Sprintf(", and no verifier hears of its revocation, because version %d of %s signs nothing: %s", one.Version, one.Key, endAbove)
			pressing = pressing || !installed // no certificate of the authority would show it
		}
	}
	admitted := i.admitted(sha256.Sum256(v.PublicKey))
	return why + admitted, pressing || admitted != ""
}

// revokedInVain says who still trusts an authority below, whose key has ended with this certificate: other parents, or the cluster itself. Empty: nobody here.
// Others are not made to revoke, or one team's authority could end another's.
func (i Issuer) revokedInVain(c *fsm.Issued) (why string) {
	if i.Record.Issues != fsm.IssuesX509 || c.Template != "" || !c.EndsKey() || !c.NotAfter.After(i.State.Time()) {
		return ""
	}
	issuers, stolen := fsm.IssuersOf(i.State), strings.HasSuffix(string(c.Cause), "-compromise") // for other causes it may well have moved
	for _, other := range issuers.Certifying([]fsm.Fingerprint{c.Subject}) {
		if other.Key != i.Key && !other.Revoked() && issuers.Banned(other, "") == nil && stolen {
			why += notRevoked(other)
		}
	}
	if why += i.admitted(c.Subject); why == "" {
		return ""
	}
	return fmt.Sprintf("%s has revoked the authority with certificate %s (%s)%s", i.Key, c.Serial, c.Cause, why)
}

func notRevoked(c *fsm.Issued) string {
	return fmt.Sprintf(", and %s has not revoked its certificate (conclave ca revoke %[1]s %s --cause ca-compromise)", c.Key, c.Serial)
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

// admitted names the foreign authorities and providers whose certificates, as this cluster has them, stand above a stolen key. It goes on a sentence.
func (i Issuer) admitted(key fsm.Fingerprint) (why string) {
	trusted := i.State.Foreign().Authorities()
	if len(trusted) == 0 {
		return ""
	}
	keys := above(i.State, key)
	for _, a := range trusted {
		switch {
		case !slices.ContainsFunc(keysOf(a.Certificates), func(key fsm.Fingerprint) bool { return slices.Contains(keys, key) }):
		case a.Provider != nil:
			why += fmt.Sprintf(", and the thief can pose as the provider %s, whatever is revoked (give it another --ca, or: conclave provider remove %[1]s)", a.Name)
		default:
			why += fmt.Sprintf(", and this cluster lets the thief in, by the rule %s, whatever is revoked (conclave pki distrust %[1]s)", a.Name)
		}
	}
	return why
}

// above is a key and all from which a path leads to it, by the certificates that this cluster has signed or installed. Revoked ones count: nodes read no revocations.
func above(s *fsm.State, key fsm.Fingerprint) []fsm.Fingerprint {
	issuers := fsm.IssuersOf(s)
	installed := map[fsm.Fingerprint][]fsm.Fingerprint{} // the signers of each key
	for _, one := range issuers.All() {
		for _, chain := range one.Chains {
			for keys := keysOf(chain.Certificates); len(keys) > 1; keys = keys[1:] {
				installed[keys[0]] = append(installed[keys[0]], keys[1])
			}
		}
	}
	all := []fsm.Fingerprint{key}
	for level := all; len(level) > 0; {
		var signers []fsm.Fingerprint
		for _, key := range level {
			signers = append(signers, installed[key]...)
		}
		for _, one := range issuers.Certifying(level) {
			if k := s.KeyRecord(one.Key); k != nil {
				v, _ := k.Version(one.Version)
				signers = append(signers, sha256.Sum256(v.PublicKey))
			}
		}
		level = nil
		for _, signer := range signers {
			if !slices.Contains(all, signer) {
				all, level = append(all, signer), append(level, signer)
			}
		}
	}
	return all
}

func keysOf(certificates [][]byte) (all []fsm.Fingerprint) {
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, sha256.Sum256(c.RawSubjectPublicKeyInfo))
		}
	}
	return all
}
