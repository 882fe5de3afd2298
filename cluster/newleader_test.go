package cluster_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
)

// slowDials delays each new connection, as a question to a silent member does before a peer is admitted.
type slowDials struct {
	cluster.Network
	delay time.Duration
}

func (s slowDials) Dial(ctx context.Context, addr string) (net.Conn, error) {
	select {
	case <-time.After(s.delay):
		return s.Network.Dial(ctx, addr)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// An election leaves the winner with one connection to each voter. Its first entry takes that connection, so its
// first heartbeat needs another.
func TestANewLeaderOutlastsASlowConnection(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		w.kill("n1")
		w.tune = func(cfg *cluster.Config) {
			cfg.Timers, cfg.Network = cluster.LAN(), slowDials{cfg.Network, 400 * time.Millisecond}
		}
		for range 8 { // raft decides at random whether the entry or the heartbeat goes first
			w.kill("n2")
			w.kill("n3")
			n2, n3 := w.start("n2"), w.start("n3")
			w.within(time.Minute, "a leader", func() bool { return n2.IsLeader() || n3.IsLeader() })
			w.never(400*time.Millisecond, "the leader steps down", func() bool { return !n2.IsLeader() && !n3.IsLeader() })
		}
	})
}
