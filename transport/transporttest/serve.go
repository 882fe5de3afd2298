// Package transporttest serves the vaults of vaulttest to clients, on loopback and with the real server of package transport: what a test hears is what a
// node says. A test that needs a node to misbehave puts an interceptor in front of it, see Server.Intercept, and changes only that one thing.
package transporttest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// Cluster is a cluster whose nodes serve clients.
type Cluster struct {
	*vaulttest.Cluster
	t       testing.TB
	servers map[fsm.NodeID]*Server
}

// Start is vaulttest.Start, served.
func Start(t testing.TB, names ...fsm.NodeID) *Cluster {
	t.Helper()
	return Serve(t, vaulttest.Start(t, names...))
}

// Serve serves every node of c until the test ends.
func Serve(t testing.TB, c *vaulttest.Cluster) *Cluster {
	t.Helper()
	s := &Cluster{Cluster: c, t: t, servers: map[fsm.NodeID]*Server{}}
	for _, n := range c.Nodes() {
		s.serve(n)
	}
	return s
}

// Join is that of vaulttest, served.
func (c *Cluster) Join(id fsm.NodeID) *vaulttest.Node {
	c.t.Helper()
	return c.serve(c.Cluster.Join(id))
}

func (c *Cluster) serve(n *vaulttest.Node) *vaulttest.Node {
	c.t.Helper()
	c.servers[n.ID] = c.serveBy(n.ID, n.Listener, func() *tls.Certificate { return c.shown(n) })
	return n
}

// shown is what a node shows to clients: by the state, if that has a certificate for it.
func (c *Cluster) shown(n *vaulttest.Node) *tls.Certificate {
	s := n.Replica.State()
	record, _ := s.Node(n.ID)
	if len(record.Certificate) == 0 || s.Cluster().Authority.Key == "" {
		return &n.Certificate
	}
	chain := append(slices.Clone(s.Cluster().Authority.Links), record.Certificate)
	slices.Reverse(chain) // each vouches for the one before it
	return &tls.Certificate{Certificate: chain, PrivateKey: n.Certificate.PrivateKey}
}

// Server is a node's port for clients.
type Server struct {
	Addr      string
	KMIP      string // address
	intercept atomic.Pointer[grpc.UnaryServerInterceptor]
	stream    atomic.Pointer[grpc.StreamServerInterceptor]
	stop      func()
}

// Server returns that of a node.
func (c *Cluster) Server(id fsm.NodeID) *Server { return c.servers[id] }

// ServeAs serves a node at a further address, with any certificate.
func (c *Cluster) ServeAs(id fsm.NodeID, l net.Listener, certificate tls.Certificate) *Server {
	c.t.Helper()
	return c.serveBy(id, l, func() *tls.Certificate { return &certificate })
}

func (c *Cluster) serveBy(id fsm.NodeID, l net.Listener, shown func() *tls.Certificate) *Server {
	c.t.Helper()
	v, s, conns := c.Node(id).Vault, &Server{Addr: l.Addr().String()}, &cutter{Listener: l}
	registry := prometheus.NewRegistry()
	health := &transport.Health{Alive: func(context.Context) error { return nil }, Ready: v.Seal.Ready, Logger: slog.New(slog.DiscardHandler)}
	server := transport.New(pipeline.Config{
		Node: string(id), Vault: v, Listener: conns, Metrics: registry, Logger: slog.New(slog.DiscardHandler),
		Certificate: shown, Unary: []grpc.UnaryServerInterceptor{s.unary}, Stream: []grpc.StreamServerInterceptor{s.streams},
	}, health)
	kmip, err := new(net.ListenConfig).Listen(c.t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	s.KMIP = kmip.Addr().String()
	server.ServeKMIP(kmip)
	ctx, end := context.WithCancel(context.WithoutCancel(c.t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	s.stop = sync.OnceFunc(func() {
		end()
		conns.cut()
		if err := <-ended; err != nil {
			c.t.Errorf("serving: %v", err)
		}
		checkActions(c.t, registry)
	})
	c.t.Cleanup(s.stop)
	return s
}

// Stop ends the server and its connections at once, as the end of a process does.
func (s *Server) Stop() { s.stop() }

// Intercept has f stand before every call from now on; nil: nothing.
func (s *Server) Intercept(f grpc.UnaryServerInterceptor) { s.intercept.Store(&f) }

// InterceptStreams is Intercept for calls that answer with a stream.
func (s *Server) InterceptStreams(f grpc.StreamServerInterceptor) { s.stream.Store(&f) }

func (s *Server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if f := s.intercept.Load(); f != nil && *f != nil {
		return (*f)(ctx, req, info, handle)
	}
	return handle(ctx, req)
}

func (s *Server) streams(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if f := s.stream.Load(); f != nil && *f != nil {
		return (*f)(srv, stream, info, handle)
	}
	return handle(srv, stream)
}

// cutter is a listener that can end its connections.
type cutter struct {
	net.Listener
	mu    sync.Mutex
	conns []net.Conn
}

func (l *cutter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.mu.Lock()
		l.conns = append(l.conns, conn)
		l.mu.Unlock()
	}
	return conn, err
}

func (l *cutter) cut() {
	_ = l.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		_ = conn.Close()
	}
}

// Addresses are those of all nodes, in the order in which they joined.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, n := range c.Nodes() {
		all = append(all, c.servers[n.ID].Addr)
	}
	return all
}

// CA are the certificates of the founder's authority and of the present one, as PEM: by them clients know nodes all the time.
func (c *Cluster) CA() []byte {
	all := certificatePEM(c.NodeCA.Certificate.Raw)
	if a := c.Nodes()[0].Replica.State().Cluster().Authority; a.Key != "" {
		all = append(all, certificatePEM(a.Certificate)...)
	}
	return all
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// Client connects the administrator to all nodes. change may alter the configuration; nil: it stays.
func (c *Cluster) Client(change func(*client.Config)) *client.Client {
	c.t.Helper()
	cfg := client.Config{Addresses: c.Addresses(), CACert: c.CA(), Certificate: c.AdminCertificate, Timeout: 20 * time.Second}
	if change != nil {
		change(&cfg)
	}
	made, err := client.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = made.Close() })
	return made
}

// Files writes a certificate and its key where a client's program looks for them.
func Files(t testing.TB, who tls.Certificate, cert, key string) {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(who.PrivateKey)
	err = errors.Join(err, os.MkdirAll(filepath.Dir(cert), 0o700), os.WriteFile(cert, certificatePEM(who.Certificate[0]), 0o600),
		os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}
