package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/vault/control"
)

// consensus gives vault its ports: cluster's node, with this project's names and errors.
type consensus struct {
	node  *cluster.Node
	rival func() error // another epoch of the cluster runs beside this one
	// addressConflict names the member whose address this node has. It explains why no leader reaches the node.
	addressConflict func() string
}

var (
	_ control.Proposer = consensus{}
	_ control.Peers    = consensus{}
)

// translate keeps the cause's text and gives it the meaning that vault knows.
func translate(err error) error {
	var pending *cluster.PendingError
	var silent *cluster.UnreachableError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &pending):
		return &control.PendingError{Index: pending.Index, Pending: nodeIDs(pending.Pending), Within: pending.Within}
	case errors.Is(err, cluster.ErrNotLeader):
		return fmt.Errorf("%w: %w", control.ErrNotLeader, err)
	case errors.Is(err, cluster.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", control.ErrOutcomeUnknown, err)
	case errors.Is(err, cluster.ErrRemoved):
		return fmt.Errorf("%w: %w: %w", control.ErrUnavailable, control.ErrRemoved, err)
	case errors.Is(err, cluster.ErrNotMember):
		return fmt.Errorf("%w: %w: %w", control.ErrUnavailable, control.ErrNotMember, err)
	case errors.As(err, &silent) && !errors.Is(err, cluster.ErrNoLeader):
		return &control.UnreachableError{Node: fsm.NodeID(silent.Node), Err: silent.Err}
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrUnreachable), errors.Is(err, cluster.ErrStopped),
		errors.Is(err, cluster.ErrUnknownNode), errors.Is(err, cluster.ErrBusy):
		return fmt.Errorf("%w: %w", control.ErrUnavailable, err)
	}
	return err
}

func nodeIDs[T ~string](in []T) []fsm.NodeID {
	out := make([]fsm.NodeID, len(in))
	for i, n := range in {
		out[i] = fsm.NodeID(n)
	}
	return out
}

func (c consensus) Propose(ctx context.Context, entry []byte) (any, error) {
	step := traces.Step(ctx, "commit")
	_, response, err := c.node.Propose(ctx, entry)
	step.End(err != nil)
	return response, translate(err)
}

func (c consensus) Throttle(ctx context.Context, size int) (func(), error) {
	return c.node.Throttle(ctx, size)
}

func (c consensus) Forward(ctx context.Context, kind string, payload []byte) ([]byte, error) {
	step := traces.Step(ctx, "call the leader")
	b, err := c.node.CallLeader(ctx, kind, payload)
	step.End(err != nil)
	return b, translate(err)
}

func (c consensus) Barrier(ctx context.Context) error { return translate(c.node.Barrier(ctx)) }

func (c consensus) ReadIndex(ctx context.Context) (uint64, error) {
	step := traces.Step(ctx, "read index")
	i, err := c.node.ReadIndex(ctx)
	step.End(err != nil)
	return i, translate(err)
}

func (c consensus) AwaitRestriction(ctx context.Context, index uint64) ([]fsm.NodeID, error) {
	step := traces.Step(ctx, "await restriction")
	waited, err := c.node.Leases.AwaitRestriction(ctx, index)
	step.End(err != nil)
	return nodeIDs(waited), translate(err)
}

func (c consensus) Latest(id fsm.NodeID, boot string) error {
	err := c.node.Leases.Latest(cluster.NodeID(id), boot)
	if errors.Is(err, lease.ErrOlderTwin) {
		return fmt.Errorf("%w: another process of node %s started later; if both are running on copies of one data directory, stop one; "+
			"if the other has exited, try again in a few seconds", control.ErrCeremony, id)
	}
	return translate(err)
}

func (c consensus) Applied(id fsm.NodeID, boot string) uint64 {
	return c.node.Leases.Applied(cluster.NodeID(id), boot)
}

func (c consensus) Trouble() error {
	err := c.node.Trouble()
	if errors.Is(err, cluster.ErrBehind) && c.addressConflict() != "" {
		return errors.New(c.addressConflict())
	}
	if err != nil {
		return err
	}
	return cmp.Or(c.rival(), c.node.Eraser.Trouble())
}

func (c consensus) IsLeader() bool { return c.node.IsLeader() }
func (c consensus) Term() uint64   { return c.node.Term() }

func (c consensus) Leader() (fsm.NodeID, bool) {
	id, ok := c.node.Leader()
	return fsm.NodeID(id), ok
}

func (c consensus) Voters() []fsm.NodeID { return nodeIDs(c.node.Voters()) }

func (c consensus) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	b, err := c.node.Call(ctx, cluster.NodeID(to), kind, payload)
	return b, translate(err)
}

func (c consensus) Gossip(id fsm.NodeID) string {
	for _, m := range c.node.Gossip.Members() {
		if fsm.NodeID(m.ID) == id {
			return "alive"
		}
	}
	if since, gone := c.node.Gossip.GoneSince(cluster.NodeID(id)); gone {
		return "gone since " + plain.Stamp(since)
	}
	return "unknown"
}
