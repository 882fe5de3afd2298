package policy

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// publicKeys returns the SHA-256 hash of each certificate's public key. It skips certificates that cannot be parsed.
func publicKeys(certificates [][]byte) (all []fsm.Fingerprint) {
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, sha256.Sum256(c.RawSubjectPublicKeyInfo))
		}
	}
	return all
}

// lockedOutAuthorities returns the trust rules and identity providers that would stop trusting a CA if it switched from the present chain
// to the next chain. Each of them trusts a certificate in the present chain, but none in the next chain.
func lockedOutAuthorities(s *fsm.State, present, next fsm.Chain) (all []fsm.ForeignAuthority) {
	rules := s.Foreign().Authorities()
	if len(rules) == 0 {
		return nil
	}
	before := publicKeys(present.Certificates)
	after := publicKeys(next.Certificates)
	for _, a := range rules {
		named := publicKeys(a.Certificates)
		isNamed := func(key fsm.Fingerprint) bool { return slices.Contains(named, key) }
		if slices.ContainsFunc(before, isNamed) && !slices.ContainsFunc(after, isNamed) {
			all = append(all, a)
		}
	}
	return all
}

// lockoutError reports that a trust rule or an identity provider would refuse the certificates that a CA's next version issues.
type lockoutError struct{ rule fsm.ForeignAuthority }

func (e lockoutError) Error() string {
	if e.rule.Provider != nil {
		return "the provider " + e.rule.Name + " trusts an intermediate CA and not its root, so its logins would fail under the next version"
	}
	return "the trust rule " + e.rule.Name + " names an intermediate CA and not its root, so it would refuse the clients of the next version"
}

// advice tells the operator to update the trust rule before the CA switches to its next version, so that no login fails.
func (e lockoutError) advice() string {
	return "add the root, or the next version's certificate, to its --ca file first; see: conclave help ca-logins"
}

// checkLockout returns a lockoutError if a trust rule or provider would stop trusting the CA once it switches to the next chain.
func checkLockout(s *fsm.State, name fsm.KeyName, next fsm.Chain) error {
	present, _ := s.Issuers().Signing(name)
	if rules := lockedOutAuthorities(s, present, next); len(rules) > 0 {
		return lockoutError{rules[0]}
	}
	return nil
}

// LockoutWarnings warns about trust rules that have missed a CA's switch to a new version. It returns a warning for each rule that trusts
// an earlier, unexpired version of the CA, but not the version that issues certificates now.
func LockoutWarnings(s *fsm.State, k *fsm.Key, now fsm.Time) (warnings []string) {
	signing, _ := s.Issuers().Signing(k.Name)
	for _, earlier := range s.Issuers().Of(k.Name).Chains {
		if earlier.Version >= signing.Version || !earlier.NotAfter.After(now) {
			continue
		}
		for _, a := range lockedOutAuthorities(s, earlier, signing) {
			warnings = append(warnings, fmt.Sprintf("%s does not trust version %d of %s, which issues now, so logins that depend on its "+
				"certificates fail; see: conclave help ca-logins", a.Name, signing.Version, k.Name))
		}
	}
	return slices.Compact(warnings)
}

// RenewalsBlockedBy returns a warning for each CA that cannot switch to its next version, because the named trust rule or identity provider
// would not trust that version.
func RenewalsBlockedBy(s *fsm.State, rule string) (warnings []string) {
	issuers := s.Issuers()
	for _, one := range issuers.All() {
		k := s.KeyRecord(one.Key)
		next, waits := NextVersionChain(s, k)
		if !waits && k.Renewal == nil {
			continue
		}
		present, _ := issuers.Signing(k.Name)
		if !waits {
			next = fsm.Chain{Certificates: present.Certificates[1:]}
			if above, err := issuers.RenewalParent(k, s.Time()); err == nil {
				next = above
			}
		}
		for _, a := range lockedOutAuthorities(s, present, next) {
			if obstacle := (lockoutError{a}); a.Name == rule {
				warnings = append(warnings, fmt.Sprintf("%s cannot switch to a new key: %v; %s", k.Name, obstacle, obstacle.advice()))
			}
		}
	}
	return warnings
}
