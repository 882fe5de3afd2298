package seal

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// standIn is the answer of a node whose device works and that takes full part in the consensus. Any other node returns an error.
type standIn struct {
	Node     fsm.NodeID `cbor:"node"`
	Unsealed bool       `cbor:"unsealed,omitempty"`
	KeepsKey bool       `cbor:"keeps_key,omitempty"` // the caller's restart key
}

// standIn answers a peer that wants to exit. It tests the device by signing with the identity key, as every new connection
// does, because a device that is shared with the caller may have hung too recently for this node to have noticed.
func (k *Keeper) standIn(_ context.Context, from fsm.NodeID, _ struct{}) (standIn, error) {
	digest := sha256.Sum256([]byte("conclave/v1/stand-in"))
	if _, err := k.cfg.Token.Identity().Sign(rand.Reader, digest[:], crypto.SHA256); err != nil {
		return standIn{}, err
	}
	if err := k.plane.Proposer.Trouble(); err != nil {
		return standIn{}, err
	}
	return standIn{Node: k.plane.Node, Unsealed: k.Unsealed(k.plane.State()) == nil, KeepsKey: slices.Contains(k.Keeps(), from)}, nil
}

// CheckMayExit returns nil if this node, whose device does not work, may end its process, and otherwise an error that
// says why not. It does not use this node's device.
//
// The node may never return, so the nodes whose devices work must be enough by themselves. Nodes that decide at
// the same time therefore need no coordination: none of them counts on another.
func (k *Keeper) CheckMayExit(ctx context.Context) error {
	s, self := k.plane.State(), k.plane.Node
	if len(s.Nodes()) == 1 && k.cfg.Mode == Persistent {
		return nil // no other node needs its vote, and its token unseals it
	}
	if len(s.Nodes()) == 1 {
		return errors.New("it is the only node, so no other could unseal it")
	}
	others := control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) (answer standIn) {
		if n.ID != self && n.RemovedAt == 0 {
			answer, _ = control.Ask[standIn](ctx, k.plane, n.ID, kindStandIn, struct{}{}) // a node that fails is not counted
		}
		return answer
	})
	voters := k.plane.Proposer.Voters()
	var missing []string
	for _, id := range voters {
		if !slices.ContainsFunc(others, func(o standIn) bool { return o.Node == id }) {
			missing = append(missing, string(id))
		}
	}
	if left := len(voters) - len(missing); left <= len(voters)/2 {
		slices.Sort(missing)
		return fmt.Errorf("that could cost the quorum: %d of %d voters answer with a working HSM (not %s)",
			left, len(voters), strings.Join(missing, ", "))
	}
	// Restart keys are only in memory. While this process runs, they unseal their nodes when the devices return.
	_, own := k.restarts.own()
	if (own != nil || len(k.Keeps()) > 0) && !slices.ContainsFunc(others, func(o standIn) bool { return o.Unsealed }) {
		return errors.New("that would seal the cluster: no other node is unsealed")
	}
	if own != nil && !slices.ContainsFunc(others, func(o standIn) bool { return o.KeepsKey }) {
		return errors.New("it would stay sealed: no node with a working HSM has its restart key")
	}
	return nil
}
