package issuer

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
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

// mergeConstraints returns the name constraints with the sides of had that are inherited, and the other side of next. It returns
// nil if next needs nothing from had.
func mergeConstraints(had []byte, next *x509.Certificate, keepPermitted, keepExcluded bool) ([]byte, error) {
	if keepPermitted && keepExcluded {
		return had, nil
	}
	var old, kept nameConstraints
	if _, err := asn1.Unmarshal(had, &old); err != nil {
		return nil, err
	}
	if keepPermitted {
		kept.Permitted = old.Permitted
	}
	// Permitting no address excludes all of them, and that exclusion goes with the permitted side. See Authority.draft.
	noAddress := len(old.Permitted) > 0 && !slices.ContainsFunc(old.Permitted, subtree.isAddress)
	for _, t := range old.Excluded {
		if implied := noAddress && t.isEveryAddress(); (implied && keepPermitted) || (!implied && keepExcluded) {
			kept.Excluded = append(kept.Excluded, t)
		}
	}
	if len(kept.Permitted)+len(kept.Excluded) == 0 {
		return nil, nil
	}
	kept.Permitted = append(kept.Permitted, permittedBy(next).subtrees()...)
	kept.Excluded = append(kept.Excluded, excludedBy(next).subtrees()...)
	return asn1.Marshal(kept)
}
