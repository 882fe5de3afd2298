package cahealth

import (
	"bytes"
	"crypto/x509"
	"net"
	"slices"
)

// EveryAddress is what a CA excludes if it permits some names and no address. RFC 5280 leaves a kind of name that is not
// mentioned free, which nobody expects of addresses.
func EveryAddress() []*net.IPNet {
	return []*net.IPNet{{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}}
}

// ExcludesAddresses reports whether a CA excludes every address.
func ExcludesAddresses(c *x509.Certificate) bool {
	return !slices.ContainsFunc(EveryAddress(), func(all *net.IPNet) bool {
		return !slices.ContainsFunc(c.ExcludedIPRanges, func(one *net.IPNet) bool { return bytes.Equal(one.Mask, all.Mask) })
	})
}

// OnlyRootExcludesAddresses reports whether a chain's first CA is limited to names, and depends on the root for the exclusion of
// addresses. Java ignores the constraints of a trust anchor, so it accepts any address from that CA.
func OnlyRootExcludesAddresses(chain []*x509.Certificate) bool {
	own := chain[0]
	names := len(own.PermittedDNSDomains) + len(own.PermittedEmailAddresses) + len(own.PermittedURIDomains)
	return len(chain) > 1 && names > 0 && len(own.PermittedIPRanges) == 0 && slices.IndexFunc(chain, ExcludesAddresses) == len(chain)-1
}

// AddressesOpen is OnlyRootExcludesAddresses for the chain under which a working CA issues.
func (ca CA) AddressesOpen() bool {
	signing, has := ca.State.Issuers().Signing(ca.Key.Name)
	if !has || ca.Stopped() != "" {
		return false
	}
	chain, err := x509.ParseCertificates(bytes.Join(signing.Certificates, nil))
	return err == nil && OnlyRootExcludesAddresses(chain)
}
