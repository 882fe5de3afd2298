package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// LeaseChange is a leader's request to change the length of serving leases in the replicated state.
type LeaseChange struct {
	To lease.Length // Long, Shortening or Short
	// Shortened is set only if To is Short. It is the log index at which the shortening began, as returned by Config.LeaseLength. The
	// leader has waited for all long leases to expire since that index.
	Shortened uint64
	Reason    string
}

// Length returns the current length of serving leases. It also returns wait, the longest time that a restriction (such as a revocation) may
// have to wait for an unreachable node's lease to expire. Below feature level 3 the state records no length, so leases are short, and the
// wait is inferred from the last lease that this node was granted.
func (l *Leases) Length() (length, wait time.Duration) {
	granted, _ := l.cfg.LeaseLength()
	outstanding := lease.Long
	if granted == lease.Short || granted == lease.Unrecorded && l.holder.ShortTerm() != 0 {
		outstanding = lease.Short
	}
	return l.cfg.Lease.Of(granted), l.cfg.Lease.W(l.cfg.Lease.Of(outstanding))
}

// lengths returns the functions by which a new lease table of this node chooses the length of its grants.
func (l *Leases) lengths() lease.Lengths {
	return lease.Lengths{ShortTerm: l.holder.ShortTerm(), State: func() lease.Length {
		length, _ := l.cfg.LeaseLength()
		return length
	}}
}

// lengthLoop keeps the lease length in the replicated state suited to the round trips between the nodes. It acts only while this node is
// the leader.
func (l *Leases) lengthLoop(ctx context.Context) error {
	for pause(ctx, probePeriod) {
		change, wanted := l.wantedLength()
		if !wanted {
			continue
		}
		within, cancel := context.WithTimeout(ctx, changeTimeout+l.node.CommitTime())
		err := l.cfg.ChangeLease(within, change)
		cancel()
		if err != nil {
			l.log.Debug("the length of serving leases was not changed", "err", err)
		} else if change.To != lease.Short {
			l.log.Info("the length of serving leases has changed", "length", l.cfg.Lease.Of(change.To), "reason", change.Reason)
		}
	}
	return nil
}

// wantedLength returns the change of lease length that the leader should propose now, and false if none is needed. It uses the reports of
// all members, so every leader reaches the same answer. Otherwise, if nodes had different settings, the length would change whenever the
// leader did.
func (l *Leases) wantedLength() (LeaseChange, bool) {
	table := l.table()
	// Read the state before calling table.LongExpired below, so that its answer applies to the shortening that began at this index.
	length, shortened := l.cfg.LeaseLength()
	if table == nil || length == lease.Unrecorded || l.cfg.ChangeLease == nil || len(l.cfg.Members()) == 0 {
		return LeaseChange{}, false
	}
	switch extent, by := l.node.largestDistance(); {
	case length != lease.Long && extent == setFar:
		return LeaseChange{To: lease.Long, Reason: fmt.Sprintf("node %s has the setting network: wan", by)}, true
	case length != lease.Long && extent == far:
		return LeaseChange{To: lease.Long, Reason: fmt.Sprintf("node %s measures round trips over %s", by, Distant)}, true
	case length == lease.Long && extent == near && l.node.links.coversAllMembers(len(l.cfg.Members())):
		return LeaseChange{To: lease.Shortening, Reason: "all nodes measure short round trips, or have the setting network: lan"}, true
	}
	return LeaseChange{To: lease.Short, Shortened: shortened}, length == lease.Shortening && table.LongExpired()
}

// coversAllMembers reports whether there is a link to each other member. A node that has just started has no links yet.
func (l *links) coversAllMembers(members int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.peers) == members-1
}
