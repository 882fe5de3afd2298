package issuer

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// survey is who has certified whom, by the certificates that one state has signed or installed. Revoked ones count, because nodes read no revocations.
//
// Each part is made when it is first needed, in one pass over the certificates, however many authorities are stolen.
// A survey belongs to one request, and is not safe for concurrent use.
type survey struct {
	state     *fsm.State
	certified map[fsm.Fingerprint][]*fsm.Issued // see certifying
	trusted   []trust                           // see trusts
	ended     endings                           // of all issuers; made with trusted
}

// trust is a rule or a provider, with the authorities that it believes: its own, and all below them.
type trust struct {
	fsm.ForeignAuthority
	believed []link // from the top down, one for each key
	keys     map[fsm.Fingerprint]bool
}

// link is a certificate for an authority's key.
type link struct {
	key         fsm.Fingerprint
	certificate []byte // DER
	notAfter    fsm.Time
}

// endings has one revoked certificate for each authority whose key has ended: that of a theft, if there is one.
type endings struct {
	all []*fsm.Issued
	at  map[fsm.Fingerprint]int
}

func endsAuthority(c *fsm.Issued, now fsm.Time) bool {
	return c.Template == "" && c.EndsKey() && c.NotAfter.After(now)
}

func (e *endings) note(c *fsm.Issued, now fsm.Time) {
	if !endsAuthority(c, now) {
		return
	}
	if e.at == nil {
		e.at = map[fsm.Fingerprint]int{}
	}
	if at, known := e.at[c.Subject]; !known {
		e.at[c.Subject], e.all = len(e.all), append(e.all, c)
	} else if !e.all[at].Cause.Compromise() {
		e.all[at] = c
	}
}

// certifying finds the certificates for a public key that have not ended.
func (v *survey) certifying(key fsm.Fingerprint) []*fsm.Issued {
	if v.certified == nil {
		v.certified = map[fsm.Fingerprint][]*fsm.Issued{}
		for c := range v.state.Issuers().Unexpired() {
			v.certified[c.Subject] = append(v.certified[c.Subject], c)
		}
	}
	return v.certified[key]
}

// trusts follows each rule and provider down to all that it believes.
func (v *survey) trusts() []trust {
	if v.trusted != nil {
		return v.trusted
	}
	rules := v.state.Foreign().Authorities()
	if len(rules) == 0 {
		return nil
	}
	signed := v.signed()
	for _, a := range rules {
		t := trust{ForeignAuthority: a, keys: map[fsm.Fingerprint]bool{}}
		for next := linksOf(a.Certificates); len(next) > 0; next = next[1:] {
			if l := next[0]; !t.keys[l.key] && l.notAfter.After(v.state.Time()) {
				t.keys[l.key], t.believed = true, append(t.believed, l)
				next = append(next, signed[l.key]...)
			}
		}
		v.trusted = append(v.trusted, t)
	}
	return v.trusted
}

// signed has for each key the authorities that it has certified. On its way it notes those that have ended.
func (v *survey) signed() map[fsm.Fingerprint][]link {
	all, issuers := map[fsm.Fingerprint][]link{}, v.state.Issuers()
	for _, one := range issuers.All() {
		for _, chain := range one.Chains {
			for links := linksOf(chain.Certificates); len(links) > 1; links = links[1:] {
				all[links[1].key] = append(all[links[1].key], links[0])
			}
		}
	}
	for c := range issuers.Unexpired() {
		v.ended.note(c, v.state.Time())
		if c.Template != "" || c.Certificate == nil {
			continue
		}
		if k := v.state.KeyRecord(c.Key); k != nil {
			version, _ := k.Version(c.Version)
			signer := fingerprint(version)
			all[signer] = append(all[signer], link{c.Subject, c.Certificate, c.NotAfter})
		}
	}
	return all
}

func linksOf(certificates [][]byte) (all []link) {
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, link{pki.Fingerprint(c), der, fsm.TimeOf(c.NotAfter)})
		}
	}
	return all
}

// fingerprint is that of a version's public key. A tombstone has it only if the version was compromised.
func fingerprint(v fsm.KeyVersion) fsm.Fingerprint {
	if len(v.Tainted) == sha256.Size {
		return fsm.Fingerprint(v.Tainted)
	}
	return sha256.Sum256(v.PublicKey)
}

// admitting says by which rules and providers the holder of a key still gets into this cluster.
func (v *survey) admitting(key fsm.Fingerprint) (all []string) {
	for _, t := range v.trusts() {
		if t.keys[key] && !v.refuses(t, key) {
			all = append(all, t.danger())
		}
	}
	return all
}

// refuses reports whether a rule lets nobody in below a key. A provider's server is verified by TLS alone.
func (v *survey) refuses(t trust, key fsm.Fingerprint) bool {
	return t.Provider == nil && v.state.Compromises().Stolen(key)
}

// Believing lists the rules and the providers that believe a version of a key as an authority. It may be an ordinary key here.
func Believing(s *fsm.State, k *fsm.Key) []fsm.ForeignAuthority {
	return (&survey{state: s}).believing(k)
}

func (v *survey) believing(k *fsm.Key) (all []fsm.ForeignAuthority) {
	for _, t := range v.trusts() {
		if slices.ContainsFunc(k.Versions, func(version fsm.KeyVersion) bool { return t.keys[fingerprint(version)] }) {
			all = append(all, t.ForeignAuthority)
		}
	}
	return all
}

// TrustedBy names the rules and the providers of this cluster that believe a version of an authority.
func (i Issuer) TrustedBy() (rules, providers []string) {
	if i.Record.Issues != fsm.IssuesX509 {
		return nil, nil
	}
	for _, a := range i.survey.believing(i.Record) {
		if a.Provider != nil {
			providers = append(providers, a.Name)
		} else {
			rules = append(rules, a.Name)
		}
	}
	return rules, providers
}

func (t trust) danger() string {
	if t.Provider != nil {
		return fmt.Sprintf("anyone who has the key can impersonate the provider %s (give it another --ca, or: %s)", t.Name,
			suggest.Command("conclave provider remove %s", t.Name))
	}
	return fmt.Sprintf("anyone who has the key can authenticate to this cluster through the rule %s, which does not check "+
		"the revocations of CAs (%s)", t.Name, suggest.Command("conclave client-cert distrust %s", t.Name))
}

// maxNamed authorities stand in the warning of one rule; the others are counted.
const maxNamed = 5

// TrustWarnings has a warning for each rule and provider, by name, that believes an authority whose key is compromised or was ended by a revocation.
// It outlives the destruction of that key, which takes nothing from a thief. The warning also names the renewals that the rule blocks.
func TrustWarnings(s *fsm.State) map[string]string {
	v, all := &survey{state: s}, map[string]string{}
	for _, t := range v.trusts() {
		var parts []string
		found, outcome := 0, "the rule "+t.Name+" refuses clients whose chain has such a key"
		for _, l := range t.believed {
			why := v.against(l.key)
			if why == "" {
				continue
			}
			if !v.refuses(t, l.key) {
				outcome = t.danger()
			}
			if found++; found <= maxNamed {
				parts = append(parts, fmt.Sprintf("the CA %q %s", l.subject(), why))
			}
		}
		if found > maxNamed {
			parts = append(parts, fmt.Sprintf("%d more are compromised or revoked", found-maxNamed))
		}
		if found > 0 {
			parts = append(parts, outcome)
		}
		if parts = append(parts, policy.RenewalsBlockedBy(s, t.Name)...); len(parts) > 0 {
			all[t.Name] = strings.Join(parts, "; ")
		}
	}
	return all
}

// against says why an authority's key must not be believed; empty if nothing is known.
func (v *survey) against(key fsm.Fingerprint) string {
	if v.state.Compromises().Reported(key) {
		return "has a key that is recorded as compromised"
	}
	if at, ended := v.ended.at[key]; ended {
		return fmt.Sprintf("is revoked by %s (%s)", v.ended.all[at].Key, v.ended.all[at].Cause)
	}
	return ""
}

func (l link) subject() string {
	c, err := x509.ParseCertificate(l.certificate)
	if err != nil {
		return "sha256:" + l.key.String()
	}
	return c.Subject.String()
}
