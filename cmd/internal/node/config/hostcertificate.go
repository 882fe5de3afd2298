package config

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// HostCertificate is an operator's certificate for the API and KMIP ports.
type HostCertificate struct {
	// Host is the DNS name that clients ask for.
	Host string `yaml:"host"`
	// Cert is the PEM file of the certificate, followed by its chain.
	Cert string `yaml:"cert"`
	// Key is the PEM file of the certificate's private key.
	Key string `yaml:"key"`
}

var hostName = lazyregexp.New(`^[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*$`)

func hostCertificates(all []HostCertificate) error {
	var errs []error
	seen := map[string]bool{}
	for i, h := range all {
		field, host := fmt.Sprintf("host_certificates[%d]", i), strings.ToLower(h.Host)
		switch {
		case !hostName.MatchString(host) || net.ParseIP(host) != nil: // TLS clients never ask for an address
			errs = append(errs, fmt.Errorf("%s.host: %.80q; give a DNS name, without a port or a wildcard", field, h.Host))
		case seen[host]:
			errs = append(errs, fmt.Errorf("%s.host: %s is listed twice", field, host))
		}
		seen[host] = true
		errs = append(errs, required(field+".cert", h.Cert), required(field+".key", h.Key))
	}
	return errors.Join(errs...)
}
