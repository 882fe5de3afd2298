package cluster_test

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/cluster"
)

var classicalGroups = []tls.CurveID{tls.X25519, tls.CurveP256}

func TestThePortRequiresAHybridKeyExchange(t *testing.T) {
	noLeak(t)
	var required atomic.Bool
	refusals := make(chan error, 16)
	s := openSite(t, func(c *cluster.Config) {
		c.HybridOnly, c.Refused = required.Load, func(_ net.Addr, _ string, err error) { refusals <- err }
	})
	agreed := func(proto string, groups ...tls.CurveID) (tls.CurveID, error) {
		config := s.clientTLS(proto, s.machines.Node(t, "n2"))
		config.CurvePreferences = groups
		conn, err := tls.Dial("tcp", s.addr, config)
		if err != nil {
			return 0, err
		}
		defer func() { _ = conn.Close() }()
		return conn.ConnectionState().CurveID, nil
	}
	protos := []string{"conclave-raft/1", "conclave-node/1", "conclave-relay/1", "conclave-join/1"}
	for _, proto := range protos {
		if group, err := agreed(proto, classicalGroups...); group != tls.X25519 {
			t.Errorf("%s, a classical client, not required: %v, %v", proto, group, err)
		}
		if group, err := agreed(proto); group != tls.X25519MLKEM768 {
			t.Errorf("%s, a client with all groups, not required: %v, %v", proto, group, err)
		}
	}
	required.Store(true)
	for _, proto := range protos {
		for _, hybrid := range []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024} {
			if group, err := agreed(proto, tls.X25519, hybrid); group != hybrid {
				t.Errorf("%s, a client with %v: %v, %v", proto, hybrid, group, err)
			}
		}
		if group, err := agreed(proto, classicalGroups...); err == nil || !strings.Contains(err.Error(), "handshake failure") {
			t.Fatalf("%s, a classical client: %v, %v", proto, group, err)
		}
		if err := <-refusals; !errors.Is(err, cluster.ErrClassical) || !strings.Contains(err.Error(), "offers only [X25519 CurveP256]") {
			t.Errorf("%s: the node logs %v", proto, err)
		}
	}
}

func TestANodeDialsOnlyWithAHybridKeyExchange(t *testing.T) {
	noLeak(t)
	var required atomic.Bool
	s := openSite(t, func(c *cluster.Config) { c.HybridOnly = required.Load })
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{*s.machines.Node(t, "n2")}, NextProtos: []string{"conclave-node/1"},
		CurvePreferences: classicalGroups, ClientAuth: tls.RequireAnyClientCert,
	})
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	defer server.Wait()
	defer func() { _ = listener.Close() }()
	for _, must := range []bool{false, true} {
		required.Store(must)
		handshake := make(chan error, 1)
		server.Go(func() {
			conn, err := listener.Accept()
			if err == nil {
				err = errors.Join(conn.(*tls.Conn).Handshake(), conn.(*tls.Conn).NetConn().Close())
			}
			handshake <- err
		})
		_, err := s.Meet(t.Context(), cluster.Member{ID: "n2", Addr: listener.Addr().String(), Key: s.machines.Public(t, "n2")})
		if failed := <-handshake; (failed != nil) != must || errors.Is(err, cluster.ErrClassical) != must {
			t.Errorf("required %t: the server got %v, and the node %v", must, failed, err)
		}
		if must && !strings.Contains(err.Error(), "the peer chose [X25519]") {
			t.Error(err)
		}
	}
}
