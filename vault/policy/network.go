package policy

import (
	"net/netip"
	"strings"
)

// NormalNetworks returns networks in the form that CheckNetwork accepts. A single address, with or without the port that logs show,
// becomes a network of one machine, and an IPv4-mapped network becomes IPv4. Anything else is left for CheckNetwork to refuse:
// 10.1.2.3/16 could mean the machine or the network.
func NormalNetworks(networks []string) (all []string) {
	for _, text := range networks {
		all = append(all, normalNetwork(strings.TrimSpace(text)))
	}
	return all
}

func normalNetwork(text string) string {
	p, err := netip.ParsePrefix(text)
	if err != nil {
		addr, err := netip.ParseAddr(text)
		if withPort, portErr := netip.ParseAddrPort(text); portErr == nil {
			addr, err = withPort.Addr(), nil
		}
		if err != nil || addr.Zone() != "" {
			return text
		}
		p = netip.PrefixFrom(addr, addr.BitLen())
	}
	const mappedBits = 96
	if p.Addr().Is4In6() && p.Bits() >= mappedBits {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-mappedBits)
	}
	return p.String()
}
