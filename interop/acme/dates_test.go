package acme_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"net/http"
	"testing"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/conclave-vault/conclave/interop/rig"
)

// orderWithAnEnd checks that the cluster's certificate ends when the order asks. It uses Go's client, because Debian's cannot send dates.
func orderWithAnEnd(t *testing.T, c *rig.Cluster) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const name = "dated.int.example.com"
	ctx, roots, end := t.Context(), x509.NewCertPool(), time.Now().Add(48*time.Hour).Truncate(time.Second)
	roots.AppendCertsFromPEM([]byte(c.Run(t, "cat root.pem")))
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	mac, err := base64.RawURLEncoding.DecodeString(c.Getenv("EAB_KEY"))
	check(err)
	client := &acme.Client{
		Key: key, DirectoryURL: "https://localhost:8443/acme/acme/directory",
		HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}
	_, err = client.Register(ctx, &acme.Account{ExternalAccountBinding: &acme.ExternalAccountBinding{KID: "web", Key: mac}}, acme.AcceptTOS)
	check(err)
	order, err := client.AuthorizeOrder(ctx, acme.DomainIDs(name), acme.WithOrderNotAfter(end))
	check(err)
	authorization, err := client.GetAuthorization(ctx, order.AuthzURLs[0])
	check(err)
	for _, challenge := range authorization.Challenges {
		if challenge.Type == "http-01" {
			answer, err := client.HTTP01ChallengeResponse(challenge.Token)
			check(err)
			c.Run(t, "echo "+answer+" >challenges/"+challenge.Token)
			_, err = client.Accept(ctx, challenge)
			check(err)
		}
	}
	key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	check(err)
	chain, _, err := client.CreateOrderCert(ctx, order.FinalizeURL, csr, false)
	check(err)
	leaf, err := x509.ParseCertificate(chain[0])
	check(err)
	t.Logf("the certificate ends %s after the requested time", leaf.NotAfter.Sub(end))
	if leaf.NotAfter.Sub(end).Abs() > time.Minute { // signing takes time, and the template's own lifetime is much longer
		t.Errorf("the order asks for %s, and the certificate ends at %s", end, leaf.NotAfter)
	}
}
