package transit_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sshCA makes the CA "ssh", by which "user" may issue, and returns a public key to certify.
func (w *world) sshCA() string {
	ctx := w.t.Context()
	w.must(w.admin.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "ssh", Algorithm: "ed25519", Issues: "ssh"}))
	staff := &vaultpb.Template{Name: "staff", Names: []string{"user:bob", "user:kim"}, Usages: []string{"permit-pty"}}
	w.must(w.admin.SetTemplate(ctx, &vaultpb.SetTemplateRequest{Name: "ssh", Template: staff}))
	w.must(w.admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "user", Actions: []string{"issue"}, Path: "ssh"},
	}}))
	public, _, _ := ed25519.GenerateKey(rand.Reader)
	key, err := ssh.NewPublicKey(public)
	w.must(nil, err)
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// TestSSHCertificates sends the two requests of Boundary's credential library.
func TestSSHCertificates(t *testing.T) {
	t.Parallel()
	w := start(t)
	public := w.sshCA()
	_, trusted := w.call("user", "GET", "ssh/public_key", "")
	for path, body := range map[string]string{"sign": fmt.Sprintf(`"public_key": %q`, public), "issue": `"key_type": "ec", "key_bits": 256`} {
		got := w.expect(200, "", "user", "PUT", "ssh/"+path+"/staff",
			`{"cert_type": "user", "valid_principals": "bob, kim", "ttl": "5m", `+body+`}`)
		parsed, _, _, _, err := ssh.ParseAuthorizedKey(fmt.Append(nil, got["signed_key"]))
		w.must(nil, err)
		c := parsed.(*ssh.Certificate)
		w.must(nil, new(ssh.CertChecker).CheckCert("kim", c))
		signer := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(c.SignatureKey)))
		if got["serial_number"] != strconv.FormatUint(c.Serial, 16) || c.ValidBefore-c.ValidAfter != 360 || !strings.HasPrefix(trusted, signer) {
			t.Errorf("%s: %v is %+v", path, got, c)
		}
		if path == "issue" {
			private, err := ssh.ParsePrivateKey(fmt.Append(nil, got["private_key"]))
			w.must(nil, err)
			w.must(ssh.NewCertSigner(c, private))
		}
	}
}

// TestSignIntermediate sends the requests of SPIRE's upstream authority and of Consul's CA provider.
func TestSignIntermediate(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	_, key, _ := ed25519.GenerateKey(rand.Reader)
	request := func(common string) string {
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
			Subject: pkix.Name{CommonName: common, Organization: []string{"In the CSR"}}, URIs: []*url.URL{{Scheme: "spiffe", Host: "csr.example"}},
		}, key)
		w.must(nil, err)
		return fmt.Sprintf(`{"csr": %q, `, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
	}
	for body, want := range map[string]string{
		`"common_name": "SPIRE", "organization": "SPIFFE", "country": "US", "uri_sans": "spiffe://example.com", "ttl": "86400"`: "" +
			"CN=SPIRE,O=SPIFFE,C=US [spiffe://example.com] [] 24h1m0s",
		`"use_csr_values": true, "format": "pem_bundle", "ttl": "48h0m0s"`:             "CN=mesh,O=In the CSR [spiffe://csr.example] [] 48h1m0s",
		`"permitted_dns_domains": ["example.com"], "max_path_length": -1, "ttl": "1h"`: "CN=mesh [] [example.com] 1h1m0s",
	} {
		warning := "uri:spiffe://csr.example" // which the certificate does not get
		if strings.Contains(body, "use_csr_values") {
			warning = `"warnings":null`
		}
		got := w.expect(200, warning, "owner", "PUT", "pki/root/root/sign-intermediate", request("mesh")+body+"}")
		var path []*x509.Certificate
		for _, field := range []string{"certificate", "issuing_ca"} {
			block, _ := pem.Decode(fmt.Append(nil, got[field]))
			if block == nil {
				t.Fatalf("%s: %v", body, got)
			}
			c, err := x509.ParseCertificate(block.Bytes)
			w.must(nil, err)
			path = append(path, c)
		}
		if chain, _ := got["ca_chain"].([]any); len(chain) != 2 || chain[0] != got["certificate"] || chain[1] != got["issuing_ca"] {
			t.Errorf("%s: ca_chain is not the new certificate and its issuer: %v", body, chain)
		}
		c := path[0]
		w.must(nil, c.CheckSignatureFrom(path[1]))
		if is := fmt.Sprint(c.Subject, c.URIs, c.PermittedDNSDomains, c.NotAfter.Sub(c.NotBefore)); is != want || !c.IsCA || !c.MaxPathLenZero {
			t.Errorf("%s: %s, CA %t, path length %d", body, is, c.IsCA, c.MaxPathLen)
		}
	}
	w.expect(400, "ca_subject", "owner", "PUT", "pki/root/root/sign-intermediate", request("")+`"common_name": ""}`)
}
