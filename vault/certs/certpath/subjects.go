package certpath

import (
	"crypto/x509"
	"slices"

	"github.com/conclave-vault/conclave/vault/certs/certname"
)

// SameName reports whether two distinguished names in DER match by RFC 5280 §7.1. A malformed name matches nothing.
func SameName(a, b []byte) bool {
	first, errA := certname.Decode(a)
	second, errB := certname.Decode(b)
	return errA == nil && errB == nil && slices.EqualFunc(first, second, sameRelativeName)
}

// AllowSubject reports whether the constraints on directory names of all these CAs allow a subject in DER.
func AllowSubject(above []*x509.Certificate, subject []byte) bool {
	directory, err := certname.Decode(subject)
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(above, func(ca *x509.Certificate) bool {
		limits, err := constraintsOf(ca)
		return err != nil || limits.check(name{text: "dn:", directory: directory}) != nil
	})
}
