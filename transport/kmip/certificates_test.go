package kmip_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestAnAppliancesCertificate(t *testing.T) {
	c := start(t)
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	wishes := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "n1"}, DNSNames: []string{"localhost"}}
	issue := func(role string, key *rsa.PrivateKey) (*vaultpb.IssueCertificateReply, error) {
		return c.admin.IssueCertificate(t.Context(), &vaultpb.IssueCertificateRequest{
			Role: role, Name: "localhost", Chained: true, Ttl: durationpb.New(fsm.MaxApplianceLife),
			Csr: must(x509.CreateCertificateRequest(rand.Reader, wishes, key)),
		})
	}
	_, errRole := issue("administrator", key)
	_, errWeak := issue("user", must(rsa.GenerateKey(rand.Reader, 1024)))
	equal(t, []kind.Kind{kind.Of(errRole), kind.Of(errWeak)}, []kind.Kind{kind.InvalidArgument, kind.InvalidArgument})

	reply := must(issue("user", key))
	leaf, roots := must(x509.ParseCertificate(reply.GetCertificate())), x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(reply.GetCa())))
	c.ok(leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}))
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err == nil || leaf.IsCA || len(leaf.DNSNames) > 0 {
		t.Errorf("it could pass for a server's: %v, %v", err, leaf.DNSNames)
	}
	equal(t, leaf.Subject.CommonName, "client localhost")

	c.grant("localhost", "kmip/nas", "kmip-get")
	equal(t, c.dial("n1", tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}).locate(), nil)

	// A CA that the nodes have used signs the same name, serial and dates for another key.
	other := vaulttest.NewKey(t)
	forged := must(c.NodeCA.IssueClient(must(pki.ParseID(leaf)), other.Public(), [16]byte(leaf.SerialNumber.Bytes()),
		fsm.MaxApplianceLife, leaf.NotAfter.Add(-fsm.MaxApplianceLife)))
	c.dial("n1", vaulttest.Pair(forged, other)).fails(ttlv.AuthenticationNotSuccessful, ttlv.OpLocate)
}

func TestAForeignCertificateIsToldWhereToGetOne(t *testing.T) {
	key := vaulttest.NewKey(t)
	own := must(pki.NewAuthority("elsewhere", key, time.Hour, time.Now()))
	got := start(t).dial("n1", vaulttest.Pair(own.Certificate, key)).fails(ttlv.AuthenticationNotSuccessful, ttlv.OpQuery)
	if !strings.Contains(got, "conclave kmip client") || strings.Contains(got, "spiffe") {
		t.Error(got)
	}
}
