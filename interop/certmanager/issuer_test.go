package certmanager_test

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	cmapi "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	cmmeta "github.com/cert-manager/cert-manager/pkg/apis/meta/v1"
	"github.com/cert-manager/cert-manager/pkg/controller"
	requests "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/vault"
	issuers "github.com/cert-manager/cert-manager/pkg/issuer/vault"
	"github.com/cert-manager/cert-manager/pkg/util/pki"
	authv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	k8stesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"
	"sigs.k8s.io/yaml"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// must ends the test if a call has failed: must(call())(t).
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is not in:\n%s", want, got)
	}
}

// kubernetes is what cert-manager's controllers run in. All that they ask of it here is the token of a service account.
func kubernetes(t *testing.T, provider *oidctest.Provider) *controller.Context {
	factory := must(controller.NewContextFactory(t.Context(), controller.ContextOptions{APIServerHost: "http://127.0.0.1:1", KubernetesAPIQPS: 10, KubernetesAPIBurst: 10}))(t)
	ctx, client := must(factory.Build("test"))(t), fake.NewClientset()
	client.PrependReactor("create", "serviceaccounts", func(a k8stesting.Action) (bool, runtime.Object, error) {
		create := a.(k8stesting.CreateActionImpl)
		asked := create.Object.(*authv1.TokenRequest)
		asked.Status.Token = provider.Token(map[string]any{"sub": "system:serviceaccount:" + create.Namespace + ":" + create.Name, "aud": asked.Spec.Audiences})
		return true, asked, nil
	})
	ctx.Client, ctx.Recorder, ctx.Clock = client, &record.FakeRecorder{}, clock.RealClock{}
	return ctx
}

// TestThePageOnVaultsPKI: cert-manager makes the request, logs in, and reads the answer, also when the leader is killed.
func TestThePageOnVaultsPKI(t *testing.T) {
	c, provider := rig.Start(t), oidctest.Start(t)
	must(0, os.WriteFile(filepath.Join(c.Dir, "k8s-ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: provider.Certificate().Raw}), 0o600))(t)
	page := c.Page(t, "vault-api.md#vault-pki", "https://conclave.example.com:8200", c.Balancer(t), "https://k8s.example.com", provider.URL,
		"CACERT_IN_BASE64", base64.StdEncoding.EncodeToString(must(os.ReadFile(c.CACert))(t)))
	page.Next("template set")
	says(t, page.Next("sign/web"), "www.crt: OK")
	c.Run(t, `openssl verify -CAfile chain.pem shop.pem; test "$(openssl pkey -in shop.pem -pubout)" = "$(openssl x509 -in shop.pem -noout -pubkey)"`)
	page.Next("revoke")
	says(t, c.Refuses(t, "openssl verify -CAfile chain.pem -CRLfile crl.pem -crl_check www.crt"), "certificate revoked")
	c.Run(t, "openssl verify -CAfile chain.pem -CRLfile crl.pem -crl_check shop.pem")
	page.Next("provider add")

	ctx, issuer := kubernetes(t, provider), &cmapi.Issuer{}
	must(0, yaml.UnmarshalStrict([]byte(page.Take("yaml")), issuer))(t)
	must(0, must(issuers.NewVault(ctx))(t).Setup(t.Context(), issuer))(t)
	if is := issuer.Status.Conditions; len(is) != 1 || is[0].Status != cmmeta.ConditionTrue {
		t.Fatalf("the issuer is %+v", is)
	}
	request := func(spec cmapi.CertificateSpec) *cmapi.CertificateRequest {
		certificate := &cmapi.Certificate{Spec: spec}
		der := must(pki.EncodeCSR(must(pki.GenerateCSR(certificate))(t), must(pki.GeneratePrivateKeyForCertificate(certificate))(t)))(t)
		return &cmapi.CertificateRequest{Spec: cmapi.CertificateRequestSpec{Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})}}
	}
	signer, root := requests.NewVault(ctx), c.Run(t, "conclave ca chain pki/servers --root")
	c.Failover(t, func() {
		for _, common := range []string{"", "a.example.com"} {
			asked := request(cmapi.CertificateSpec{CommonName: common, DNSNames: []string{"a.example.com", "b.example.com"}})
			got := must(signer.Sign(t.Context(), asked, issuer))(t)
			if got == nil {
				t.Fatalf("%+v", asked.Status)
			}
			chain, opts := must(pki.DecodeX509CertificateChainBytes(got.Certificate))(t), x509.VerifyOptions{DNSName: "b.example.com", Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
			opts.Roots.AppendCertsFromPEM(got.CA)
			opts.Intermediates.AppendCertsFromPEM(got.Certificate)
			must(chain[0].Verify(opts))(t)
			if string(got.CA) != root || len(chain) != 2 || chain[0].Subject.CommonName != common {
				t.Errorf("it gets %s and the root %s", got.Certificate, got.CA)
			}
		}
	})
	asked := request(cmapi.CertificateSpec{DNSNames: []string{"www.example.org"}})
	if got := must(signer.Sign(t.Context(), asked, issuer))(t); got != nil || asked.Status.FailureTime == nil {
		t.Errorf("for a name that the template does not allow: %v, %+v", got, asked.Status)
	}
}
