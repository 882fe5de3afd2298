package vault

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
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

	searching sync.Mutex // also orders the notes to the replica
	// raise is nil until the search has succeeded. Until then this node proposes no destruction.
	raise atomic.Pointer[raiseEvent]
}

// raiseEvent is the position in the lifecycle log of the first raise after a waiting destruction was ordered, and the latest date of a
// destruction that is postponed.
type raiseEvent struct {
	leaf        uint64
	neededUntil fsm.Time
}

func (st *servingStart) run(ctx context.Context) error {
	tick := time.NewTicker(lookForDue)
	defer tick.Stop()
	for logged := false; ; {
		changed := st.plane.Replica.Changed()
		err := st.search(ctx)
		if st.known() {
			return nil
		}
		if err != nil {
			changed = nil // a log that cannot be read is tried once a tick, and not after every entry
			if !logged && ctx.Err() == nil {
				logged = true
				st.plane.Logger.Info("this node carries out no destruction until it has read its lifecycle log", "err", err)
			}
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// search looks for the raise in the log, and tells the replica what it has found. It does not look before the cluster has reached
// fsm.ServingLevel, or after it has succeeded once.
func (st *servingStart) search(ctx context.Context) error {
	st.searching.Lock()
	defer st.searching.Unlock()
	s := st.plane.State()
	if st.known() || !s.Initialised() {
		return nil
	}
	if !s.ServesApplications() {
		st.plane.Replica.NoteServingSince(fsm.NotServingYet)
		return nil
	}
	var oldestOrder fsm.Time
	for _, v := range s.Schedule().Destructions() {
		if oldestOrder.IsZero() || v.ChangedAt.Before(oldestOrder) {
			oldestOrder = v.ChangedAt
		}
	}
	var raises []fsm.Event
	var err error
	if !oldestOrder.IsZero() {
		raises, err = st.record.RaisesSince(ctx, s, oldestOrder)
	}
	var found raiseEvent
	var servingSince fsm.Time
	for _, raise := range raises {
		// The oldest raise counts, because a node of the previous release, or one that is rolled back, takes its dates from an earlier one.
		found.leaf = raise.Leaf
		if raise.BeginsServing() {
			servingSince = raise.Time
		}
	}
	// If the raise was not found, the time is zero, so that steps-stuck reports the destructions if the log stays unreadable.
	if st.plane.Replica.NoteServingSince(servingSince); err != nil {
		return err
	}
	for _, v := range s.Schedule().PostponedDestructions() {
		found.neededUntil = max(found.neededUntil, s.Schedule().DestructionDate(v))
	}
	st.raise.Store(&found)
	return nil
}

func (st *servingStart) known() bool { return st.raise.Load() != nil }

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
	switch raise := st.raise.Load(); {
	case raise == nil:
		return 0
	case raise.neededUntil.After(st.plane.State().Time()):
		return raise.leaf
	}
	return math.MaxUint64
}

// Raised is the outcome of a raise of the feature level.
type Raised struct {
	Level uint32
	Index uint64
	// Postponed has the destructions that wait from the raise to fsm.ServingLevel, of the keys that the caller may read.
	Postponed []fsm.Loss
	// RotatedMACKeys has the keys whose stored MACs a built-in class may have split, of those that the caller may read. RotatedMACKeyCount
	// counts all of them.
	RotatedMACKeys     []fsm.KeyName
	RotatedMACKeyCount uint32
}

// maxKeysListed keeps the reply to a raise within the size of a message.
const maxKeysListed = 10_000

// RaiseFeatureLevel takes the cluster to a feature level, as members.Keeper.RaiseFeatureLevel does, and reports what that has postponed.
func (v *Vault) RaiseFeatureLevel(ctx context.Context, c policy.Principal, id fsm.RequestID, level uint32) (Raised, error) {
	inForce, index, err := v.Members.RaiseFeatureLevel(ctx, c, id, level)
	raised := Raised{Level: inForce, Index: index}
	if err != nil || inForce < fsm.ServingLevel {
		return raised, err
	}
	if err := v.servingStart.search(ctx); err != nil {
		return raised, fmt.Errorf("the cluster is at feature level %d; repeat the command to list the postponed destructions: %w", inForce, err)
	}
	s := v.Control.State()
	for k, version := range s.Schedule().PostponedDestructions() {
		if len(raised.Postponed) == maxKeysListed {
			break
		}
		if policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
			at := s.Schedule().DestructionDate(version)
			raised.Postponed = append(raised.Postponed, fsm.Loss{Key: k.Name, Version: version.Version, Kind: fsm.DueDestroy, At: at})
		}
	}
	raised.addRotatedMACKeys(s, c)
	return raised, nil
}

func (r *Raised) addRotatedMACKeys(s *fsm.State, c policy.Principal) {
	for k := range s.Walk(fsm.KeyWalk{}) {
		if !s.Schedule().MayHaveSplitMACs(k) {
			continue
		}
		r.RotatedMACKeyCount++
		if len(r.RotatedMACKeys) < maxKeysListed && policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
			r.RotatedMACKeys = append(r.RotatedMACKeys, k.Name)
		}
	}
}
