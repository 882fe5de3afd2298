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

// standIn is a node's reply to a peer that wants to exit because the peer's HSM has failed. A node sends this reply only if its own HSM
// works and it takes full part in the consensus. Otherwise it returns an error.
type standIn struct {
	Node     fsm.NodeID `cbor:"node"`
	Unsealed bool       `cbor:"unsealed,omitempty"`
	// KeepsKey reports that this node holds the restart key of the peer that asked.
	KeepsKey bool `cbor:"keeps_key,omitempty"`
}

// standIn tells a peer that wants to exit whether this node can carry on without it. It first tests this node's HSM by signing
// with the identity key, as every new connection does. The two nodes may share an HSM, which may have hung too recently for
// this node to have noticed.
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

// CheckMayExit decides whether this node may end its process after its HSM has failed. It returns nil if so, and otherwise an error that
// says why not. It does not use this node's HSM.
//
// The node may never come back, so the nodes with a working HSM must be able to run the cluster by themselves. Several failing nodes can
// therefore decide at the same time without coordination, because no failing node counts on another.
func (k *Keeper) CheckMayExit(ctx context.Context) error {
	s, self := k.plane.State(), k.plane.Node
	if len(s.Nodes()) == 1 && k.cfg.Mode == Persistent {
		return nil // no other node needs this node's vote, and it can unseal from its own token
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
	// Restart keys are held only in memory, so an exit loses the keys that this process holds. As long as it runs, those keys can unseal
	// their nodes once the HSMs work again.
	_, own := k.restarts.own()
	if (own != nil || len(k.Keeps()) > 0) && !slices.ContainsFunc(others, func(o standIn) bool { return o.Unsealed }) {
		return errors.New("that would seal the cluster: no other node is unsealed")
	}
	if own != nil && !slices.ContainsFunc(others, func(o standIn) bool { return o.KeepsKey }) {
		return errors.New("it would stay sealed: no node with a working HSM has its restart key")
	}
	return nil
}
