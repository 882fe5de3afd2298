package p11

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

const (
	maxCertificates    = 1000      // in the folder, which is read at every search
	maxCertificateFile = 256 << 10 // a chain has a few thousand bytes
	maxSkipped         = 20        // files that the log names
)

// certificateExtensions are those under which CAs deliver certificates. A file with another name is not read, because it may be a private
// key, or a certificate that was renamed in order to withdraw it.
var certificateExtensions = []string{".pem", ".crt", ".cer", ".cert", ".der", ".p7b", ".p7c", ".spc", ".ca-bundle"}

// readCertificates returns the certificates in a folder, the files that it skipped for their names, and an error for each file that it
// could not read.
func readCertificates(dir string) (all []*x509.Certificate, skipped []string, troubles []error) {
	if dir == "" {
		return nil, nil, nil
	}
	leftOut := func(err error) {
		troubles = append(troubles, kind.New(kind.InvalidArgument, "certificates: "+err.Error(), nil))
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		leftOut(err)
	}
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if !slices.Contains(certificateExtensions, strings.ToLower(filepath.Ext(path))) {
			if !strings.HasPrefix(entry.Name(), ".") && len(skipped) < maxSkipped { // Kubernetes mounts a volume with hidden entries
				skipped = append(skipped, path)
			}
			continue
		}
		found, err := readCertificateFile(path)
		if err != nil {
			leftOut(fmt.Errorf("%s: %w", path, err))
		}
		if len(all)+len(found)+len(troubles) > maxCertificates {
			leftOut(fmt.Errorf("%s has more than %d; keep only those of the token's keys there", dir, maxCertificates))
			break
		}
		all = append(all, found...)
	}
	return all, skipped, troubles
}

func readCertificateFile(path string) ([]*x509.Certificate, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // opening a pipe would wait for ever
		return nil, errors.New("it is no regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxCertificateFile+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxCertificateFile {
		return nil, fmt.Errorf("it is larger than %d bytes; keep one chain in each file", maxCertificateFile)
	}
	return textfile.Certificates(text)
}

// certificateObjects gives each version its certificate, with the label and id of its keys, and adds their issuers, from which Java builds the chain.
// The public key decides whose a certificate is, so a wrong file cannot be paired with a key.
func certificateObjects(versions []*version, all []*x509.Certificate, now time.Time) (objects []*object) {
	var shown []*x509.Certificate
	for _, v := range versions {
		key := keyBits(v.info)
		hasKey := func(c *x509.Certificate) bool { return bytes.Equal(keyBits(c.RawSubjectPublicKeyInfo), key) }
		if c := best(all, now, hasKey); c != nil {
			shown, objects = append(shown, c), append(objects, certificateObject(c, v.label, v.id))
		}
	}
	for i := 0; i < len(shown); i++ { // it grows, by each certificate at most once
		if issuer := missingIssuer(shown[i], shown, all, now); issuer != nil {
			id := sha256.Sum256(issuer.Raw)
			shown, objects = append(shown, issuer), append(objects, certificateObject(issuer, issuer.Subject.String(), id[:20]))
		}
	}
	return objects
}

// keyBits returns a SubjectPublicKeyInfo without its algorithm, because a certificate may restrict an RSA key to PSS.
func keyBits(spki []byte) []byte {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	_, _ = asn1.Unmarshal(spki, &info) // crypto/x509 has parsed it before
	return info.Key.Bytes
}

// missingIssuer chooses the certificate of child's issuer, unless one is shown already. It prefers a valid cross-signed certificate to a
// self-signed one for the same key, because a chain with it verifies under both roots.
func missingIssuer(child *x509.Certificate, shown, all []*x509.Certificate, now time.Time) *x509.Certificate {
	issued := func(c *x509.Certificate) bool {
		return bytes.Equal(c.RawSubject, child.RawIssuer) && certpath.EverSignedBy(child.Raw, child.SignatureAlgorithm, c) == nil
	}
	if slices.ContainsFunc(shown, issued) {
		return nil
	}
	fits := func(c *x509.Certificate) bool { return issued(c) && !closesLoop(c, shown) }
	crossSigned := best(all, now, func(c *x509.Certificate) bool { return !isSelfIssued(c) && fits(c) })
	if crossSigned != nil && isValid(crossSigned, now) {
		return crossSigned
	}
	return best(all, now, fits)
}

// closesLoop reports whether the names of the issuers above c lead back to c, as they do if two roots have cross-signed each other. Java
// follows those names until it reaches a self-issued certificate.
func closesLoop(c *x509.Certificate, shown []*x509.Certificate) bool {
	above := c
	for range len(shown) {
		at := slices.IndexFunc(shown, func(s *x509.Certificate) bool { return bytes.Equal(s.RawSubject, above.RawIssuer) })
		if at < 0 || isSelfIssued(above) {
			return false
		}
		if above = shown[at]; bytes.Equal(above.RawIssuer, c.RawSubject) && !isSelfIssued(above) {
			return true
		}
	}
	return false
}

func isSelfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

func isValid(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// best chooses among the certificates that fit: one that is valid now, and of those the one that lasts longest. So a renewed one can lie beside the old one.
func best(all []*x509.Certificate, now time.Time, fits func(*x509.Certificate) bool) (chosen *x509.Certificate) {
	valid := func(c *x509.Certificate) bool { return isValid(c, now) }
	for _, c := range all {
		better := chosen == nil || valid(c) && !valid(chosen) || valid(c) == valid(chosen) && c.NotAfter.After(chosen.NotAfter)
		if better && fits(c) {
			chosen = c
		}
	}
	return chosen
}
