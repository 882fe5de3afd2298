package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/conclave-vault/conclave/cluster"
)

// freePort finds a port that is free for UDP and TCP, also while a node restarts: it is below those that the kernel gives (by default), and a
// listener of the same number on another loopback address, as cmd/internal/ports has them, keeps it for this test.
func freePort(t *testing.T) string {
	t.Helper()
	for range 100 {
		port := 10000 + rand.IntN(22000)
		guard, err := net.Listen("tcp", fmt.Sprintf("127.255.255.254:%d", port))
		if err != nil {
			continue
		}
		t.Cleanup(func() { guard.Close() })
		addr := fmt.Sprintf("127.0.0.1:%d", port)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			continue
		}
		l.Close()
		if u, err := net.ListenPacket("udp", addr); err == nil {
			u.Close()
			return addr
		}
	}
	t.Fatal("no port is free")
	return ""
}

func gossiping(t *testing.T, id cluster.NodeID, key byte, bind string, peers ...string) *site {
	t.Helper()
	secret := make([]byte, 32)
	secret[0] = key
	return openSite(t, func(c *cluster.Config) {
		c.Gossip = &cluster.GossipConfig{Bind: bind, Key: secret, Datacenter: "dc-" + string(id), APIAddr: "api-" + string(id), Peers: func(context.Context) []string { return peers }}
		// Each is a cluster of its own to raft: gossip finds what it finds and decides nothing.
		c.ID = id
		c.ClusterID = "test"
	})
}

func TestGossipFindsNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	noLeak(t)
	a, b, stranger := freePort(t), freePort(t), freePort(t)
	one := gossiping(t, "n1", 1, a)
	two := gossiping(t, "n1b", 1, b, a)
	other := gossiping(t, "n1c", 2, stranger, a)
	two.until("each other", func() bool { return len(one.Gossip.Members()) == 2 && len(two.Gossip.Members()) == 2 })
	for _, m := range one.Gossip.Members() {
		site := map[cluster.NodeID]*site{"n1": one, "n1b": two}[m.ID]
		want := cluster.GossipMember{ID: m.ID, Addr: site.Addr(), Datacenter: "dc-" + string(m.ID), APIAddr: "api-" + string(m.ID)}
		if m != want {
			t.Errorf("%+v, want %+v", m, want)
		}
	}
	if got := other.Gossip.Members(); len(got) != 1 {
		t.Errorf("with another key it found %+v", got)
	}
	if fmt.Sprint(one.Voters()) != "[n1]" {
		t.Errorf("gossip changed raft's configuration: %v", one.Voters())
	}
}

// TestGossipGoesOverToAnotherKey: who stays finds the others again, and who left finds nobody.
func TestGossipGoesOverToAnotherKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	noLeak(t)
	a, b, c := freePort(t), freePort(t), freePort(t)
	one, two, left := gossiping(t, "n1", 1, a, b), gossiping(t, "n1b", 1, b, a), gossiping(t, "n1c", 1, c, a, b)
	alive := func(s *site) int { return len(s.Gossip.Members()) }
	one.until("all three", func() bool { return alive(one) == 3 && alive(two) == 3 && alive(left) == 3 })
	next := make([]byte, 32)
	next[0] = 2
	one.Gossip.Rekey(next)
	two.Gossip.Rekey(next)
	one.until("the two that stay", func() bool { return alive(one) == 2 && alive(two) == 2 && alive(left) == 1 })
}

// TestGossipListensWhereANameLeads: as the other ports do, and on no other address.
func TestGossipListensWhereANameLeads(t *testing.T) {
	noLeak(t)
	_, port, err := net.SplitHostPort(freePort(t))
	if err != nil {
		t.Fatal(err)
	}
	s := gossiping(t, "n1", 1, "localhost:"+port)
	s.until("gossip", func() bool { return len(s.Gossip.Members()) == 1 })
	if l, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
		l.Close()
		t.Error("it does not listen on 127.0.0.1")
	}
	other := "127.0.0.2:" + port // only who listens on all addresses has it
	l, err := net.Listen("tcp", other)
	if err != nil {
		t.Fatalf("TCP: %v", err)
	}
	l.Close()
	u, err := net.ListenPacket("udp", other)
	if err != nil {
		t.Fatalf("UDP: %v", err)
	}
	u.Close()
}

// TestGossipOfANameWithoutAddress: it listens nowhere, and the log says why.
func TestGossipOfANameWithoutAddress(t *testing.T) {
	noLeak(t)
	s, log := logged(t, func(c *cluster.Config) {
		c.Gossip = &cluster.GossipConfig{Bind: "nowhere.invalid:7445", Key: make([]byte, 32)}
	})
	s.until("a line", func() bool { return log.count("gossip is not configured well", "nowhere.invalid") > 0 })
	if got := s.Gossip.Members(); len(got) != 0 {
		t.Errorf("it gossips: %+v", got)
	}
}

func TestNodeWorksWithoutGossip(t *testing.T) {
	noLeak(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	s := gossiping(t, "n1", 1, taken.Addr().String())
	s.set("x")
	if got := s.Gossip.Members(); len(got) != 0 {
		t.Errorf("%+v", got)
	}
}
