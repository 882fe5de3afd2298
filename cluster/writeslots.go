package cluster

import (
	"context"
	"time"
)

const (
	// writeSlots limits how many writes a leader processes at once when all nodes are in one site. Go's scheduler has no priorities, so
	// hundreds of runnable writers can delay heartbeats past their timeout, especially during a garbage collection.
	writeSlots = 64
	// slotShares is the number of units of the semaphore Node.writing that make up one write slot. Dividing a slot into units lets a write
	// occupy only part of a slot.
	slotShares = 1024
	// slowCommit is the CommitTime above which a write spends most of its time waiting for disks. The longer commits take beyond that, the
	// smaller the part of a slot that each write occupies. The slots therefore always allow about 500 writes a second.
	slowCommit = 128 * time.Millisecond
)

// takeWriteSlot waits until the leader has capacity for another concurrent write. Writes are served in the order of arrival. After
// maxSmallDelay a write proceeds without a slot, so that stuck writes cannot block other writes. takeWriteSlot fails only if ctx ends.
func (n *Node) takeWriteSlot(ctx context.Context) (release func(), err error) {
	shares := int64(slotShares * slowCommit / max(n.CommitTime(), slowCommit))
	limited, cancel := context.WithTimeout(ctx, maxSmallDelay)
	defer cancel()
	if n.writing.Acquire(limited, shares) != nil {
		return func() {}, ctx.Err()
	}
	return func() { n.writing.Release(shares) }, nil
}
