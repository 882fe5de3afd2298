package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// never is a time-out that does not come: raft adds up to as much again, which must fit too.
	never = 100 * 365 * 24 * time.Hour
	// catchUpPeriod is how often a node that is behind looks whether it still is.
	catchUpPeriod = 100 * time.Millisecond
	// longBehind is when it says so again, with what helps: a leader gives back what there is within seconds.
	longBehind = time.Minute
)

// tip is the last entry of a leader's log, and the leader's term.
type tip struct{ Term, Index uint64 }

// tip of this node's log, while it leads and has applied what earlier leaders committed.
func (n *Node) tip() (tip, error) {
	table := n.tenure.Load()
	r, err := n.running()
	if err != nil {
		return tip{}, err
	}
	if table == nil {
		return tip{}, ErrNotLeader
	}
	return tip{table.Term(), r.LastIndex()}, nil
}

func (n *Node) tipOf(ctx context.Context, leader NodeID) (tip, error) {
	ctx, cancel := context.WithTimeout(ctx, n.confirmTime())
	defer cancel()
	return ask[tip](ctx, n, n.control, leader, methodTip, nothing{})
}

// Behind returns ErrBehind while this node neither votes nor leads because its storage lacks what raft had acknowledged. Where no leader can
// give it back it says what helps.
func (n *Node) Behind() error {
	if !n.behind.Load() {
		return nil
	}
	if _, known := n.Leader(); known {
		return fmt.Errorf("%w: it does not vote until a leader has sent it what is missing", ErrBehind)
	}
	return fmt.Errorf("%w: it does not vote until a leader has sent it what is missing, and there is no leader: start more members, "+
		"or restore the latest raft.db and snapshots of this node", ErrBehind)
}

// catchUp lets a node whose storage is behind vote again when it has back what it may have acknowledged: all that was in the log of a leader, of its
// last term or a later one, that was asked after this process began. DESIGN.md says why that is enough.
func (n *Node) catchUp(ctx context.Context) error {
	if !n.behind.Load() {
		return nil
	}
	said := n.disk.sealed.Said()
	if fresh := said.Entry == 0 && n.cfg.Recorded == 0; !fresh {
		n.log.Error("raft's storage on this node is older than it was", "err", n.Behind(), "term", said.Term, "index", max(said.Entry, n.cfg.Recorded))
	}
	r, err := n.running()
	if err != nil {
		return err
	}
	var want tip
	for warned := time.Now(); pause(ctx, catchUpPeriod); {
		if time.Since(warned) > longBehind {
			warned = time.Now()
			n.log.Error("no leader has sent this node its missing entries yet", "err", n.Behind())
		}
		leader, known := n.Leader()
		if term := r.CurrentTerm(); known && want.Term != term {
			if want, err = n.tipOf(ctx, leader); err != nil || want.Term != term {
				want = tip{}
			}
		}
		if want.Term != 0 && r.AppliedIndex() >= max(want.Index, n.cfg.Recorded) {
			return n.caughtUp()
		}
	}
	return nil
}

func (n *Node) caughtUp() error {
	if err := n.disk.caughtUp(); err != nil {
		return err
	}
	n.behind.Store(false)
	if err := n.adjustTimers(); err != nil {
		return err
	}
	poke(n.Leases.renewNow) // a leader gives its vote to who says so
	n.log.Info("this node has caught up and votes again", "applied", n.cfg.Applied())
	return nil
}

// compact takes a snapshot once this process has applied what it found, if that was enough for one. Raft looks for it only when an interval has passed since the start: a
// node that restarts more often would never take any, and apply more at each start.
func (n *Node) compact(ctx context.Context) error {
	r, err := n.running()
	if err != nil {
		return err
	}
	for last := r.LastIndex(); ; {
		snapshot, err := latest(n.disk.snapshots)
		if err != nil || last < snapshot.Index+n.cfg.SnapshotThreshold || !pause(ctx, catchUpPeriod) {
			return err
		}
		if r.AppliedIndex() < last {
			continue
		}
		// What raft has handed to the state machine may not be applied yet, and it takes no snapshot while a change of its configuration is not: then once more.
		if _, err := n.futures.await(ctx, func() raft.Future { return r.Snapshot() }); err != nil {
			n.log.Debug("no snapshot yet", "err", err)
		}
	}
}
