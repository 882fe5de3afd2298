package client_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestARequestForACertificateIsSigned with the caller's key, for what he said and for what is usual where he said nothing. His message stays as it was.
func TestARequestForACertificateIsSigned(t *testing.T) {
	c := transporttest.Start(t)
	key := vaulttest.NewKey(t)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(by tls.Certificate, r *vaultpb.IssueCertificateRequest) (*vaultpb.IssueCertificateReply, error) {
		t.Helper()
		was := proto.Clone(r)
		reply, err := c.Client(func(cfg *client.Config) { cfg.Certificate = by }).IssueCertificate(t.Context(), r)
		if !proto.Equal(was, r) {
			t.Errorf("the caller's message became %v", r)
		}
		return reply, err
	}
	eve := c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	for what, want := range map[string]struct {
		by         tls.Certificate
		ask        *vaultpb.IssueCertificateRequest
		role, name string
		life       time.Duration
	}{
		"a user's":       {c.AdminCertificate, &vaultpb.IssueCertificateRequest{Role: "user", Name: "bob", Csr: csr}, "user", "bob", warrant.DefaultLife},
		"one's own":      {eve, &vaultpb.IssueCertificateRequest{Csr: csr}, "user", "eve", time.Hour},
		"one's own role": {eve, &vaultpb.IssueCertificateRequest{Role: "user", Name: "eve", Csr: csr}, "user", "eve", time.Hour},
	} {
		reply, err := issue(want.by, want.ask)
		if err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		got := reply.GetRecord()
		if life := warrant.LifeOf(got.GetNotBefore().AsTime(), got.GetNotAfter().AsTime()); got.GetRole() != want.role || got.GetName() != want.name || life != want.life {
			t.Errorf("%s is for %s, %v", what, life, got)
		}
	}
	if _, err := issue(eve, &vaultpb.IssueCertificateRequest{Role: "user", Name: "eve", Csr: csr[1:]}); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("no certificate request: %v", err)
	}
	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if r, ok := req.(*vaultpb.IssueCertificateRequest); ok {
			r.Role = "administrator"
		}
		return handle(ctx, req)
	})
	if _, err := issue(c.AdminCertificate, &vaultpb.IssueCertificateRequest{Role: "user", Name: "bob", Csr: csr}); kind.Of(err) != kind.Denied {
		t.Errorf("a node that asks for more than the caller: %v", err)
	}
}
