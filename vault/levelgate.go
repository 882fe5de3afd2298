package vault

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// servingStart finds out when the cluster was raised to fsm.ServingLevel, because destructions that were ordered earlier wait from then.
// Only the lifecycle log has that time. Every process searches once, and no further back than the oldest destruction that is waiting.
type servingStart struct {
	plane  *control.Plane
	record *record.Keeper

	// found is closed when the search has succeeded. Until then this node proposes no destruction. The other fields are set before that.
	found chan struct{}
	// leaf is the position of the raise's event, and neededUntil is the latest date of a destruction that the raise has postponed.
	leaf        uint64
	neededUntil fsm.Time
}

func (st *servingStart) run(ctx context.Context) error {
	for logged := false; ; logged = true {
		_, err := st.plane.Replica.WaitFor(ctx, func(s *fsm.State) bool {
			if s.Initialised() && !s.ServesApplications() {
				st.plane.Replica.NoteServingSince(fsm.NotServingYet)
			}
			return s.ServesApplications()
		})
		if err != nil {
			return ctx.Err() // nil if the replica has stopped, which the other parts report
		}
		if err = st.search(ctx); err == nil {
			close(st.found)
			return nil
		}
		st.plane.Replica.NoteServingSince(0) // so that steps-stuck reports the destructions, if the log stays unreadable
		if !logged && ctx.Err() == nil {
			st.plane.Logger.Info("this node carries out no destruction until it has read its lifecycle log", "err", err)
		}
		select {
		case <-time.After(lookForDue):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (st *servingStart) search(ctx context.Context) error {
	s := st.plane.State()
	var oldestOrder fsm.Time
	for _, v := range s.Schedule().Destructions() {
		if oldestOrder.IsZero() || v.ChangedAt.Before(oldestOrder) {
			oldestOrder = v.ChangedAt
		}
	}
	var raise fsm.Event
	if !oldestOrder.IsZero() {
		var err error
		if raise, err = st.record.RaiseToServingLevel(ctx, s, oldestOrder); err != nil {
			return err
		}
	}
	st.plane.Replica.NoteServingSince(raise.Time)
	st.leaf = raise.Leaf
	for _, v := range s.Schedule().PostponedDestructions() {
		st.neededUntil = max(st.neededUntil, s.Schedule().DestructionDate(v))
	}
	return nil
}

func (st *servingStart) known() bool {
	select {
	case <-st.found:
		return true
	default:
		return false
	}
}

// keeping holds the raise's event on the nodes until the postponed destructions are due. If it left for the archives earlier, a node that
// restarts would not find it, and would destroy by the stored dates.
func (st *servingStart) keeping(s record.Shortening) record.Shortening {
	readBack := s.ReadBack
	if readBack == nil {
		return s
	}
	s.ReadBack = func(limit uint64) uint64 { return readBack(min(limit, st.firstNeededLeaf())) }
	return s
}

func (st *servingStart) firstNeededLeaf() uint64 {
	switch {
	case !st.known():
		return 0
	case st.neededUntil.After(st.plane.State().Time()):
		return st.leaf
	}
	return math.MaxUint64
}

// Raised is the outcome of a raise of the feature level.
type Raised struct {
	Level uint32
	Index uint64
	// Postponed has the destructions that wait from the raise to fsm.ServingLevel, of the keys that the caller may read.
	Postponed []fsm.Loss
}

// maxPostponedListed keeps the reply to a raise within the size of a message.
const maxPostponedListed = 10_000

// RaiseFeatureLevel takes the cluster to a feature level, as members.Keeper.RaiseFeatureLevel does, and reports what that has postponed.
func (v *Vault) RaiseFeatureLevel(ctx context.Context, c policy.Principal, id fsm.RequestID, level uint32) (Raised, error) {
	inForce, index, err := v.Members.RaiseFeatureLevel(ctx, c, id, level)
	raised := Raised{Level: inForce, Index: index}
	if err != nil || inForce < fsm.ServingLevel {
		return raised, err
	}
	select {
	case <-v.servingStart.found:
	case <-ctx.Done():
		return raised, fmt.Errorf("%w: the cluster is at feature level %d, but node %s has not read its lifecycle log yet; "+
			"repeat the command to list the postponed destructions", control.ErrUnavailable, inForce, v.Control.Node)
	}
	s := v.Control.State()
	for k, version := range s.Schedule().PostponedDestructions() {
		if len(raised.Postponed) == maxPostponedListed {
			break
		}
		if policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
			at := s.Schedule().DestructionDate(version)
			raised.Postponed = append(raised.Postponed, fsm.Loss{Key: k.Name, Version: version.Version, Kind: fsm.DueDestroy, At: at})
		}
	}
	return raised, nil
}
