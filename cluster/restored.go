package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// restorePoint joins the log to the last snapshot that the state was restored from. Raft v1.7.3 keeps its log when it installs a snapshot,
// even if the two conflict (hashicorp/raft#697). It would reject the entries that follow the snapshot, and be sent that snapshot without
// end. As a leader it could later send its uncommitted entries to a follower, as if they were committed.
type restorePoint struct {
	disk     *disk
	snapshot atomic.Pointer[raft.SnapshotMeta]
}

// restored deletes the entries that the latest snapshot covers, unless the log agrees with it. Raft waits for this call. The call is
// repeated at each start, which completes it after a crash.
//
// Later entries must stay, because raft remembers its last index and would not find them. The leader's next entry replaces them.
func (p *restorePoint) restored() error {
	snapshot, err := latest(p.disk.snapshots)
	if err != nil {
		return err
	}
	first, err := p.disk.logs.FirstIndex()
	if err != nil {
		return err
	}
	var end raft.Log
	if err := p.disk.logs.GetLog(snapshot.Index, &end); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if first != 0 && first <= snapshot.Index && end.Term != snapshot.Term {
		if err := p.disk.logs.DeleteRange(first, snapshot.Index); err != nil {
			return fmt.Errorf("deleting the entries that snapshot %s replaces: %w", snapshot.ID, err)
		}
	}
	p.snapshot.Store(snapshot)
	return nil
}

// match makes raft skip the log comparison for a request that continues the snapshot, because the log may lack the snapshot's last entry.
func (p *restorePoint) match(q *raft.AppendEntriesRequest) {
	if s := p.snapshot.Load(); s != nil && q.PrevLogEntry == s.Index && q.PrevLogTerm == s.Term {
		q.PrevLogEntry, q.PrevLogTerm = 0, 0
	}
}
