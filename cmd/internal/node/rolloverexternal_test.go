package node

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"time"
)

// externalRoot is a CA outside the cluster. The cluster sees neither its revocations nor its CRL.
type externalRoot struct {
	w       *world
	key     crypto.Signer
	own     *x509.Certificate
	revoked []x509.RevocationListEntry
}

func newExternalRoot(w *world) *externalRoot {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	w.must(err)
	e := &externalRoot{w: w, key: key}
	draft := externalDraft(10 * 365 * oneDay)
	draft.Subject = pkix.Name{CommonName: "External Root"}
	e.own = e.certify(draft, draft, key.Public())
	return e
}

func externalDraft(life time.Duration) *x509.Certificate {
	return &x509.Certificate{
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(life),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
}

func (e *externalRoot) certify(draft, parent *x509.Certificate, public crypto.PublicKey) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, draft, parent, public, e.key)
	e.w.must(err)
	signed, err := x509.ParseCertificate(der)
	e.w.must(err)
	return signed
}

// sign certifies an intermediate CA under the subject that its request, in PEM, asks for.
func (e *externalRoot) sign(request []byte) *x509.Certificate {
	block, _ := pem.Decode(request)
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	e.w.must(err)
	draft := externalDraft(365 * oneDay)
	draft.RawSubject = csr.RawSubject
	return e.certify(draft, e.own, csr.PublicKey)
}

func (e *externalRoot) chainOf(c *x509.Certificate) []byte {
	return slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: e.own.Raw}))
}

func (e *externalRoot) revoke(c *x509.Certificate) {
	e.revoked = append(e.revoked, x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: time.Now()})
}

// crl returns a fresh CRL in PEM.
func (e *externalRoot) crl() []byte {
	now := time.Now()
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(now.Unix()), ThisUpdate: now, NextUpdate: now.Add(7 * oneDay), RevokedCertificateEntries: e.revoked,
	}, e.own, e.key)
	e.w.must(err)
	return crlAsPEM(der)
}
