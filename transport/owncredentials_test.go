package transport_test

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAHolderListsOnlyTheirOwnCredentials(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	eve := c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)
	c.Issue(fsm.RoleUser, "evelyn", time.Hour, 0)
	token, _, err := admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "eve"})
	must(t, err)

	holder := c.Client(func(cfg *client.Config) { cfg.Certificate = eve })
	next := func(q *vaultpb.ListOwnCredentialsRequest, token string) { q.PageToken = token }
	var certificates, tokens int
	for page, err := range client.Pages(t.Context(), holder.ListOwnCredentials, &vaultpb.ListOwnCredentialsRequest{PageSize: 1}, next) {
		must(t, err)
		certificates, tokens = certificates+len(page.GetCertificates()), tokens+len(page.GetTokens())
	}
	if certificates != 2 || tokens != 1 {
		t.Errorf("the user eve sees %d certificates and %d tokens", certificates, tokens)
	}
	byToken := c.Client(func(cfg *client.Config) { cfg.Certificate, cfg.APIToken = tls.Certificate{}, token })
	if _, err := byToken.ListOwnCredentials(t.Context(), &vaultpb.ListOwnCredentialsRequest{}); kind.Of(err) != kind.Denied {
		t.Errorf("with a token: %v", err)
	}
}
