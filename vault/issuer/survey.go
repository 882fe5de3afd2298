package issuer

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// survey is who has certified whom, by the certificates that one state has signed or installed. Revoked ones count, because nodes read no revocations.
//
// Each part is made when it is first needed, in one pass over the certificates. So a list costs as much with a thousand stolen authorities as with one,
// and nothing without any. A survey belongs to one request, and is not safe for concurrent use.
type survey struct {
	state     *fsm.State
	certified map[fsm.Fingerprint][]*fsm.Issued
	trusted   []trust
	traced    bool // trusted is made
}

// trust is a rule or a provider, with the authorities that it believes: its own, and all below them. Each has one of its certificates.
type trust struct {
	fsm.ForeignAuthority
	believed map[fsm.Fingerprint]link
	order    []fsm.Fingerprint // from the top down
}

// link is a certificate for a key; DER.
type link struct {
	key         fsm.Fingerprint
	certificate []byte
}

// certifying finds the certificates for a public key that have not ended.
func (v *survey) certifying(key fsm.Fingerprint) []*fsm.Issued {
	if v.certified == nil {
		v.certified = map[fsm.Fingerprint][]*fsm.Issued{}
		for c := range fsm.IssuersOf(v.state).Unexpired() {
			v.certified[c.Subject] = append(v.certified[c.Subject], c)
		}
	}
	return v.certified[key]
}

// trusts follows each rule and provider down to all that it believes.
func (v *survey) trusts() []trust {
	if v.traced {
		return v.trusted
	}
	v.traced = true
	rules := v.state.Foreign().Authorities()
	if len(rules) == 0 {
		return nil
	}
	signed := v.signed()
	for _, a := range rules {
		t := trust{ForeignAuthority: a, believed: map[fsm.Fingerprint]link{}}
		for next := linksOf(a.Certificates); len(next) > 0; next = next[1:] {
			if _, seen := t.believed[next[0].key]; !seen {
				t.believed[next[0].key], t.order = next[0], append(t.order, next[0].key)
				next = append(next, signed[next[0].key]...)
			}
		}
		v.trusted = append(v.trusted, t)
	}
	return v.trusted
}

// signed has for each key the authorities that it has certified.
func (v *survey) signed() map[fsm.Fingerprint][]link {
	all, issuers := map[fsm.Fingerprint][]link{}, fsm.IssuersOf(v.state)
	for _, one := range issuers.All() {
		for _, chain := range one.Chains {
			for links := linksOf(chain.Certificates); len(links) > 1; links = links[1:] {
				all[links[1].key] = append(all[links[1].key], links[0])
			}
		}
	}
	for c := range issuers.Unexpired() {
		if c.Template != "" || c.Certificate == nil {
			continue
		}
		if k := v.state.KeyRecord(c.Key); k != nil {
			signer, _ := k.Version(c.Version)
			all[fingerprint(signer)] = append(all[fingerprint(signer)], link{c.Subject, c.Certificate})
		}
	}
	return all
}

func linksOf(certificates [][]byte) (all []link) {
	for _, der := range certificates {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, link{sha256.Sum256(c.RawSubjectPublicKeyInfo), der})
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
		if _, believed := t.believed[key]; believed {
			all = append(all, t.danger())
		}
	}
	return all
}

func (t trust) danger() string {
	if t.Provider != nil {
		return fmt.Sprintf("whoever has the key can pose as the provider %s (give it another --ca, or: conclave provider remove %[1]s)", t.Name)
	}
	return fmt.Sprintf("whoever has the key gets into this cluster by the rule %s, which reads no revocations (conclave pki distrust %[1]s)", t.Name)
}

// TrustWarnings has a warning for each rule and provider, by name, that believes an authority whose key is compromised or was ended by a revocation.
// It names the highest one. The warning outlives the destruction of that key, which takes nothing from a thief.
func TrustWarnings(s *fsm.State) map[string]string {
	v, all := &survey{state: s}, map[string]string{}
	for _, t := range v.trusts() {
		for _, key := range t.order {
			if why := v.against(key); why != "" {
				all[t.Name] = fmt.Sprintf("the authority %q %s; %s", t.believed[key].subject(), why, t.danger())
				break
			}
		}
	}
	return all
}

// against says why an authority's key must not be believed; empty if nothing is known.
func (v *survey) against(key fsm.Fingerprint) string {
	if fsm.ReportedCompromised(v.state, key) {
		return "has a key that is recorded as compromised"
	}
	certificates := v.certifying(key)
	if at := slices.IndexFunc(certificates, func(c *fsm.Issued) bool { return c.Template == "" && c.EndsKey() }); at >= 0 {
		return fmt.Sprintf("is revoked by %s (%s)", certificates[at].Key, certificates[at].Cause)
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
