package issuer

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
)

// nameConstraints is the extension of RFC 5280 §4.2.1.10. Each subtree keeps its bytes.
type nameConstraints struct {
	Permitted []subtree `asn1:"optional,omitempty,tag:0"`
	Excluded  []subtree `asn1:"optional,omitempty,tag:1"`
}

type subtree struct {
	Raw  asn1.RawContent
	Base asn1.RawValue
}

// Tags of GeneralName.
const tagEmail, tagDNS, tagURI, tagIP = 1, 2, 6, 7

func (t subtree) isAddress() bool { return t.Base.Tag == tagIP }

func (t subtree) isEveryAddress() bool {
	return t.isAddress() && len(bytes.Trim(t.Base.Bytes, "\x00")) == 0
}

func (of constraints) subtrees() (all []subtree) {
	add := func(tag int, value []byte) {
		all = append(all, subtree{Base: asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: value}})
	}
	for _, name := range *of.dns {
		add(tagDNS, []byte(name))
	}
	for _, network := range *of.ip {
		add(tagIP, slices.Concat(network.IP.Mask(network.Mask), []byte(network.Mask)))
	}
	for _, name := range *of.email {
		add(tagEmail, []byte(name))
	}
	for _, name := range *of.uri {
		add(tagURI, []byte(name))
	}
	return all
}

// exclusionsOf returns a CA's excluded subtrees, including the forms that crypto/x509 does not read.
func exclusionsOf(c *x509.Certificate) []subtree {
	var all nameConstraints
	for _, e := range c.Extensions {
		if e.Id.String() == oidNameConstraints {
			_, _ = asn1.Unmarshal(e.Value, &all) // crypto/x509 has read it
		}
	}
	return all.Excluded
}

func hasExclusions(c *x509.Certificate) bool { return len(exclusionsOf(c)) > 0 }

// leavesAddressesToChain reports whether the next certificate of a CA that is limited to names omits the exclusion of every address.
// g is nil for a CA's first certificate.
//
// Java ignores the constraints of a trust anchor, so the root's exclusion is no reason to omit it. But Java also fails on a chain in
// which two intermediates have exclusions, if those include addresses of both families.
func (g *generation) leavesAddressesToChain(by authority) bool {
	if len(by.chain) == 0 {
		return false
	}
	intermediates, root := by.chain[:len(by.chain)-1], by.chain[len(by.chain)-1]
	switch {
	case slices.ContainsFunc(intermediates, cahealth.ExcludesAddresses):
		return true
	case !cahealth.ExcludesAddresses(root): // every verifier would accept addresses
		return false
	case g != nil && cahealth.ExcludesAddresses(g.own): // a renewal never weakens a CA
		return false
	}
	return slices.ContainsFunc(intermediates, hasExclusions) || (g != nil && g.hasExclusionsBelow())
}

// hasExclusionsBelow reports whether a CA below this one has exclusions that will be in one chain with the next certificate.
func (g *generation) hasExclusionsBelow() bool {
	// A CA that is certified under a new key drops its own exclusion of every address.
	stays := func(t subtree) bool { return g.again || !t.isEveryAddress() }
	issuers := g.state.Issuers()
	for c := range issuers.Unexpired() {
		if c.Template != "" || c.Revoked() || !g.isOrIsAbove(issuers.Of(c.Key)) {
			continue
		}
		if below, err := x509.ParseCertificate(c.Certificate); err == nil && slices.ContainsFunc(exclusionsOf(below), stays) {
			return true
		}
	}
	return false
}

func (g *generation) isOrIsAbove(other *fsm.Issuer) bool {
	signedHere := func(id string) bool { return strings.HasPrefix(id, string(g.ca.Key)+":") }
	leadsHere := func(c fsm.Chain) bool { return slices.ContainsFunc(c.Above, signedHere) }
	return other.Key == g.ca.Key || slices.ContainsFunc(other.Chains, leadsHere)
}

func openAddressesWarning(ca string) string {
	return "Java accepts certificates for any IP address from " + ca + ", because only the root excludes addresses; " +
		"see: conclave help ca-constraints"
}

// constraints returns the name constraints of the next certificate: the inherited sides of had, and the other side of the draft.
// It returns nil if the draft needs nothing from had.
func (g *generation) constraints(had []byte, next *x509.Certificate, by authority, inherit []Term) ([]byte, error) {
	var old, kept nameConstraints
	if _, err := asn1.Unmarshal(had, &old); err != nil {
		return nil, err
	}
	// The exclusion of every address goes with the permitted side, and stands in the highest intermediate that needs it.
	noAddress := len(old.Permitted) > 0 && !slices.ContainsFunc(old.Permitted, subtree.isAddress) &&
		slices.ContainsFunc(slices.Concat([]*x509.Certificate{g.own}, g.above), cahealth.ExcludesAddresses)
	if slices.Contains(inherit, TermExcluded) {
		kept.Excluded = slices.DeleteFunc(old.Excluded, func(t subtree) bool { return noAddress && t.isEveryAddress() })
	}
	if slices.Contains(inherit, TermPermitted) {
		kept.Permitted = old.Permitted
		if noAddress && !g.leavesAddressesToChain(by) {
			kept.Excluded = append(kept.Excluded, excludedBy(&x509.Certificate{ExcludedIPRanges: cahealth.EveryAddress()}).subtrees()...)
		}
	}
	if len(kept.Permitted)+len(kept.Excluded) == 0 {
		return nil, nil
	}
	kept.Permitted = append(kept.Permitted, permittedBy(next).subtrees()...)
	kept.Excluded = append(kept.Excluded, excludedBy(next).subtrees()...)
	return asn1.Marshal(kept)
}
