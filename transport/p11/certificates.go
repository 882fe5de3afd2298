package p11

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
)

const (
	maxCertificates    = 1000      // in the folder, which is read at every search
	maxCertificateFile = 256 << 10 // a chain has a few thousand bytes
)

// readCertificates returns the certificates in a folder, and an error for each file that it left out.
func readCertificates(dir string) (all []*x509.Certificate, troubles []error) {
	if dir == "" {
		return nil, nil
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
		if ext := filepath.Ext(path); ext != ".pem" && ext != ".crt" {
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
	return all, troubles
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
		if c := best(all, now, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubjectPublicKeyInfo, v.info) }); c != nil {
			shown, objects = append(shown, c), append(objects, certificateObject(c, v.label, v.id))
		}
	}
	for i := 0; i < len(shown); i++ { // it grows, by each certificate at most once
		child := shown[i]
		issuer := best(all, now, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, child.RawIssuer) && child.CheckSignatureFrom(c) == nil
		})
		if issuer != nil && !slices.ContainsFunc(shown, issuer.Equal) {
			id := sha256.Sum256(issuer.Raw)
			shown, objects = append(shown, issuer), append(objects, certificateObject(issuer, issuer.Subject.String(), id[:20]))
		}
	}
	return objects
}

// best chooses among the certificates that fit: one that is valid now, and of those the one that lasts longest. So a renewed one can lie beside the old one.
func best(all []*x509.Certificate, now time.Time, fits func(*x509.Certificate) bool) (chosen *x509.Certificate) {
	valid := func(c *x509.Certificate) bool { return !now.Before(c.NotBefore) && !now.After(c.NotAfter) }
	for _, c := range all {
		better := chosen == nil || valid(c) && !valid(chosen) || valid(c) == valid(chosen) && c.NotAfter.After(chosen.NotAfter)
		if better && fits(c) {
			chosen = c
		}
	}
	return chosen
}
