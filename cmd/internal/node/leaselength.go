package node

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// leaseLength is cluster.Config.LeaseLength.
func (n *node) leaseLength() (lease.Length, uint64) {
	switch length, recorded := n.replica.State().LeaseLength(); {
	case !recorded:
		return lease.Unrecorded, 0
	case length.Long:
		return lease.Long, 0
	case length.Shortened != 0:
		return lease.Shortening, length.Shortened
	}
	return lease.Short, 0
}

// changeLease is cluster.Config.ChangeLease.
func (n *node) changeLease(ctx context.Context, c cluster.LeaseChange) error {
	plane := n.vault.Control
	if err := plane.ReadyToLead(ctx); err != nil {
		return fmt.Errorf("preparing to lead: %w", err)
	}
	result, err := plane.Propose(ctx, fsm.SetLeaseLength{Long: c.To == lease.Long, Expired: c.Shortened, Reason: c.Reason})
	if err == nil {
		err = control.Refusal(result)
	}
	if err != nil {
		return fmt.Errorf("recording the lease length: %w", err)
	}
	return nil
}
