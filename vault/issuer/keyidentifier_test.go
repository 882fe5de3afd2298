package issuer_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// externalChains returns what has a new external root certify the key of "ca", with an identifier and an age.
func (p pki) externalChains() func(id string, age time.Duration) fsm.Chain {
	had, _ := p.Node("n1").Control.State().Issuers().Signing("ca")
	own, err := x509.ParseCertificate(had.Certificates[0])
	p.must(nil, err)
	key, now := vaulttest.NewKey(p.t), time.Now()
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "External"}, NotBefore: now.Add(-24 * time.Hour), NotAfter: own.NotAfter,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: own.KeyUsage,
	}
	top, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	p.must(nil, err)
	return func(id string, age time.Duration) fsm.Chain {
		next := *root
		next.RawSubject, next.SubjectKeyId, next.NotBefore = own.RawSubject, []byte(id), now.Add(-age)
		der, err := x509.CreateCertificate(rand.Reader, &next, root, own.PublicKey, key)
		p.must(nil, err)
		return fsm.Chain{Version: 1, Certificates: [][]byte{der, top}, NotAfter: had.NotAfter}
	}
}

// install returns the CA's warnings afterwards.
func (p pki) install(c fsm.Chain) (string, error) {
	var text []byte
	for _, der := range c.Certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	i, err := p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "ca", nil, string(text))
	if err != nil {
		return "", err
	}
	_, warnings := i.Warnings()
	return strings.Join(warnings, "\n"), nil
}

func TestAnOlderCertificateRepairsAChangedIdentifier(t *testing.T) {
	p := newPKI(t)
	external := p.externalChains()
	original, changed := external("original identifier", 2*time.Hour), external("changed identifier", time.Hour)
	p.must(p.install(original))
	before, _ := p.parsed(p.issue("dns:before.example.com"))
	_, err := p.install(changed)
	refusedWith(t, "another identifier", err, "would no longer match")

	p.Propose(fsm.SetIssuer{Key: "ca", Chain: &changed}) // as a node of release 0.7 does
	between, _ := p.parsed(p.issue("dns:between.example.com"))
	wantNamed := func(c fsm.Chain, stray, sound *x509.Certificate) {
		t.Helper()
		said, err := p.install(c)
		if err != nil || !strings.Contains(said, stray.SerialNumber.Text(16)) || strings.Contains(said, sound.SerialNumber.Text(16)) {
			t.Errorf("want only %s named: %v, %s", stray.DNSNames, err, said)
		}
	}
	wantNamed(changed, before, between)
	_, err = p.install(external("unrelated identifier", 3*time.Hour))
	refusedWith(t, "an older certificate whose identifier was never used", err, "would no longer match")
	wantNamed(original, between, before)
	_, err = p.install(changed)
	refusedWith(t, "undoing the repair", err, "would no longer match")
}
