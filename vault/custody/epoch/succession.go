package epoch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

// ErrSuccession: what was shown does not prove that the cluster began another epoch.
var ErrSuccession = errors.New("no proof of a later epoch")

// Succession proves to a node of a former epoch that the cluster has gone on without it. Custodians have signed all of it, so any messenger will do.
type Succession struct {
	Begin fsm.BeginEpoch `cbor:"1,keyasint"`
	Chain []fsm.Roster   `cbor:"2,keyasint"` // up to the one before Begin's
}

// SuccessionOf returns the proof that a state has for a machine, which is known by the identity key (SubjectPublicKeyInfo) of a node that was a member once. Nil for anybody else.
func SuccessionOf(s *fsm.State, machine func(key []byte) bool) []byte {
	begun := s.Cluster().Begun
	if begun == nil || !slices.ContainsFunc(s.Cluster().Former, func(n fsm.FormerNode) bool { return machine(n.Key) }) {
		return nil
	}
	proof, err := cbor.Marshal(Succession{Begin: *begun, Chain: s.Rosters()[:begun.Roster.Version-1]})
	if err != nil {
		panic(err) // of a type that the state is written with
	}
	return proof
}

// ParseSuccession verifies a proof for a node that knows the hash of the cluster's genesis roster, and the latest epoch that it took part in. It may be of that epoch: two can have begun with one
// number. ErrSuccession.
func ParseSuccession(proof []byte, genesis [32]byte, latest uint32) (Succession, error) {
	var s Succession
	if err := decoding.Unmarshal(proof, &s); err != nil {
		return s, fmt.Errorf("%w: it is damaged, or comes from another release of this program", ErrSuccession)
	}
	if len(s.Chain) == 0 || fsm.RosterHash(s.Chain[0]) != genesis {
		return s, fmt.Errorf("%w: it belongs to another cluster", ErrSuccession)
	}
	if s.Begin.Epoch < latest {
		return s, fmt.Errorf("%w: it is of epoch %d, and this node has seen epoch %d", ErrSuccession, s.Begin.Epoch, latest)
	}
	err := fsm.VerifyRosterChain(append(slices.Clip(s.Chain), s.Begin.Roster))
	if err == nil {
		err = s.Begin.VerifySignatures(s.Chain[len(s.Chain)-1])
	}
	if err != nil {
		return s, fmt.Errorf("%w: %w", ErrSuccession, err)
	}
	return s, nil
}

// GaveUp reports whether a node is none of the new epoch, by its identity key.
func (s Succession) GaveUp(key []byte) bool {
	return !slices.ContainsFunc(s.Begin.Roster.Nodes, func(n fsm.RosterNode) bool { return bytes.Equal(n.IdentityKey, key) })
}

// Asked is when custodians were asked for the epoch, or up to clockError away from it.
func (s Succession) Asked() fsm.Time { return s.Begin.Expires.Add(-Lifetime) }

// Later reports whether an epoch goes before another with the same number: custodians signed for it later, and were told of the first. Where even that is the same the hash of the roster decides, so
// that nodes of both come to one result.
func Later(a, b fsm.BeginEpoch) bool {
	x, y := fsm.RosterHash(a.Roster), fsm.RosterHash(b.Roster)
	return cmp.Or(cmp.Compare(a.Expires, b.Expires), bytes.Compare(x[:], y[:])) > 0
}
