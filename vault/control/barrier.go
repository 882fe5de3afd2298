package control

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// gracePatience is how long a caller waits before he is told of a node that may decrypt without a quorum. A serving lease on a LAN has run out by then, and the SDK has
// not given the attempt up yet.
const gracePatience = 4 * time.Second

// awaitBarrier returns when the restriction at index is in force on every node and the log says so. If the context ends first, or a grace holds it,
// it returns *PendingError with the nodes that are missing; the barrier is completed all the same.
func (p *Plane) awaitBarrier(ctx context.Context, index uint64) error {
	if len(p.State().Graces().Holding(index)) > 0 {
		patient, cancel := context.WithTimeout(ctx, gracePatience)
		defer cancel()
		if slow, is := errors.AsType[*PendingError](p.awaitLeases(patient, index)); is && ctx.Err() == nil {
			if _, silent := p.holders(index); len(silent) > 0 { // a longer lease of another kind must not keep the answer back
				slow.Graces = GracesOf(silent)
				return slow
			}
		}
	}
	if err := p.awaitLeases(ctx, index); err != nil {
		return err
	}
	return p.held(index)
}

// held is *PendingError if graces hold the restriction at index.
func (p *Plane) held(index uint64) error {
	held := &PendingError{Index: index, Graces: GracesOf(p.State().Graces().Holding(index))}
	for _, g := range held.Graces {
		held.Pending = append(held.Pending, g.Node)
	}
	if len(held.Graces) > 0 {
		return held
	}
	return nil
}

// awaitKey waits, on any node, for an earlier restriction of the command's key that a grace holds. Whoever says it again changes nothing, and must not hear that it is done.
func (p *Plane) awaitKey(ctx context.Context, cmd fsm.Command) error {
	s := p.State()
	k := s.Concerned(cmd).Key
	if k == nil || s.Graces().HeldKey(k.Name) == 0 {
		return nil
	}
	index := s.Graces().HeldKey(k.Name)
	patient, cancel := context.WithTimeout(ctx, gracePatience)
	defer cancel()
	_, _ = p.Replica.WaitFor(patient, func(s *fsm.State) bool { return len(s.Graces().Holding(index)) == 0 }) // held says how it ended
	return p.held(index)
}

// awaitLeases is awaitBarrier as far as serving leases go.
func (p *Plane) awaitLeases(ctx context.Context, index uint64) error {
	if p.State().Barriers().LeasesOver(index) {
		return nil
	}
	if ctx.Err() != nil { // it is committed, and that is what the caller must learn
		return &PendingError{Index: index, Pending: p.everybody()}
	}
	p.completeBarrier(index)
	if _, err := p.Proposer.AwaitRestriction(ctx, index); err != nil {
		return err
	}
	if _, err := p.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Barriers().LeasesOver(index) }); err != nil {
		return &PendingError{Index: index, Pending: []fsm.NodeID{p.Node}}
	}
	return nil
}

// holders divides the graces that hold a restriction into those whose processes have told this leader that they have applied it, and the others.
func (p *Plane) holders(index uint64) (heard []fsm.Holder, silent []*fsm.Grace) {
	for _, g := range p.State().Graces().Holding(index) {
		if p.Proposer.Applied(g.Node, g.Boot) >= index {
			heard = append(heard, fsm.Holder{Node: g.Node, Boot: g.Boot})
		} else {
			silent = append(silent, g)
		}
	}
	return heard, silent
}

// Settled waits until this node's own state says that the restriction at index is in force everywhere. A later entry than the restriction's says so. Index 0: there is nothing to wait for.
func (p *Plane) Settled(ctx context.Context, index uint64) error {
	if _, err := p.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Barriers().Done(index) }); err != nil {
		return &PendingError{Index: index, Pending: []fsm.NodeID{p.Node}}
	}
	return nil
}

// everybody is all members: who is missing is not known yet.
func (p *Plane) everybody() []fsm.NodeID {
	var all []fsm.NodeID
	for _, n := range p.State().Nodes() {
		all = append(all, n.ID)
	}
	return all
}

// completeBarriers takes up, as leader, what an earlier leader or a caller who went away left pending.
func (p *Plane) completeBarriers(s *fsm.State) {
	pending := s.Barriers().Pending()
	if len(pending) == 0 || !p.Leads() {
		return
	}
	for _, b := range pending {
		p.completeBarrier(b.Index)
	}
}

// completeBarrier starts the one goroutine that waits for a restriction and then records that it is in force.
func (p *Plane) completeBarrier(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.barriers[index] {
		return
	}
	p.barriers[index] = p.Background(func(ctx context.Context) {
		defer func() {
			p.mu.Lock()
			delete(p.barriers, index)
			p.mu.Unlock()
		}()
		p.recordBarrier(ctx, index)
	})
	if !p.barriers[index] {
		delete(p.barriers, index)
	}
}

// BeforeBarrierEnds registers, before Run, what the leader does when a restriction is in force but the log does not say so yet.
// waited are the nodes whose leases had to run out. The work must be bounded, and a new leader may repeat it.
func (p *Plane) BeforeBarrierEnds(work func(ctx context.Context, index uint64, waited []fsm.NodeID)) {
	p.beforeBarrierEnds = work
}

func (p *Plane) recordBarrier(ctx context.Context, index uint64) {
	waited, err := p.Proposer.AwaitRestriction(ctx, index)
	if err == nil {
		if p.beforeBarrierEnds != nil {
			p.beforeBarrierEnds(ctx, index, waited)
		}
		heard, _ := p.holders(index)
		_, err = p.Commit(ctx, fsm.CompleteBarrier{Restriction: index, Waited: waited, Heard: heard})
	}
	if err != nil && ctx.Err() == nil {
		p.Logger.Info("a restriction is not yet recorded as in force; the leader will try again", "index", index, "err", err)
	}
}
