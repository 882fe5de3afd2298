package vault

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

const (
	// lookAtGraces is how often a node looks at them, and so how precisely their time is counted.
	lookAtGraces = time.Second
	// maxRenewGrace is the longest pause between two renewals: an outage finds that much of a grace used up. Shorter graces are renewed twelve times.
	maxRenewGrace = 5 * time.Minute
	// ageGraceEvery is how often the leader writes down what has passed of a grace that is not renewed: a restart of all nodes loses that much at most.
	ageGraceEvery = 2 * maxRenewGrace
)

// graces keeps this process's lease for decryptions without a quorum (fsm.Grace), and counts down those of others. Where no class allows one it writes nothing.
type graces struct {
	plane *control.Plane
	guard *guard.Guard
	place string // see Config.Place

	looked time.Duration
	passed map[fsm.Holder]passed
	asked  bool // for one, at some time
}

// passed is the time since this process saw a revision of a grace. Every node counts, so a new leader goes on where the old one was.
type passed struct {
	revision uint64
	time     time.Duration
}

// run gives the grace back in the end: clients are gone then, and the consensus is still there.
func (gr *graces) run(ctx context.Context) error {
	tick := time.NewTicker(lookAtGraces)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			gr.look(ctx)
		case <-ctx.Done():
			if gr.guard.EndGrace(); gr.asked {
				gr.tell(context.WithoutCancel(ctx), fsm.EndGrace{Node: gr.plane.Node, Boot: gr.plane.Boot})
			}
			return ctx.Err()
		}
	}
}

func (gr *graces) look(ctx context.Context) {
	p := gr.plane
	s := p.State()
	gs := s.Graces()
	gr.count(gs.All())
	if _, known := p.Proposer.Leader(); !known {
		return
	}
	if gr.due(s) {
		gr.asked = true
		gr.tell(ctx, fsm.TakeGrace{Node: p.Node, Boot: p.Boot, Place: gr.place, Asked: p.Elapsed(), AskedAt: fsm.TimeOf(p.Now()), Applied: s.Applied()})
	}
	for _, g := range gs.All() {
		since := gr.passed[fsm.Holder{Node: g.Node, Boot: g.Boot}].time
		switch {
		case g.Node == p.Node && g.Boot != p.Boot && g.Place == gr.place && g.Place != "": // this process has its lock, so it has ended
			gr.tell(ctx, fsm.EndGrace{Node: g.Node, Boot: g.Boot})
		case since >= min(g.Left, ageGraceEvery) && p.Leads():
			bounded, cancel := p.WithWriteTimeout(ctx, returnTime)
			if _, err := p.Propose(bounded, fsm.AgeGrace{Node: g.Node, Boot: g.Boot, Revision: g.Revision, Passed: since}); err != nil && ctx.Err() == nil {
				p.Logger.Debug("what has passed of a grace is not recorded yet", "of", g.Node, "err", err)
			}
			cancel()
		}
	}
}

// count adds the time since the last look to each revision that was there then. A step counts for no more than a look can take, so a clock that jumps shortens no wait.
func (gr *graces) count(all []*fsm.Grace) {
	if len(all) == 0 {
		gr.passed = nil
		return
	}
	now := gr.plane.Elapsed() // after the state was loaded
	step := min(now-gr.looked, 2*lookAtGraces)
	next := make(map[fsm.Holder]passed, len(all))
	for _, g := range all {
		id := fsm.Holder{Node: g.Node, Boot: g.Boot}
		if next[id] = (passed{revision: g.Revision}); gr.passed[id].revision == g.Revision {
			next[id] = passed{g.Revision, gr.passed[id].time + step}
		}
	}
	gr.looked, gr.passed = now, next
}

// due reports whether this process has to take a grace, to renew it, or to say that it has applied what waits for it.
func (gr *graces) due(s *fsm.State) bool {
	p, gs := gr.plane, s.Graces()
	shortest, longest := gs.Offered()
	own := gs.Of(p.Node, p.Boot)
	if own == nil {
		return longest != 0 && p.MayUse(s) == nil
	}
	held, _ := gs.Held(own)
	return held > 0 || gs.StoppedAt(own) != 0 || own.Length != longest || own.Left > fsm.GraceWait(longest) ||
		p.Elapsed()-own.Asked >= min(shortest/12, maxRenewGrace)
}

// tell tries once: the next look finds what is still to do.
func (gr *graces) tell(ctx context.Context, c fsm.Command) {
	ctx, cancel := gr.plane.WithWriteTimeout(ctx, returnTime)
	defer cancel()
	if err := gr.plane.Tell(ctx, c); err != nil {
		gr.plane.Logger.Debug("this node's word about decrypting without a quorum is not recorded", "action", fsm.ActionOf(c), "err", err)
	}
}
