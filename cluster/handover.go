package cluster

import (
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
	done  handovers
}

func (s *handover) rank() rank {
	n := s.node
	switch m := n.Leases.member(n.cfg.ID); {
	case m.Witness:
		return rankWitness
	case n.cfg.PreferLeader && !m.Withheld: // a drained node is about to be worked on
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
		if _, err := ask[uint64](ctx, n, n.links.probes, m.ID, methodEcho, nothing{}); err == nil {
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
	standings, voters := n.standings(table), n.Voters()
	var mu sync.Mutex
	found := map[NodeID]candidacy{}
	best := own + 1
	s.askOthers(ctx, 2*n.timers().Heartbeat, func(ctx context.Context, m Member) {
		if !slices.Contains(voters, m.ID) || !standings.Votes(m.ID) || !standings.CaughtUp(m.ID) || m.Leaving != 0 {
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

// loop hands the leadership over to a better leader when there is one that lasts.
func (s *handover) loop(ctx context.Context) error {
	for pause(ctx, handoverPeriod) {
		seen := map[NodeID]int{}
		var next NodeID
		for _, id := range s.better(ctx) {
			if seen[id] = s.looks[id] + 1; next == "" && seen[id] >= handoverLooks {
				next = id
			}
		}
		s.looks = seen
		if next == "" || !s.done.again(time.Now()) {
			continue
		}
		s.node.log.Info("handing the leadership over to a node that is to have it", "to", string(next))
		if err := s.handOver(ctx, next); err != nil {
			s.node.log.Warn("the leadership was not handed over", "to", string(next), "err", err, "again_in", s.done.wait)
		}
	}
	return nil
}

func (s *handover) handOver(ctx context.Context, id NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, s.node.timers().Election)
	defer cancel()
	return s.node.transferTo(ctx, id)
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
