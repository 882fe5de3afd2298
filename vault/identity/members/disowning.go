package members

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// disowning collects the answers of peers that do not count this node as a member.
type disowning struct {
	peers    []string
	recorded bool // one of them has recorded the removal of this node's key
}

// note takes the error with which a peer answered.
func (d *disowning) note(peer fsm.NodeID, err error) {
	recorded := errors.Is(err, control.ErrRemoved)
	if recorded || errors.Is(err, control.ErrNotMember) {
		d.peers = append(d.peers, string(peer))
		d.recorded = d.recorded || recorded
	}
}

// Rejoined reports whether a member was removed earlier, and joined again with the same key. A peer that has recorded that key's removal
// may then only have missed the second admission.
func Rejoined(s *fsm.State, id fsm.NodeID) bool {
	n, member := s.Node(id)
	return member && slices.ContainsFunc(s.Cluster().Former, func(f fsm.FormerNode) bool { return bytes.Equal(f.Key, n.IdentityKey) })
}

// outside returns an error if this node was removed, or if no peer knows it. It then hears nothing of the cluster, which may be healthy, so
// the error sends clients to another node. Only a recorded removal is called one: the node that a stale peer does not know may have the
// only copy of the latest keys.
func (k *Keeper) outside(s *fsm.State, d disowning) error {
	self := k.plane.Node
	own, _ := s.Node(self)
	switch {
	case own.RemovedAt != 0, d.recorded && !Rejoined(s, self):
		return fmt.Errorf("%w: node %s was removed from the cluster; call another node", control.ErrNotEnrolled, self)
	case len(d.peers) > 0:
		return fmt.Errorf("%w: node %s is unknown to %s, which may be behind, or may have seen it leave; call another node. "+
			"If no node has a leader, keep this node's data, and compare the survivors' logs: conclave help quorum-lost",
			control.ErrNotEnrolled, self, strings.Join(slices.Sorted(slices.Values(d.peers)), ", "))
	}
	return nil
}
