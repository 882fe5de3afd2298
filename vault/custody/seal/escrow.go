package seal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// escrow is the other nodes' restart keys, in memory only. Every unsealed node of the roster keeps them, whatever its own setting is.
type escrow struct {
	k *Keeper

	mu   sync.Mutex
	keys map[fsm.NodeID]*kept
}

// kept is one of them. Times are by Elapsed.
type kept struct {
	id     fsm.RestartKey
	key    ceremony.RestartKey
	heard  time.Duration // when its process last spoke
	ended  bool          // it said that it ends
	asked  time.Duration // when another process first asked for it; 0: none has
	warned bool
}

// heartbeat says that the process of a restart key lives.
type heartbeat struct {
	Key    fsm.RestartKey `cbor:"key"`
	Boot   Boot           `cbor:"boot"`             // of Key.Boot
	Seen   uint64         `cbor:"seen"`             // index of its state
	Last   bool           `cbor:"last,omitempty"`   // it ends now
	Sealed []byte         `cbor:"sealed,omitempty"` // the key, for a node that has said that it lacks it
}

// askedBack is a new process's question for its node's restart key, and returned the answer: the key, sealed to that node, or why not.
type (
	askedBack struct {
		Made uint64 `cbor:"made"`
		Boot Boot   `cbor:"boot"`
	}
	returned struct {
		Sealed []byte `cbor:"sealed,omitempty"`
		Why    string `cbor:"why,omitempty"`
		Never  bool   `cbor:"never,omitempty"` // asking again is of no use
	}
)

// mayKeep says whether this process keeps restart keys under a state.
func (e *escrow) mayKeep(s *fsm.State) bool {
	self, _ := s.Node(e.k.plane.Node)
	return self.UnsealedBoot == e.k.plane.Boot && keeps(s, self)
}

// prune forgets the keys that count no more, or whose time is over.
func (e *escrow) prune() {
	e.wipe(func(h *kept) bool {
		s := e.k.plane.State() // under the lock: not older than the one that the key was taken under
		roster, _ := s.Roster()
		return !e.mayKeep(s) || h.id.Void(s) != nil || e.k.plane.Elapsed()-h.heard > roster.RestartWithin()
	})
}

func (e *escrow) wipe(match func(*kept) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.keys, func(_ fsm.NodeID, h *kept) bool {
		gone := match(h)
		if gone {
			h.key.Wipe()
		}
		return gone
	})
}

// hear takes a heartbeat, and reports whether this node wants the key.
func (e *escrow) hear(_ context.Context, from fsm.NodeID, said heartbeat) (wants bool, err error) {
	if said.Boot.ID() != said.Key.Boot {
		e.k.log.Error("a second process speaks in the name of another: somebody has a copy of the node's disk and its PIN; see conclave help machine-stolen", "peer", from)
		return false, fmt.Errorf("%w: the heartbeat is not from process %q", control.ErrInvalid, said.Key.Boot)
	}
	e.mu.Lock()
	h := e.keys[from]
	known := h != nil && h.id == said.Key
	if known {
		h.heard, h.ended = e.k.plane.Elapsed(), h.ended || said.Last
	}
	e.mu.Unlock()
	if known {
		return false, nil
	}
	s := e.k.plane.State() // one that is behind hears it again in a second: calls that wait could crowd out the heartbeats
	if s.Applied() < said.Seen || said.Key.Node != from || !e.mayKeep(s) || said.Key.Void(s) != nil {
		return false, nil
	}
	if len(said.Sealed) == 0 {
		return true, nil
	}
	key, err := e.k.openRestartKey(s, said.Sealed)
	if err != nil {
		return false, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if before := e.keys[from]; before != nil {
		before.key.Wipe()
	}
	e.keys[from] = &kept{id: said.Key, key: key, heard: e.k.plane.Elapsed(), ended: said.Last}
	return false, nil
}

// hears reports whether the process of a restart key has spoken to this node lately, or is this one.
func (e *escrow) hears(_ context.Context, id fsm.RestartKey) (bool, error) {
	if id.Node == e.k.plane.Node {
		_, key := e.k.restarts.own()
		return id.Boot == e.k.plane.Boot && key != nil, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.keys[id.Node]
	return h != nil && h.id == id && !h.ended && e.k.plane.Elapsed()-h.heard < silence, nil
}

// giveBack answers a node that has restarted. The log has the event before the key leaves.
func (e *escrow) giveBack(ctx context.Context, to fsm.NodeID, asked askedBack) (returned, error) {
	s, err := e.k.plane.Current(ctx)
	if err != nil {
		return returned{}, err
	}
	e.prune()
	id, found := e.find(to, asked.Made)
	if !found {
		return returned{Never: true}, nil
	}
	if e.stillHeard(ctx, s, id) {
		return returned{Why: "its former process is still heard. After a crash that takes 3 seconds; if it lasts, that process still runs, or this one is a copy"}, nil
	}
	var refused *control.Refused
	if err := e.k.plane.Tell(ctx, fsm.ReturnRestartKey{Key: id, To: asked.Boot.ID(), By: e.k.plane.Node}); errors.As(err, &refused) {
		return returned{Why: refused.Message, Never: true}, nil
	} else if err != nil {
		return returned{}, err
	}
	e.k.log.Warn("a node has restarted, and got its restart key back; if nobody restarted it, remove it with --stolen", "peer", to)
	n, _ := s.Node(to)
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.keys[to]
	if h == nil || h.id != id { // it was forgotten meanwhile
		return returned{Never: true}, nil
	}
	sealed, err := h.key.SealTo(s.ClusterID(), n, isPostQuantum(s))
	return returned{Sealed: sealed}, err
}

// find looks for a key that another process asks for. If its own has spoken since the first question, there are two.
func (e *escrow) find(of fsm.NodeID, made uint64) (id fsm.RestartKey, found bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.keys[of]
	if h == nil || h.id.Made != made {
		return id, false
	}
	if h.asked == 0 {
		h.asked = e.k.plane.Elapsed()
	}
	if h.heard > h.asked+beatEvery && !h.warned {
		h.warned = true
		e.k.log.Error("a second process asks for the restart key of a node that runs: somebody has a copy of its disk and its PIN; see conclave help machine-stolen", "peer", of)
	}
	return h.id, true
}

// stillHeard asks every keeper, and the node itself: the process may be cut off from this one alone, and a copy of it may crowd out its calls.
func (e *escrow) stillHeard(ctx context.Context, s *fsm.State, id fsm.RestartKey) bool {
	if here, _ := e.hears(ctx, id); here {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, e.k.plane.Patience(beatEvery, control.ConnectTrips))
	defer cancel()
	return slices.Contains(control.AskAll(ctx, e.k.plane, s, func(ctx context.Context, n fsm.Node) bool {
		if !keeps(s, n) {
			return false
		}
		hears, _ := control.Ask[bool](ctx, e.k.plane, n.ID, kindHears, id) // one that does not answer is not counted
		return hears
	}), true)
}

// Keeps are the nodes whose restart keys this one has.
func (k *Keeper) Keeps() []fsm.NodeID {
	k.escrow.prune()
	k.escrow.mu.Lock()
	defer k.escrow.mu.Unlock()
	return slices.Sorted(maps.Keys(k.escrow.keys))
}
