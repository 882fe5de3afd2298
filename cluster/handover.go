package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Raft elects whoever asks first. Where nodes differ in how well they lead, the leader hands over to a better one when it is sure of it.

// rank says how much a node is wanted as leader.
type rank uint8

const (
	rankWitness   rank = iota + 1 // leads while nobody else can
	rankOrdinary                  // any other
	rankPreferred                 // Config.PreferLeader
)

const (
	// handoverPeriod is how often a leader looks for a better one, and handoverLooks how many times in a row that must have been fit to lead.
	handoverPeriod = 5 * time.Second
	handoverLooks  = 3
	// escapeLooks is the same for an unfit leader. The two looks are more than a lookPeriod apart, so that a fault
	// that begins or ends on all nodes at once moves nothing.
	escapeLooks = 2
	// shutOutLooks is longer, because members do not report a link in its first seconds, and notice a fault of all
	// links up to a handshakePeriod apart.
	shutOutLooks = 6
	// A node that has handed over waits before it does so again: the first pause, and the longest. The pause doubles each time that the leadership soon comes back.
	firstHandoverPause, longestHandoverPause = time.Minute, time.Hour
)

// candidacy is what a node says of itself to a leader.
type candidacy struct {
	Rank rank
	// Reaches are the members that answer it now; not looked for unless it is a better leader than the one that asks.
	Reaches []NodeID
}

// handover finds who should lead, and hands over to it.
type handover struct {
	node  *Node
	looks map[NodeID]int // how many times in a row a node was fit to lead
	// done are the handovers by rank, and escaped those by fitness.
	done, escaped handovers
}

func (s *handover) rank() rank {
	n := s.node
	switch m := n.Leases.member(n.cfg.ID); {
	case m.Witness:
		return rankWitness
	case n.cfg.PreferLeader && !m.Withheld && n.parts.isPastProbation(): // a drained node is about to be worked on
		return rankPreferred
	}
	return rankOrdinary
}

func (s *peerServer) candidacy(ctx context.Context, than *rank) (*answer[candidacy], error) {
	own := s.node.handover
	c := candidacy{Rank: own.rank()}
	if c.Rank > *than {
		c.Reaches = own.reached(ctx)
	}
	return answered(ctx, c, nil)
}

// reached are the members that answer this node without a relay, itself among them.
func (s *handover) reached(ctx context.Context) []NodeID {
	n := s.node
	var mu sync.Mutex
	all := []NodeID{n.cfg.ID}
	s.askOthers(ctx, n.timers().Heartbeat, func(ctx context.Context, m Member) {
		if _, err := ask[uint64](ctx, n, n.links.probes, m.ID, methodEcho, nothing{}); err == nil && !n.links.impaired(m.ID) {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, m.ID)
		}
	})
	return all
}

// askOthers asks all other members at once.
func (s *handover) askOthers(ctx context.Context, within time.Duration, question func(context.Context, Member)) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var asking sync.WaitGroup
	for _, m := range s.node.cfg.Members() {
		if m.ID != s.node.cfg.ID {
			asking.Go(func() { question(ctx, m) })
		}
	}
	asking.Wait()
}

// better finds the nodes that this leader should hand over to: of the highest rank above its own, with a vote and everything that it has, and in touch with
// every member that it is in touch with itself. One that reached fewer would cut others off.
func (s *handover) better(ctx context.Context) (fit []NodeID) {
	n := s.node
	table, own := n.tenure.Load(), s.rank()
	if table == nil || own == rankPreferred {
		return nil
	}
	standings, voters, fitness := n.standings(table), n.Voters(), n.MemberFitness()
	others := slices.DeleteFunc(slices.Clone(voters), func(id NodeID) bool {
		_, answers := fitness[id]
		return !answers || id == n.cfg.ID
	})
	if fitness[n.cfg.ID].DiskSlow && len(others) <= len(voters)/2 {
		return nil // the election would wait for this disk: see canSupportSuccessorOf
	}
	var mu sync.Mutex
	found := map[NodeID]candidacy{}
	best := own + 1
	s.askOthers(ctx, 2*n.timers().Heartbeat, func(ctx context.Context, m Member) {
		if !slices.Contains(voters, m.ID) || !standings.Votes(m.ID) || !standings.CaughtUp(m.ID) || m.Leaving != 0 {
			return
		}
		if f := fitness[m.ID]; f.DeviceFails || f.grade() > fitness[n.cfg.ID].grade() || n.links.impaired(m.ID) {
			return
		}
		c, err := ask[candidacy](ctx, n, n.control, m.ID, methodCandidacy, own)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && c.Rank > own {
			found[m.ID], best = c, max(best, c.Rank)
		}
	})
	if len(found) == 0 {
		return nil
	}
	needed := s.reached(ctx)
	for id, c := range found {
		if c.Rank == best && !slices.ContainsFunc(needed, func(m NodeID) bool { return !slices.Contains(c.Reaches, m) }) {
			fit = append(fit, id)
		}
	}
	slices.Sort(fit)
	return fit
}

// relief finds the nodes that should take over from this leader because it is unfit, the best first. It relies on the
// probes alone, because a node whose device fails cannot open a connection to ask.
func (s *handover) relief(own Fitness) (fit []NodeID) {
	n := s.node
	if !n.IsLeader() {
		return nil
	}
	reports, voters := n.freshReports(), n.Voters()
	own.DeviceFails = own.DeviceFails || n.hasLocalNetworkFault(own, reports) // the effect on the others is the same
	reports[n.cfg.ID] = linkReport{Fitness: own}
	for _, id := range voters {
		r, votes := reports[id], 1
		for other := range r.Hears {
			if slices.Contains(voters, other) && reports[other].Fitness.canSupportSuccessorOf(own) {
				votes++
			}
		}
		if r.Standing.Votes && r.Fitness.shouldTakeOverFrom(own) && votes > len(voters)/2 && n.Leases.member(id).Leaving == 0 {
			fit = append(fit, id)
		}
	}
	slices.SortStableFunc(fit, func(a, b NodeID) int {
		return cmp.Or(reports[a].Fitness.compare(reports[b].Fitness), cmp.Compare(reports[b].Rank, reports[a].Rank))
	})
	return fit
}

// loop hands the leadership over to a fitter or better leader when there is one that lasts.
func (s *handover) loop(ctx context.Context) error {
	for n := s.node; pause(ctx, handoverPeriod); {
		own := n.Fitness()
		if fit := s.relief(own); len(fit) > 0 {
			looks := escapeLooks
			if own.Fit() {
				looks = shutOutLooks
			}
			s.escape(ctx, own, s.lasting(fit, looks))
			continue
		}
		next := s.lasting(s.better(ctx), handoverLooks)
		if len(next) == 0 || !s.done.again(time.Now()) {
			continue
		}
		n.log.Info("handing the leadership over to a node that is to have it", "to", string(next[0]))
		if err := n.transferTo(ctx, next[0]); err != nil {
			n.log.Warn("the leadership was not handed over", "to", string(next[0]), "err", err, "again_in", s.done.wait)
		}
	}
	return nil
}

// lasting counts one look, and returns the candidates that were found by so many looks in a row.
func (s *handover) lasting(candidates []NodeID, looks int) []NodeID {
	seen := map[NodeID]int{}
	for _, id := range candidates {
		seen[id] = s.looks[id] + 1
	}
	s.looks = seen
	return slices.DeleteFunc(candidates, func(id NodeID) bool { return seen[id] < looks })
}

// escape hands an unfit node's leadership to the first candidate that takes it. Such handovers are spaced,
// because leading may be what makes a disk slow. A failing device locks other nodes out, and cannot wait.
func (s *handover) escape(ctx context.Context, own Fitness, candidates []NodeID) {
	n, spaced := s.node, s.escaped
	if !spaced.again(time.Now()) && !own.DeviceFails {
		return
	}
	for _, id := range candidates {
		n.log.Warn("this node is unfit to lead, and hands the leadership over", "to", string(id),
			"hsm_fails", own.DeviceFails, "fsync", own.DiskLatency, "faulty_links", own.FaultyLinks)
		err := n.transferTo(ctx, id)
		if err == nil || !n.IsLeader() {
			s.escaped = spaced
			return
		}
		n.log.Warn("the leadership was not handed over", "to", string(id), "err", err)
		delete(s.looks, id) // an attempt refuses writes, so the next one waits
	}
}

// handovers are spaced: the sooner this node leads again, the longer it keeps the leadership.
type handovers struct {
	last time.Time
	wait time.Duration // after last
}

// again reports whether it is time for another one, and takes it for done.
func (h *handovers) again(now time.Time) bool {
	since := now.Sub(h.last)
	switch {
	case since < h.wait:
		return false
	case since > 4*h.wait: // the one before lasted
		h.wait = firstHandoverPause
	default:
		h.wait = min(2*h.wait, longestHandoverPause)
	}
	h.last = now
	return true
}
