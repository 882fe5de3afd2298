package members

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

const (
	// maxAPINames names of maxDNSName bytes each take half of the largest certificate that the state accepts.
	maxAPINames = 32
	maxDNSName  = 253 // RFC 1035 §2.3.4, as text
)

// dnsName allows underscores, because Docker's names have them.
var dnsName = lazyregexp.New(`^(\w([\w-]{0,61}\w)?\.)*\w([\w-]{0,61}\w)?$`)

// ValidAPINames checks the names that a node wants in its certificate beside those of its addresses.
func ValidAPINames(names []string) error {
	if len(names) > maxAPINames {
		return fmt.Errorf("%d names; the limit is %d", len(names), maxAPINames)
	}
	for _, name := range names {
		if err := validAPIName(name); err != nil {
			return fmt.Errorf("%.80q %w", name, err)
		}
	}
	return nil
}

func validAPIName(name string) error {
	ip, lastLabel := net.ParseIP(name), name[strings.LastIndex(name, ".")+1:]
	switch {
	case ip.IsUnspecified():
		return errors.New("is not an address that clients can call")
	case ip != nil:
		return nil
	case strings.Contains(name, "*"): // the certificate would also be valid for hosts that are not Conclave's
		return errors.New("is a wildcard; list each name")
	case len(name) > maxDNSName || !dnsName.MatchString(name) || strings.Trim(lastLabel, "0123456789") == "": // as in 10.0.0.256
		return errors.New("is neither a DNS name nor an IP address; give it in ASCII, without a scheme, port, brackets or final dot")
	}
	return nil
}

// Names reports whether a certificate is for exactly the hosts of a node's addresses and apiNames.
func Names(c *x509.Certificate, n fsm.Node, apiNames ...string) bool {
	return len(c.DNSNames)+len(c.IPAddresses) == len(hosts(n, apiNames...)) && Covers(c, n, apiNames...)
}

// Covers is Names for a certificate that may have more names.
func Covers(c *x509.Certificate, n fsm.Node, apiNames ...string) bool {
	return !slices.ContainsFunc(hosts(n, apiNames...), func(host string) bool { return c.VerifyHostname(host) != nil })
}

// hosts are the names under which a node can be called.
func hosts(n fsm.Node, apiNames ...string) []string {
	var all []string
	for _, addr := range []string{n.APIAddr, n.ClusterAddr} {
		if host, _, err := net.SplitHostPort(addr); err == nil && !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	if slices.Contains(all, "127.0.0.1") && !slices.Contains(all, "localhost") { // browsers use no security key at an address
		all = append(all, "localhost")
	}
	for _, name := range apiNames {
		ip := net.ParseIP(name)
		same := func(host string) bool {
			return strings.EqualFold(host, name) || ip != nil && ip.Equal(net.ParseIP(host))
		}
		if !slices.ContainsFunc(all, same) {
			all = append(all, name)
		}
	}
	return all
}
