package pki

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"strings"
	"time"
)

// chainedPrefix begins the common name of a client's certificate that the authority has signed. Some verifiers take a common name for a
// host name, and a user may be called like a node's host. No host name has a space.
const chainedPrefix = "client "

// maxCommonName is RFC 5280's ub-common-name.
const maxCommonName = 64

// IssueClient is NewClient with the authority's signature, for products that verify their own certificate before they use it. Nodes
// ignore that signature. The certificate cannot pass for a node's: it is for client authentication only, and has no host name.
func (a *Authority) IssueClient(
	id ID, key crypto.PublicKey, serial [16]byte, life time.Duration, now time.Time,
) (*x509.Certificate, error) {
	t := newTemplate(serial, now, life)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	t.Subject.CommonName = ChainedName(id.Name)
	return sign(t, id, key, a.Certificate, a.Key)
}

// NewInterimClient is NewClient with the common name that IssueClient gives. It renews a chained certificate while the
// authority cannot sign, and its name tells the next renewal to ask for the signature again.
func NewInterimClient(id ID, key crypto.PublicKey, serial [16]byte, life time.Duration, now time.Time) (*x509.Certificate, error) {
	t := newTemplate(serial, now, life)
	t.Subject.CommonName = ChainedName(id.Name)
	return signUnchained(t, id, key)
}

// ChainedName is the common name in a user's chained certificate.
func ChainedName(user string) string {
	name := chainedPrefix + user
	return name[:min(len(name), maxCommonName)]
}

// Chained reports whether a certificate has the form that IssueClient gives it. It verifies nothing.
func Chained(c *x509.Certificate) bool { return strings.HasPrefix(c.Subject.CommonName, chainedPrefix) }

// ParseChainedRequest is ParseRequest, and also allows RSA, which is all that many appliances generate. The holder of an RSA key cannot
// sign a warrant, so they cannot renew the certificate themselves.
func ParseChainedRequest(der []byte) (*x509.CertificateRequest, error) {
	return parseRequest(der, func(r *x509.CertificateRequest) error {
		const leastBits, mostBits = 2048, 8192 // crypto/tls accepts no larger key
		key, isRSA := r.PublicKey.(*rsa.PublicKey)
		if !isRSA {
			return checkSigningKey(r)
		}
		if bits := key.N.BitLen(); bits < leastBits || bits > mostBits {
			return fmt.Errorf("%w: an RSA key of %d bits; use %d to %d", ErrRequest, bits, leastBits, mostBits)
		}
		// The warrant has the hash of these bytes, and the state that of the key's DER.
		if spki, err := x509.MarshalPKIXPublicKey(key); err != nil || !bytes.Equal(spki, r.RawSubjectPublicKeyInfo) {
			return fmt.Errorf("%w: its RSA key is not encoded in DER", ErrRequest)
		}
		return nil
	})
}
