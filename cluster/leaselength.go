package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// LeaseChange is what a leader wants the state to record about the length of serving leases.
type LeaseChange struct {
	To lease.Length // Long, Shortening or Short
	// Shortened is set if To is Short. It is the index, from Config.LeaseLength, after which the leader waited out the long leases.
	Shortened uint64
	Reason    string
}

// Length returns the length of serving leases, and the longest time that a restriction waits for a lost node that holds a lease. Below
// feature level 3, both values follow from this node's last grant.
func (l *Leases) Length() (length, wait time.Duration) {
	granted, _ := l.cfg.LeaseLength()
	outstanding := lease.Long
	if granted == lease.Short || granted == lease.Unrecorded && l.holder.ShortTerm() != 0 {
		outstanding = lease.Short
	}
	if granted == lease.Unrecorded && l.Current().Remaining() > l.cfg.Lease.D {
		granted = lease.Long
	}
	return l.cfg.Lease.Of(granted), l.cfg.Lease.W(l.cfg.Lease.Of(outstanding))
}

// lengths returns the functions by which a new lease table of this node chooses the length of its grants.
func (l *Leases) lengths() lease.Lengths {
	all := lease.Lengths{ShortTerm: l.holder.ShortTerm(), State: func() lease.Length {
		length, _ := l.cfg.LeaseLength()
		return length
	}}
	if l.node.distance() == setFar {
		all.Agreed = l.allSetFar
	}
	return all
}

// allSetFar reports whether every other member is set to WAN(). Any member may run release 0.3 when it leads next, and would then wait only
// for the lease length of its own setting.
func (l *Leases) allSetFar() bool {
	members := l.cfg.Members()
	l.node.links.mu.Lock()
	defer l.node.links.mu.Unlock()
	for _, m := range members {
		if m.ID == l.cfg.ID {
			continue
		}
		p := l.node.links.peers[m.ID]
		if p == nil || p.report.Distance != setFar && (p.report.Distance != unreported || !p.hasLongDeadline) {
			return false
		}
	}
	return true
}

// noteRenewalDeadline infers the setting of a node of release 0.3, which does not report it, from the deadline of the node's renewal. The
// deadline is 0.56 s with the short lease and 1.9 s with the long lease, and delays can only shorten it.
func (l *Leases) noteRenewalDeadline(ctx context.Context, from NodeID) {
	deadline, limited := ctx.Deadline()
	l.node.links.mu.Lock()
	defer l.node.links.mu.Unlock()
	if p := l.node.links.peers[from]; p != nil {
		p.hasLongDeadline = limited && time.Until(deadline) > 2*l.cfg.Lease.Period()
	}
}

// lengthLoop adjusts the lease length in the replicated state to the round trips, while this node leads.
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

// wantedLength returns the change of lease length that is due, if any. It gives the same answer on every leader, so that unequal settings
// do not make the length change with the leader.
func (l *Leases) wantedLength() (LeaseChange, bool) {
	table := l.table()
	length, shortened := l.cfg.LeaseLength() // read before the table is asked, whose answer must be about this index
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
