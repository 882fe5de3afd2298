package cluster

import (
	"context"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// snapshotCheckEvery is how often a node checks that it still has its latest snapshot.
	snapshotCheckEvery = 5 * time.Second
	// longestSnapshotPause limits the pause between attempts to replace it. The pause doubles, because each attempt may write the whole state.
	longestSnapshotPause = 80 * time.Second
)

// replaceLostSnapshots takes a new snapshot when the latest one has been deleted or cannot be opened. Raft has dropped the entries that it
// covered, and takes no other until SnapshotThreshold more have arrived. Until then this node could neither bring a follower up to date
// as the leader, nor restart from its own disk.
func (n *Node) replaceLostSnapshots(ctx context.Context) error {
	r, err := n.running()
	if err != nil {
		return err
	}
	for wait := snapshotCheckEvery; pause(ctx, wait); {
		index, err := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
		// If the whole data directory is gone, a failed write would stop a node whose memory may be the last copy of the state.
		if err != nil || !n.disk.snapshots.Lost(index) || n.disk.gone() != nil {
			wait = snapshotCheckEvery
			continue
		}
		wait = min(2*wait, longestSnapshotPause)
		n.log.Warn("the latest snapshot is missing or unreadable, so this node takes a new one", "index", index)
		if _, err := n.futures.await(ctx, func() raft.Future { return r.Snapshot() }); err != nil && ctx.Err() == nil {
			n.log.Error("the lost snapshot could not be replaced", "err", err, "retry_in", wait)
		}
	}
	return nil
}
