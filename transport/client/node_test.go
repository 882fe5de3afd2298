package client_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// found makes a cluster without a master, which is enough for tests that script the answers.
func found(t *testing.T) *transporttest.Cluster {
	t.Helper()
	return transporttest.Serve(t, vaulttest.Found(t))
}

// answer is what a scripted node does with a request.
type answer func(ctx context.Context, req proto.Message) (proto.Message, error)

// node is a further port of a real node: whom it lets in, and how it refuses the others, is the server's doing. What it answers is scripted, because the
// client is there for what no cluster does when a test wants it: a node that is cut off for three calls and then leads, one that falls silent, one
// that gives every refusal there is.
type node struct {
	*transporttest.Server
	mu     sync.Mutex
	answer answer
	got    []proto.Message
}

func serve(t *testing.T, home *transporttest.Cluster, a answer) *node {
	t.Helper()
	return serveAs(home, listen(t, "127.0.0.1:0"), home.Node("n1").Certificate, a)
}

// gated accepts nobody before it is opened: a client that waits already would meet the node without its answer.
type gated struct {
	net.Listener
	open chan struct{}
}

func (g gated) Accept() (net.Conn, error) {
	<-g.open
	return g.Listener.Accept()
}

func serveAs(home *transporttest.Cluster, l net.Listener, certificate tls.Certificate, a answer) *node {
	gate := gated{l, make(chan struct{})}
	defer close(gate.open)
	n := &node{Server: home.ServeAs("n1", gate, certificate), answer: a}
	n.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		n.mu.Lock()
		n.got = append(n.got, req.(proto.Message))
		a := n.answer
		n.mu.Unlock()
		return a(ctx, req.(proto.Message))
	})
	return n
}

func (n *node) received() []proto.Message {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.got
}

func (n *node) become(a answer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answer = a
}

// connect makes a client of the administrator; change may alter its configuration.
func connect(home *transporttest.Cluster, change func(*client.Config), addresses ...string) *client.Client {
	return home.Client(func(cfg *client.Config) {
		cfg.Addresses = addresses
		if change != nil {
			change(cfg)
		}
	})
}

// says answers every request with the same reply or error.
func says(reply proto.Message, err error) answer {
	return func(context.Context, proto.Message) (proto.Message, error) { return reply, err }
}

// signs answers with a signature by the named node.
func signs(name string) answer { return says(&vaultpb.SignReply{Key: "k", Node: name}, nil) }

// signer asks c for a signature and returns the node that made it.
func signer(t *testing.T, c *client.Client) string {
	t.Helper()
	reply, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
	if err != nil {
		t.Fatalf("Sign: %v", err)
	}
	return reply.GetNode()
}

// listen binds an address, which a server may have left just now.
func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	for deadline := time.Now().Add(5 * time.Second); ; {
		l, err := net.Listen("tcp", address)
		if err == nil {
			return l
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// Nobody listens at these addresses. A port that the kernel chose, and that was closed again, may go to another test.
const closed, closedToo = "127.0.0.1:1", "127.0.0.1:2"
