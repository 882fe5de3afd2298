package control

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/replica"
)

// restarted is a leader that has applied nothing yet: it knows who votes.
type restarted struct{ Proposer }

func (restarted) IsLeader() bool       { return true }
func (restarted) Voters() []fsm.NodeID { return []fsm.NodeID{"n1", "n2"} }

// absent are peers that do not answer.
type absent struct{ Peers }

func (absent) Call(context.Context, fsm.NodeID, string, []byte) ([]byte, error) {
	return nil, ErrUnavailable
}

// TestAFullDiskAtARestart: the leader names a full disk before its state knows the nodes.
func TestAFullDiskAtARestart(t *testing.T) {
	dir := t.TempDir()
	disk, err := space.Open(space.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler), Measure: func(string) (uint64, uint64, error) { return 0, 1 << 30, nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	j, err := journal.Open(t.TempDir(), datakey.New([datakey.Size]byte{}))
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Node: "n1", Replica: replica.New(replica.Config{Journal: j}), Proposer: restarted{}, Peers: absent{}, Disk: disk})
		ctx, end := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- p.Room.watch(ctx) }()
		synctest.Wait()
		if full := *p.Room.full.Load(); len(full) != 1 || !strings.Contains(full["n1"], "nearly full") {
			t.Errorf("the leader heard %v", full)
		}
		end()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}
