package console_test

import (
	"testing"
	"time"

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

func TestThePagesOfACAWithCertificates(t *testing.T) {
	c := transporttest.Start(t)
	c.Cluster.CA("root", "root", 100*24*time.Hour)
	c.Cluster.CA("team", "root", 50*24*time.Hour)
	must(c.Client(nil).CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "jwt", Algorithm: "ecdsa-p256", Issues: "jwt"}))
	must(c.Client(nil).SetIssuer(t.Context(), &vaultpb.SetIssuerRequest{Name: "jwt", Url: new("https://vault.example.com/ca/jwt")}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("change?name=root&do=suspend").says("OpenVPN admits its revoked users")
	v.get("change?name=team&do=suspend").says("!OpenVPN")
	v.get("incident?name=root").says("OpenVPN admits its revoked users")
	v.get("incident?name=team").says("conclave ca revoke root", "!may be incomplete")
}
