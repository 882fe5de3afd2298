package cluster

import (
	"context"
	"time"
)

const (
	// writeSlots bounds the writes that a leader works on at once within a site. Go's scheduler has no priorities, so
	// hundreds of runnable writers can delay heartbeats past their timeout, above all during a garbage collection.
	writeSlots = 64
	// slotShares is the weight of a whole slot in Node.writing.
	slotShares = 1024
	// With a CommitTime above slowCommit, a write mostly waits for disks, and takes proportionally less of a slot.
	// The slots therefore always allow about 500 writes a second.
	slowCommit = 128 * time.Millisecond
)

// takeWriteSlot waits for a slot, in the order of arrival. After maxSmallDelay the write proceeds without a slot, so that stuck writes
// cannot stop other writes. It fails only if ctx ends.
func (n *Node) takeWriteSlot(ctx context.Context) (release func(), err error) {
	shares := int64(slotShares * slowCommit / max(n.CommitTime(), slowCommit))
	limited, cancel := context.WithTimeout(ctx, maxSmallDelay)
	defer cancel()
	if n.writing.Acquire(limited, shares) != nil {
		return func() {}, ctx.Err()
	}
	return func() { n.writing.Release(shares) }, nil
}
