package issuer

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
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
	if by.hasKeyID(id) {
		return nil, ignored + "a CA in the signing chain has it"
	}
	return id, ""
}

// hasKeyID reports whether a CA in the chain has an identifier. Verifiers could take a new CA with it for that one, and its CRL too.
func (a authority) hasKeyID(id []byte) bool {
	return slices.ContainsFunc(a.chain, func(above *x509.Certificate) bool { return bytes.Equal(keyIDOf(above), id) })
}

// externalKeyID returns the identifier for an external CA: the chosen one, or else the one that this parent's unexpired certificates for
// the key have, or else the request's. nil stands for the derived identifier.
func (a Authority) externalKeyID(
	s *fsm.State, request *x509.CertificateRequest, by authority, now time.Time,
) (id []byte, warning string, err error) {
	inUse, err := keyIDsInUse(s, a.Issuer, request, now)
	if err != nil {
		return nil, "", err
	}
	if a.KeyID != "" {
		return chosenKeyID(a.KeyID, inUse, by)
	}
	id, warning = requestedKeyID(request, by)
	switch len(inUse) {
	case 0:
		return id, warning, nil
	case 1:
		kept := inUse[0]
		if id != nil && !bytes.Equal(id, kept.id) {
			warning = fmt.Sprintf("the certificate keeps the subject key identifier %s instead of the request's %X, so what this CA has "+
				"issued still verifies; to change it, use --key-identifier", kept, id)
		}
		return kept.id, warning, nil
	}
	var all []string
	for _, used := range inUse {
		all = append(all, used.String())
	}
	return nil, "", invalid("the unexpired certificates of %s for this key have different subject key identifiers: %s; pass the one "+
		"that this CA's own certificates name as --key-identifier; see: conclave help ca-key-identifier", a.Issuer, strings.Join(all, ", "))
}

// chosenKeyID reads an identifier as OpenSSL or this program prints it.
func chosenKeyID(text string, inUse []usedKeyID, by authority) (id []byte, warning string, err error) {
	if id, err = hex.DecodeString(strings.ReplaceAll(text, ":", "")); err != nil || len(id) == 0 {
		return nil, "", invalid("the key identifier %.80q is not hexadecimal, such as 0A1B2C or 0A:1B:2C", text)
	}
	if by.hasKeyID(id) {
		return nil, "", invalid("a CA in the signing chain has the key identifier %X; choose another", id)
	}
	var others []string
	for _, used := range inUse {
		if !bytes.Equal(used.id, id) {
			others = append(others, fmt.Sprintf("%X", used.id))
		}
	}
	if len(others) > 0 {
		warning = fmt.Sprintf("certificates that name %s as their issuer do not verify under this one; see: conclave help ca-key-identifier",
			strings.Join(others, " or "))
	}
	return id, warning, nil
}

// usedKeyID is an identifier with the first certificate that has it.
type usedKeyID struct {
	id    []byte
	first *fsm.Issued
}

func (u usedKeyID) String() string {
	revoked := ""
	if u.first.Revoked() {
		revoked = ", revoked"
	}
	return fmt.Sprintf("%X (serial %s, signed %s%s)", u.id, u.first.Serial, u.first.At.Time().UTC().Format(time.DateOnly), revoked)
}

// keyIDsInUse returns the identifiers that a parent's unexpired CA certificates give to a request's key, the oldest first. Revoked
// certificates count, because what was issued under a superseded one still names its identifier.
func keyIDsInUse(s *fsm.State, parent fsm.KeyName, request *x509.CertificateRequest, now time.Time) ([]usedKeyID, error) {
	spki, err := x509.MarshalPKIXPublicKey(request.PublicKey)
	if err != nil {
		return nil, invalid("%w", err)
	}
	key := fsm.Fingerprint(sha256.Sum256(spki))
	var records []*fsm.Issued
	for c := range s.Issuers().IssuedBy(parent, "") {
		if c.Subject == key && c.NotAfter.Time().After(now) {
			records = append(records, c)
		}
	}
	slices.SortStableFunc(records, func(a, b *fsm.Issued) int { return cmp.Compare(a.At, b.At) })
	var all []usedKeyID
	for _, record := range records {
		c, err := x509.ParseCertificate(record.Certificate)
		if err != nil || !c.IsCA { // a restore may have lost the certificate
			continue
		}
		if id := keyIDOf(c); !slices.ContainsFunc(all, func(used usedKeyID) bool { return bytes.Equal(used.id, id) }) {
			all = append(all, usedKeyID{id, record})
		}
	}
	return all, nil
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
