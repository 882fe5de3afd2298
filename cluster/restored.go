package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// restorePoint keeps the log consistent with the last snapshot that the state was restored from. It works around a bug: Raft v1.7.3 keeps
// its log when it installs a snapshot, even if the log conflicts with the snapshot (hashicorp/raft#697). The node would then reject the
// entries that follow the snapshot, and be sent the same snapshot again and again. If it later became leader, it could send its uncommitted
// entries to a follower as if they were committed.
type restorePoint struct {
	disk     *disk
	snapshot atomic.Pointer[raft.SnapshotMeta]
}

// restored is called after a snapshot has been restored. Unless the log agrees with the latest snapshot, it deletes the log entries that
// the snapshot covers. Raft waits for this call. It is also called at every startup, in case a crash interrupted it.
//
// Entries after the snapshot must stay, because raft remembers the last index of its log and would fail to find them. They are replaced
// when the leader sends its next entry.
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

// match lets a follower accept the entries that directly follow the restored snapshot. Raft would look up the request's previous entry in
// the log, which may lack the snapshot's last entry. match therefore clears the previous index and term of such a request, which makes raft
// skip that check.
func (p *restorePoint) match(q *raft.AppendEntriesRequest) {
	if s := p.snapshot.Load(); s != nil && q.PrevLogEntry == s.Index && q.PrevLogTerm == s.Term {
		q.PrevLogEntry, q.PrevLogTerm = 0, 0
	}
}
