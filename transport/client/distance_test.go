package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// at has a node that signs answer from a distance, about its health too; below zero: it uses no keys.
func (n *node) at(name string, distance time.Duration) {
	n.Intercept(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		time.Sleep(max(0, distance)) // of the network
		switch {
		case info.FullMethod != healthpb.Health_Check_FullMethodName:
			return signs(name)(ctx, req.(proto.Message))
		case distance < 0:
			return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, nil
		}
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
	})
}

// TestTheNearNodeIsUsed, wherever it stands in the list: again when it is well again, and one that does not serve is as good as far.
func TestTheNearNodeIsUsed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()                                                       // it waits
	const far, farther = 50 * time.Millisecond, 300 * time.Millisecond // far enough apart for a busy machine
	home := found(t)
	make := func(name string, distance time.Duration) *node {
		n := serve(t, home, signs(name))
		n.at(name, distance)
		return n
	}
	abroad, neighbour, near := make("abroad", farther), make("neighbour", far), make("near", 0)
	addresses := []string{abroad.Addr, neighbour.Addr, near.Addr}
	c, keeps := connect(home, nil, addresses...), connect(home, func(cfg *client.Config) { cfg.KeepOrder = true }, addresses...)
	is := func(what, want string) {
		t.Helper()
		if got := signer(t, c); got != want {
			t.Errorf("%s: %s signs, want %s", what, got, want)
		}
	}
	is("before anything is measured", "abroad")
	c.Measure(t.Context())
	is("measured", "near")
	near.Stop()
	is("the near one is gone", "neighbour")
	near = &node{Server: serveAgain(home, t, near)}
	near.at("near", 0)
	is("it is back, and nobody has looked", "neighbour")
	c.Measure(t.Context())
	is("it is back", "near")
	near.at("near", -1)
	c.Measure(t.Context())
	is("it uses no keys", "neighbour")
	if got := signer(t, keeps); got != "abroad" {
		t.Errorf("in the given order %s signs", got)
	}
}

// TestCallsUnderWayDoNotLeadBack: a program that always calls goes to the near node too.
func TestCallsUnderWayDoNotLeadBack(t *testing.T) {
	t.Parallel()
	home := found(t)
	abroad, near := serve(t, home, signs("abroad")), serve(t, home, signs("near"))
	near.at("near", 0)
	for _, called := range []bool{false, true} {
		abroad.at("abroad", 50*time.Millisecond)
		c := connect(home, nil, abroad.Addr, near.Addr)
		if called {
			signer(t, c)
		}
		begun, end := make(chan struct{}), make(chan struct{})
		begin := sync.OnceFunc(func() { close(begun) })
		abroad.Intercept(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			if info.FullMethod == healthpb.Health_Check_FullMethodName {
				time.Sleep(50 * time.Millisecond)
				return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
			}
			begin()
			<-end
			return signs("abroad")(ctx, req.(proto.Message))
		})
		answered := make(chan error)
		go func() {
			_, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
			answered <- err
		}()
		<-begun
		c.Measure(t.Context())
		close(end)
		if err := <-answered; err != nil {
			t.Fatal(err)
		}
		if got := signer(t, c); got != "near" {
			t.Errorf("%s signs, and it is far (called before: %t)", got, called)
		}
	}
}

func serveAgain(home *transporttest.Cluster, t *testing.T, n *node) *transporttest.Server {
	return home.ServeAs("n1", listen(t, n.Addr), home.Node("n1").Certificate)
}
