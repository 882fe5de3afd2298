package issuer

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"net"
	"slices"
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

// everyAddress is what a CA excludes if it permits some names and no address. RFC 5280 leaves a kind of name that is not
// mentioned free, which nobody expects of addresses.
func everyAddress() []*net.IPNet {
	return []*net.IPNet{{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}}
}

// excludeAddresses reports whether one of these CAs excludes every address. A CA below it does not repeat that, because Java
// fails on a chain in which two CAs have exclusions, if they include addresses of both families.
func excludeAddresses(above []*x509.Certificate) bool {
	return slices.ContainsFunc(above, func(c *x509.Certificate) bool {
		return !slices.ContainsFunc(everyAddress(), func(all *net.IPNet) bool {
			return !slices.ContainsFunc(c.ExcludedIPRanges, func(one *net.IPNet) bool { return bytes.Equal(one.Mask, all.Mask) })
		})
	})
}

// constraints returns the name constraints of the next certificate: the inherited sides of had, and the other side of the draft.
// It returns nil if the draft needs nothing from had.
func (g *generation) constraints(had []byte, next *x509.Certificate, by authority, inherit []Term) ([]byte, error) {
	var old, kept nameConstraints
	if _, err := asn1.Unmarshal(had, &old); err != nil {
		return nil, err
	}
	// The exclusion of every address goes with the permitted side, and stands in the highest CA that needs it.
	noAddress := len(old.Permitted) > 0 && !slices.ContainsFunc(old.Permitted, subtree.isAddress) &&
		excludeAddresses(slices.Concat([]*x509.Certificate{g.own}, g.above))
	if slices.Contains(inherit, TermExcluded) {
		kept.Excluded = slices.DeleteFunc(old.Excluded, func(t subtree) bool { return noAddress && t.isEveryAddress() })
	}
	if slices.Contains(inherit, TermPermitted) {
		kept.Permitted = old.Permitted
		if noAddress && !excludeAddresses(by.chain) {
			kept.Excluded = append(kept.Excluded, excludedBy(&x509.Certificate{ExcludedIPRanges: everyAddress()}).subtrees()...)
		}
	}
	if len(kept.Permitted)+len(kept.Excluded) == 0 {
		return nil, nil
	}
	kept.Permitted = append(kept.Permitted, permittedBy(next).subtrees()...)
	kept.Excluded = append(kept.Excluded, excludedBy(next).subtrees()...)
	return asn1.Marshal(kept)
}
