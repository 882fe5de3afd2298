package cluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/lease"
)

// TestImpostor puts somebody else at the address of n2; nobody tells it anything.
func TestImpostor(t *testing.T) {
	for name, issue := range map[string]func(t *testing.T, machines *clustertest.Machines) *tls.Certificate{
		"the same name": func(t *testing.T, m *clustertest.Machines) *tls.Certificate { return m.NodeAs(t, "mallory", "n2") },
		"another node":  func(t *testing.T, m *clustertest.Machines) *tls.Certificate { return m.Node(t, "n3") },
		"a client": func(t *testing.T, m *clustertest.Machines) *tls.Certificate {
			return m.Named(t, "mallory", "spiffe://test/user/n2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				first := w.form(1)
				cert := issue(t, w.machines)
				l, err := w.net.Host("n2").Listen("n2:1")
				if err != nil {
					t.Fatal(err)
				}
				heard := make(chan int, 100)
				go serveImpostor(tls.NewListener(l, &tls.Config{
					Certificates: []tls.Certificate{*cert}, ClientAuth: tls.RequireAnyClientCert,
					NextProtos: []string{"conclave-node/1", "conclave-raft/1"},
				}), heard)
				w.propose(first, "add n2 n2:1")
				if _, err := first.Call(t.Context(), "n2", "echo", []byte("secret")); !errors.Is(err, cluster.ErrUnreachable) {
					t.Errorf("call: %v", err)
				}
				w.within(10*time.Second, "raft to have tried, too", func() bool { return len(heard) > 3 })
				l.Close()
				for n := range heard {
					if n != 0 {
						t.Errorf("the impostor heard %d bytes", n)
					}
				}
			})
		})
	}
}

// serveImpostor tells how much each connection says.
func serveImpostor(l net.Listener, heard chan<- int) {
	defer close(heard)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		n, _ := conn.Read(make([]byte, 1024))
		conn.Close()
		select {
		case heard <- n:
		default:
		}
	}
}

// rawPeer speaks to a node as the holder of a certificate, without this package's own client.
func rawPeer(t *testing.T, w *world, as, to cluster.NodeID) *grpc.ClientConn {
	t.Helper()
	return rawPeerWith(t, w, w.machines.Node(t, as), as, to)
}

func rawPeerWith(t *testing.T, w *world, cert *tls.Certificate, from, to cluster.NodeID) *grpc.ClientConn {
	t.Helper()
	creds := credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{"conclave-node/1"},
		Certificates: []tls.Certificate{*cert},
	})
	conn, err := grpc.NewClient("passthrough:///"+string(to)+":1", grpc.WithTransportCredentials(creds), grpc.WithDefaultCallOptions(grpc.ForceCodec(cluster.Messages)),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return w.net.Host(string(from)).Dial(ctx, addr)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestNobodyRenewsForAnother(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		_, err := cluster.Invoke[cluster.RenewReply](t.Context(), rawPeer(t, w, "n2", "n1"), cluster.MethodRenew, lease.Renew{Node: "n3", Boot: "x", Seq: 1, Term: 2, Applied: 1 << 40})
		if !errors.Is(err, cluster.ErrNotMember) {
			t.Errorf("n2 renewed as n3: %v", err)
		}
		if _, err := cluster.Invoke[uint64](t.Context(), rawPeer(t, w, "n9", "n1"), cluster.MethodEcho, struct{}{}); !errors.Is(err, cluster.ErrNotMember) {
			t.Errorf("a stranger: %v", err)
		}
	})
}

// TestFollowerDoesNotHandleTheLeadersCalls, whatever the caller believes.
func TestFollowerDoesNotHandleTheLeadersCalls(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		reply, err := cluster.Invoke[[]byte](t.Context(), rawPeer(t, w, "n3", "n2"), cluster.MethodCall, cluster.CallRequest{Kind: "echo", LeaderOnly: true})
		if !errors.Is(err, cluster.ErrNotLeader) || w.nodes["n2"].calls.count() != 0 {
			t.Errorf("%v, %v, handled %d", reply, err, w.nodes["n2"].calls.count())
		}
		renewed, err := cluster.Invoke[cluster.RenewReply](t.Context(), rawPeer(t, w, "n3", "n2"), cluster.MethodRenew, lease.Renew{Node: "n3", Boot: "x", Seq: 1, Term: 2})
		if !errors.Is(err, cluster.ErrNotLeader) {
			t.Errorf("renewal at a follower: %v, %v", renewed, err)
		}
	})
}

// raftConn connects to a node's raft as another.
func raftConn(t *testing.T, w *world, as, to cluster.NodeID) net.Conn {
	t.Helper()
	return raftConnWith(t, w, w.machines.Node(t, as), as, to)
}

func raftConnWith(t *testing.T, w *world, cert *tls.Certificate, from, to cluster.NodeID) net.Conn {
	t.Helper()
	raw, err := w.net.Host(string(from)).Dial(t.Context(), string(to)+":1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	return tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{"conclave-raft/1"},
		Certificates: []tls.Certificate{*cert},
	})
}

// lives reports whether the other end keeps a connection open for a second.
func lives(t *testing.T, conn net.Conn) bool {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
		t.Fatal(err)
	}
	_, err := conn.Read(make([]byte, 1))
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

// TestRemovedNodeIsCutFromRaft, from a follower too, and also where it was connected before.
func TestRemovedNodeIsCutFromRaft(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(4)
		before, member := raftConn(t, w, "n4", "n2"), raftConn(t, w, "n3", "n2")
		if !lives(t, before) || !lives(t, member) {
			t.Fatal("a member's connection was closed")
		}
		w.propose(first, "remove n4")
		time.Sleep(time.Second) // of the bubble's clock: n2 has noticed
		if again := raftConn(t, w, "n4", "n2"); lives(t, again) {
			t.Error("a removed node may connect")
		}
		if again := raftConn(t, w, "n3", "n2"); !lives(t, again) {
			t.Error("a member may not connect")
		}
		if raw, ok := before.(*tls.Conn); ok && lives(t, raw.NetConn()) {
			t.Error("a removed node's connection goes on")
		}
	})
}

// misdirecting is the network of a relay that answers in n3's place, once it is turned on.
type misdirecting struct {
	cluster.Network
	on, used atomic.Bool
}

func (m *misdirecting) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if m.on.Load() && addr == "n3:1" {
		m.used.Store(true)
		addr = "n2:1"
	}
	return m.Network.Dial(ctx, addr)
}

func TestARelayCannotAnswerForAnotherMember(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		relay := &misdirecting{}
		w.tune = func(cfg *cluster.Config) {
			if cfg.ID == "n2" {
				relay.Network, cfg.Network = cfg.Network, relay
			}
		}
		first := w.form(3)
		time.Sleep(5 * time.Second) // of the bubble's clock: every link has been probed
		relay.on.Store(true)
		w.net.Isolate("n3", "n1")
		w.within(time.Minute, "n2 to relay", func() bool { return w.via("n1", "n3") == "n2" && relay.used.Load() })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if reply, err := first.Call(ctx, "n3", "echo", nil); err == nil || w.nodes["n2"].calls.count() > 0 {
			t.Errorf("a call to n3 returned %q, %v", reply, err)
		}
	})
}
