package issuer

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// Certificates and CRLs name their issuer by its subject key identifier. If a CA's key gets another identifier, OpenSSL no longer finds
// the CRL for the earlier certificates, and OpenVPN then admits the revoked ones.

var oidSubjectKeyID = asn1.ObjectIdentifier{2, 5, 29, 14}

// authorityKeyIDTag is the DER of that extension's object identifier, 2.5.29.35.
const authorityKeyIDTag = "\x06\x03\x55\x1d\x23"

// namedStrays bounds the certificates that one warning names.
const namedStrays = 20

// derivedKeyID follows RFC 7093 §2, method 1, as crypto/x509 does for a new CA.
func derivedKeyID(ca *x509.Certificate) []byte {
	id := sha256.Sum256(keyBits(ca))
	return id[:20]
}

// keyIDOf returns the identifier in a CA's CRLs. The certificate of an imported CA may have none.
func keyIDOf(ca *x509.Certificate) []byte {
	if len(ca.SubjectKeyId) > 0 {
		return ca.SubjectKeyId
	}
	return derivedKeyID(ca)
}

// keptKeyID returns the identifier that the next certificate must have, or nil if its key has no certificate yet. g may be nil.
func (g *generation) keptKeyID() []byte {
	if g == nil || !g.again {
		return nil
	}
	return keyIDOf(g.own)
}

// requestExtensions asks an external CA for the identifier that the key already has. g may be nil.
func (g *generation) requestExtensions() ([]pkix.Extension, error) {
	id := g.keptKeyID()
	if id == nil {
		return nil, nil
	}
	value, err := asn1.Marshal(id)
	return []pkix.Extension{{Id: oidSubjectKeyID, Value: value}}, err
}

// requestedKeyID returns the identifier in a request, or nil if the certificate is to get the derived identifier.
func requestedKeyID(request *x509.CertificateRequest, by authority) (id []byte, warning string) {
	at := slices.IndexFunc(request.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidSubjectKeyID) })
	if at < 0 {
		return nil, ""
	}
	const ignored = "the request's subject key identifier was not used, because "
	if rest, err := asn1.Unmarshal(request.Extensions[at].Value, &id); err != nil || len(rest) > 0 || len(id) == 0 {
		return nil, ignored + "it cannot be read"
	}
	// Verifiers could take the new CA for the one above it, and its CRL for that CA's.
	if slices.ContainsFunc(by.chain, func(above *x509.Certificate) bool { return bytes.Equal(keyIDOf(above), id) }) {
		return nil, ignored + "a CA in the signing chain has it"
	}
	return id, ""
}

// checkKeyID refuses a certificate that would separate a version's CRL from the certificates that the version has issued.
func (i Issuer) checkKeyID(v fsm.KeyVersion, present, next *x509.Certificate) error {
	if bytes.Equal(keyIDOf(present), keyIDOf(next)) {
		return nil
	}
	needed := v.Imported // its earlier certificates have no record
	for range i.health().Unexpired(v.Version) {
		needed = true
		break
	}
	if !needed || i.restoresKeyID(v, present, next) {
		return nil
	}
	return invalid("the certificate has the subject key identifier %X, but version %d of %s has %X, so its CRL would no longer match "+
		"the certificates that it has issued; have the CA sign a request that has the identifier (%s), or rotate the key first; "+
		"see: conclave help ca-key-identifier", keyIDOf(next), v.Version, i.Key, keyIDOf(present),
		suggest.Command("conclave ca create %s --again --request FILE", i.Key))
}

// restoresKeyID reports whether a certificate brings back an identifier that release 0.7 or earlier has replaced. The state keeps only
// the present certificate, so the evidence is in the dates, and in what the version has issued.
func (i Issuer) restoresKeyID(v fsm.KeyVersion, present, older *x509.Certificate) bool {
	replacedAt, signedHere := i.signingTime(present)
	if olderAt, _ := i.signingTime(older); olderAt.After(replacedAt) {
		return false
	}
	for c := range i.health().Unexpired(v.Version) {
		if bytes.Equal(authorityKeyID(c), keyIDOf(older)) {
			return true
		}
	}
	if signedHere && !bytes.Equal(keyIDOf(present), derivedKeyID(present)) { // the identifier was copied, and not replaced
		return false
	}
	importedAt := v.CreatedAt.Time()
	return v.Imported && !older.NotBefore.After(importedAt) && replacedAt.After(importedAt)
}

// signingTime returns when a certificate was signed. This cluster backdates its own certificates, so their records are more exact.
func (i Issuer) signingTime(c *x509.Certificate) (at time.Time, signedHere bool) {
	issuers := i.State.Issuers()
	for _, signer := range issuers.All() {
		if record := issuers.Issued(signer.Key, c.SerialNumber.Text(16)); record != nil && bytes.Equal(record.Certificate, c.Raw) {
			return record.At.Time(), true
		}
	}
	return c.NotBefore, false
}

// authorityKeyID returns nil for a certificate that has none, or that a restore has lost.
func authorityKeyID(c *fsm.Issued) []byte {
	parsed, err := x509.ParseCertificate(c.Certificate)
	if err != nil {
		return nil
	}
	return parsed.AuthorityKeyId
}

// strayWarnings names, for each version, the valid certificates that its CRL does not match.
func (i Issuer) strayWarnings() (all []string) {
	for _, chain := range i.Chains {
		own, err := x509.ParseCertificate(chain.Certificates[0])
		if err != nil {
			continue
		}
		id := keyIDOf(own)
		var strays []string
		for c := range i.health().Unexpired(chain.Version) {
			// Searching the bytes spares parsing up to 100,000 certificates for each look at a CA.
			if c.Revoked() || bytes.Contains(c.Certificate, id) || !bytes.Contains(c.Certificate, []byte(authorityKeyIDTag)) {
				continue
			}
			if len(authorityKeyID(c)) > 0 {
				strays = append(strays, c.Serial)
			}
		}
		if len(strays) == 0 {
			continue
		}
		named := strings.Join(strays[:min(len(strays), namedStrays)], ", ")
		if more := len(strays) - namedStrays; more > 0 {
			named += fmt.Sprintf(" and %d more", more)
		}
		all = append(all, fmt.Sprintf("the CRL of version %d of %s does not match these certificates, which name another key identifier: "+
			"%s; if they are newer than the CA's certificate, issue them again and revoke them, and otherwise install the CA's older "+
			"certificate; see: conclave help ca-key-identifier", chain.Version, i.Key, named))
	}
	return all
}
