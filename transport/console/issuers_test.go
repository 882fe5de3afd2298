package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestACAThatCannotIssueIsMarked(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "ca", Algorithm: "ecdsa-p256", Issues: "x509"}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("keys").says("cannot issue").get("key?name=ca").says("cannot issue: it has no certificate")

	root := must(admin.IssueAuthority(t.Context(), &vaultpb.IssueAuthorityRequest{
		Name: "ca", Key: "ca", Subject: []*vaultpb.Label{{Name: "CN", Value: "Root"}},
	}))
	must(admin.SetIssuer(t.Context(), &vaultpb.SetIssuerRequest{Name: "ca", Chain: root.GetCertificate()}))
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "ca"}))
	v.get("keys").says("needs attention").get("key?name=ca").says("2 of ca has no certificate")
}
