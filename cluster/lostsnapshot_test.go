package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
)

// spoiledSnapshots cannot open one snapshot, as if its content had been deleted.
type spoiledSnapshots struct {
	raft.SnapshotStore
	spoiled atomic.Pointer[string]
}

func (s *spoiledSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if spoiled := s.spoiled.Load(); spoiled != nil && *spoiled == id {
		return nil, nil, errors.New("no such file")
	}
	return s.SnapshotStore.Open(id)
}

// refusingFSM counts the snapshots that are asked of it, and can refuse them.
type refusingFSM struct {
	raft.FSM
	refuses atomic.Bool
	asked   atomic.Int64
}

func (f *refusingFSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.asked.Add(1); f.refuses.Load() {
		return nil, errors.New("no snapshot now")
	}
	return f.FSM.Snapshot()
}

// unsentSnapshots counts the lines in which raft reports a snapshot that it could not send.
type unsentSnapshots struct{ lines atomic.Int64 }

func (u *unsentSnapshots) Enabled(_ context.Context, l slog.Level) bool { return l > slog.LevelDebug }
func (u *unsentSnapshots) WithAttrs([]slog.Attr) slog.Handler           { return u }
func (u *unsentSnapshots) WithGroup(string) slog.Handler                { return u }

func (u *unsentSnapshots) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "failed to send snapshot to" {
		u.lines.Add(1)
	}
	return nil
}

func TestALeaderReplacesALostSnapshot(t *testing.T) {
	for name, c := range map[string]struct{ unreadable, refusedAtFirst bool }{
		"deleted": {}, "unreadable": {unreadable: true}, "the first attempts fail": {refusedAtFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				snapshots, machine, log := &spoiledSnapshots{}, &refusingFSM{}, &unsentSnapshots{}
				w.tune = func(cfg *cluster.Config) {
					cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 2, time.Second
					if cfg.ID == "n1" {
						storage := *cfg.Storage
						snapshots.SnapshotStore, machine.FSM, storage.Snapshots = storage.Snapshots, cfg.FSM, snapshots
						cfg.Storage, cfg.FSM, cfg.Logger = &storage, machine, slog.New(log)
					}
				}
				leader := w.form(3)
				w.kill("n3")
				var last uint64
				for i := range 25 {
					last = w.propose(leader, fmt.Sprint("set ", i))
				}
				w.within(time.Minute, "a snapshot", func() bool { return machine.asked.Load() > 0 })
				w.never(20*time.Second, "a second snapshot without a reason", func() bool { return machine.asked.Load() > 1 })

				all, err := snapshots.List()
				if err != nil || len(all) != 1 {
					t.Fatalf("the snapshots are %v, %v", all, err)
				}
				machine.refuses.Store(c.refusedAtFirst)
				if c.unreadable {
					snapshots.spoiled.Store(&all[0].ID)
				} else if err := snapshots.SnapshotStore.(interface{ Remove(id string) error }).Remove(all[0].ID); err != nil {
					t.Fatal(err)
				}
				n3 := w.start("n3")
				if c.refusedAtFirst {
					w.never(time.Minute, "attempts or errors without a pause", func() bool { return machine.asked.Load() > 4 || log.lines.Load() > 2 })
					if log.lines.Load() == 0 {
						t.Error("the leader does not say that it cannot send a snapshot")
					}
					machine.refuses.Store(false)
				}
				w.within(time.Minute, "n3 catches up", func() bool { return n3.reg.applied() >= last })
			})
		})
	}
}
