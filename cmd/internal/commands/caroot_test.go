package commands_test

import (
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The command refuses before it signs, so only a client of the API reaches the node's own check.
func TestTheNodeRefusesANewRootWithoutAPublicationPeriod(t *testing.T) {
	t.Parallel()
	admin, ctx := transporttest.Start(t, "n1").Client(nil), t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	certify := func(subject string) *vaultpb.SetIssuerRequest {
		t.Helper()
		signed, err := admin.IssueAuthority(ctx, &vaultpb.IssueAuthorityRequest{
			Name: "root", Key: "root", Subject: []*vaultpb.Label{{Name: "CN", Value: subject}},
		})
		check(err)
		return &vaultpb.SetIssuerRequest{Name: "root", Chain: signed.GetCertificate()}
	}
	_, err := admin.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "root", Algorithm: "ecdsa-p256", Issues: "x509"})
	check(err)
	_, err = admin.SetIssuer(ctx, certify("First"))
	check(err)
	web := &vaultpb.Template{Name: "web", Names: []string{"dns:*.example.com"}, Usages: []string{"server"}}
	_, err = admin.SetTemplate(ctx, &vaultpb.SetTemplateRequest{Name: "root", Template: web})
	check(err)
	_, err = admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: "root"})
	check(err)

	next := certify("Second")
	if _, err = admin.SetIssuer(ctx, next); kind.Of(err) != kind.InvalidArgument {
		t.Fatalf("without a period: %v", err)
	}
	next.PublishBefore = durationpb.New(0)
	if reply, err := admin.SetIssuer(ctx, next); err != nil || reply.GetIssuer().GetVersion() != 2 {
		t.Errorf("with a period of zero, version %d issues: %v", reply.GetIssuer().GetVersion(), err)
	}
}
