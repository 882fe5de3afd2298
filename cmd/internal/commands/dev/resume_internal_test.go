package dev

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const day = 24 * time.Hour

// afterOutage returns a start whose node certificate, client certificates and newest event are of the given age.
func afterOutage(t *testing.T, c *transporttest.Cluster, age time.Duration) *forming {
	then := time.Now().Add(-age)
	key := vaulttest.NewKey(t)
	shown, err := c.NodeCA.IssueNode(pki.ID{Cluster: c.ID, Role: string(fsm.RoleNode), Name: "n1"}, key.Public(), nil, then)
	must(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	server := c.ServeAs("n1", listener, vaulttest.Pair(shown, key))
	server.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) { // any: gRPC's
		reply, err := next(ctx, req)
		if events, ok := reply.(*vaultpb.EventList); ok && err == nil {
			events.Items[0].Time = timestamppb.New(then)
		}
		return reply, err
	})
	f := &forming{dev: &dev{layout: layout{t.TempDir()}, say: t.Logf, places: []place{{ID: "n1", API: server.Addr}}}}
	write := func(role fsm.Role, name string, life time.Duration) {
		var pair tls.Certificate
		if age < life {
			pair = c.Issue(role, name, life-age, age)
		} else {
			key := vaulttest.NewKey(t)
			cert, err := pki.NewClient(pki.ID{Cluster: c.ID, Role: string(role), Name: name}, key.Public(), [16]byte{1}, life, then)
			must(t, err)
			pair = vaulttest.Pair(cert, key)
		}
		transporttest.Files(t, pair, f.secret(name+".crt"), f.secret(name+".key"))
	}
	write(fsm.RoleAdministrator, adminName, clientLife)
	write(fsm.RoleUser, userName, 90*day)
	must(t, os.WriteFile(f.secret("ca.crt"), c.CA(), 0o600))
	for i, name := range custodianNames {
		must(t, c.Custodians[i].Create(f.custodian(name), nil))
	}
	return f
}

func TestDevStartsAfterMonths(t *testing.T) {
	for name, age := range map[string]time.Duration{
		"at once": 0, "the nodes have expired": 60 * day, "the user too": 370 * day, "the administrator too": 800 * day,
	} {
		t.Run(name, func(t *testing.T) {
			c := transporttest.Start(t)
			c.Certified()
			f := afterOutage(t, c, age)
			must(t, f.connectAdmin(t.Context()))
			defer func() { _ = f.admin.Close() }()
			must(t, f.unseal(t.Context()))
			if confirmed := c.Node("n1").Replica.State().Cluster().Kept.Index > 0; confirmed != (age > 0) {
				t.Errorf("the clock is confirmed: %t", confirmed)
			}
			f.places[0].API = c.Server("n1").Addr // the unsealed node has a new certificate
			must(t, f.certificates(t.Context()))
			for _, name := range []string{adminName, userName} {
				cfg, err := f.clientConfig(name)
				must(t, err)
				if end := cfg.Certificate.Leaf.NotAfter; time.Until(end) < 45*day {
					t.Fatalf("the certificate of %s expires on %s", name, end)
				}
			}
			must(t, f.proveAll(t.Context()))
		})
	}
}
