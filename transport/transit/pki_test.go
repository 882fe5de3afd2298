package transit_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// authorities makes those that pki.txt describes.
func (w *world) authorities() *world {
	ctx, address := w.t.Context(), "http://pki.example.com/ca/pki/servers"
	for _, name := range []string{"pki/root", "pki/servers"} {
		w.must(w.admin.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: "ecdsa-p256", Issues: "x509"}))
		asked := &vaultpb.IssueAuthorityRequest{Name: "pki/root", Key: name, Subject: []*vaultpb.Label{{Name: "CN", Value: name}}}
		if name == "pki/root" {
			asked.PathLength = 1
		}
		made, err := w.admin.IssueAuthority(ctx, asked)
		w.must(nil, err)
		w.must(w.admin.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: name, Chain: made.GetCertificate() + made.GetChain()}))
	}
	w.must(w.admin.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: "pki/servers", Url: &address}))
	for _, t := range []*vaultpb.Template{
		{Name: "web", Names: []string{"dns:*.example.com", "ip:10.0.0.0/8", "uri:spiffe://example.com/*"}, Usages: []string{"server"}, Fixed: []*vaultpb.Label{{Name: "O", Value: "Example"}}},
		{Name: "people", Names: []string{"cn:Staff *", "email:*@example.com"}, Usages: []string{"client"}},
	} {
		w.must(w.admin.SetTemplate(ctx, &vaultpb.SetTemplateRequest{Name: "pki/servers", Template: t}))
		w.must(w.admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
			{Who: "user", Actions: []string{"issue"}, Path: "pki/servers", Context: []*vaultpb.Label{{Name: "template", Value: t.GetName()}}},
		}}))
	}
	return w
}

// csr is one as it stands in JSON.
func (w *world) csr() string {
	_, key, _ := ed25519.GenerateKey(rand.Reader)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{CommonName: "csr.example.com"}, DNSNames: []string{"more.example.com"}, IPAddresses: []net.IP{{10, 0, 0, 1}},
	}, key)
	w.must(nil, err)
	return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), "\n", `\n`)
}

func TestPKIDialogue(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	w.play("pki.txt", map[string]string{"csr": w.csr(), "ssh": w.sshCA()})
}

func TestFormsOfAnIssuedKey(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	issue := func(more string) map[string]any {
		return w.expect(200, "", "user", "PUT", "pki/servers/issue/web", `{"common_name": "www.example.com", `+more+`}`)
	}
	for asked, begins := range map[string]string{
		`"key_type": "rsa"`: "RSA PRIVATE KEY", `"key_type": "ed25519"`: "PRIVATE KEY", `"key_bits": 384`: "EC PRIVATE KEY", `"private_key_format": "pkcs8"`: "PRIVATE KEY",
	} {
		got := issue(asked + `, "format": "pem_bundle"`)
		bundle := []byte(got["certificate"].(string))
		pair, err := tls.X509KeyPair(bundle, bundle)
		if err != nil || len(pair.Certificate) != 2 || !strings.HasPrefix(got["private_key"].(string), "-----BEGIN "+begins) || len(got["ca_chain"].([]any)) != 2 {
			t.Fatalf("%s: %v, %v", asked, got, err)
		}
		if serial := strings.ReplaceAll(fmt.Sprintf("% x", pair.Leaf.SerialNumber.Bytes()), " ", ":"); got["serial_number"] != serial || got["expiration"] != float64(pair.Leaf.NotAfter.Unix()) {
			t.Errorf("%s: it is %s until %s, and the answer says %v", asked, serial, pair.Leaf.NotAfter, got)
		}
	}
	got := issue(`"format": "der", "remove_roots_from_chain": true`)
	der, err := base64.StdEncoding.DecodeString(got["private_key"].(string))
	w.must(nil, err)
	w.must(x509.ParseECPrivateKey(der))
	_, ca := w.call("nobody", "GET", "pki/servers/ca", "")
	if ca = base64.StdEncoding.EncodeToString([]byte(ca)); got["issuing_ca"] != ca || !slices.Equal(got["ca_chain"].([]any), []any{ca}) {
		t.Errorf("the authority is %s, and the answer says %v", ca, got)
	}
}

func TestTheNamesOfARequestCountBesideTheParameters(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	got := w.expect(200, "", "user", "PUT", "pki/servers/sign/web", `{"csr": "`+w.csr()+`", "alt_names": "x.example.com", "uri_sans": "spiffe://example.com/shop", "ttl": 3600}`)
	block, _ := pem.Decode([]byte(got["certificate"].(string)))
	c, err := x509.ParseCertificate(block.Bytes)
	w.must(nil, err)
	const want = "CN=csr.example.com,O=Example [csr.example.com more.example.com x.example.com] [10.0.0.1] [spiffe://example.com/shop] 1h1m0s"
	if is := fmt.Sprint(c.Subject, c.DNSNames, c.IPAddresses, c.URIs, c.NotAfter.Sub(c.NotBefore)); is != want {
		t.Error(is)
	}
}

// watched counts the requests for certificates that have a public key.
type watched struct {
	grpc.ClientConnInterface
	keys int
}

func (c *watched) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if r, is := args.(*vaultpb.IssueX509Request); is && r.GetCsr() != "" {
		c.keys++
	}
	return c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// TestNoKeyIsMadeInVain: for who may not issue, for an authority that is suspended, or where an approval would never fit.
func TestNoKeyIsMadeInVain(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	ask := func(who, mount string, code, keys int, says string) string {
		t.Helper()
		conn, answer := &watched{ClientConnInterface: w.Client(func(c *client.Config) {
			c.Certificate, c.Timeout = append(w.callers[who], tls.Certificate{})[0], 20*time.Second
		})}, httptest.NewRecorder()
		body := strings.NewReader(`{"common_name": "www.example.com"}`)
		transit.New(conn, nil, nil).ServeHTTP(answer, httptest.NewRequest("PUT", transit.Prefix+mount+"/issue/web", body))
		if answer.Code != code || conn.keys != keys || !strings.Contains(answer.Body.String(), says) {
			t.Errorf("%s at %s: %d keys, %d %s", who, mount, conn.keys, answer.Code, answer.Body)
		}
		return strings.ReplaceAll(answer.Body.String(), mount, "NAME")
	}
	ask("user", "pki/servers", 200, 1, "private_key")
	ask("nobody", "pki/servers", 403, 0, "permission denied")
	if there, absent := ask("user", "pki/root", 403, 0, "permission denied"), ask("user", "pki/none", 403, 0, ""); there != absent {
		t.Errorf("%s differs from %s", there, absent)
	}
	standard, err := w.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})
	w.must(nil, err)
	class := standard.GetClass()
	class.Name, class.Approvals = "watched", []*vaultpb.Approval{{Operation: "use", Quorum: 1}}
	w.must(w.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	w.must(w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "pki/watched", Algorithm: "ecdsa-p256", Issues: "x509", Class: "watched"}))
	ask("owner", "pki/watched", 400, 0, "sign/web")
	w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "pki/servers", Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "a leak"}))
	ask("user", "pki/servers", 400, 0, "suspended")
}

func TestARevocationThatNobodyHearsOfWarns(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	got := w.expect(200, "", "user", "PUT", "pki/servers/issue/web", `{"common_name": "www.example.com"}`)
	w.must(w.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "pki/servers", Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "too soon"}))
	w.expect(200, "no verifier", "user", "PUT", "pki/servers/revoke", fmt.Sprintf(`{"serial_number": %q}`, got["serial_number"]))
}
