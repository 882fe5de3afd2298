package clienttest

import (
	"context"
	"crypto/tls"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type statusServer struct {
	vaultpb.UnimplementedClusterServer
}

func (statusServer) Status(context.Context, *vaultpb.StatusRequest) (*vaultpb.StatusReply, error) {
	return &vaultpb.StatusReply{Node: "n1"}, nil
}

func TestTheClientCallsAServerOfTheSameCA(t *testing.T) {
	ca, other := NewCA(t, "c1"), NewCA(t, "c1")
	issued := ca.Issue(t, ca.URI("user", "ada"))
	ada, err := tls.X509KeyPair(CertificatePEM(issued), KeyPEM(t, issued))
	if err != nil {
		t.Fatal(err)
	}
	register := func(r grpc.ServiceRegistrar) { vaultpb.RegisterClusterServer(r, statusServer{}) }
	status := func(node tls.Certificate) (*vaultpb.StatusReply, error) {
		server := ca.Serve(t, Listen(t), node, register)
		c, err := client.New(client.Config{Addresses: []string{server.Addr}, CACert: ca.PEM(), Certificate: ada})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		return c.Status(t.Context(), &vaultpb.StatusRequest{})
	}
	if reply, err := status(ca.Issue(t, ca.URI("node", "n1"))); reply.GetNode() != "n1" {
		t.Errorf("a node of the same CA: %v, %v", reply, err)
	}
	if _, err := status(other.Issue(t, other.URI("node", "n1"))); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("a node of another CA: %v", err)
	}
	if _, err := status(ca.IssueUntil(t, time.Now().Add(-time.Hour), ca.URI("node", "n1"))); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("a node whose certificate has expired: %v", err)
	}
}
