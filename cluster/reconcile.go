package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/lease"
)

const (
	// reconcilePeriod is how soon raft's configuration follows the state.
	reconcilePeriod = 250 * time.Millisecond
	// maxPromotionLag is how many entries a non-voter may be behind when it gets its vote: with more, the first commits that
	// need it would wait for it.
	maxPromotionLag = 64
	// changeTimeout bounds one change of configuration.
	changeTimeout = 5 * time.Second
)

// change is one step from raft's configuration towards the members.
type change struct {
	kind   changeKind
	server raft.Server
}

type changeKind uint8

const (
	noChange changeKind = iota
	addNonvoter
	addVoter
	demote // it loses its vote and stays
	removeServer
	stepDown // this node is the one to remove: somebody else must do it
)

// standings is what a plan needs to know of nodes.
type standings interface {
	CaughtUp(NodeID) bool // has applied nearly all that the leader has
	Votes(NodeID) bool    // would give its vote now
	Drained(NodeID) bool  // can hold no lease any more
	Acked(uint64) bool    // the restriction at the index is in force on every node
	Dead(NodeID) bool     // would give no vote, for so long that another may have its
	Steady(NodeID) bool   // would give its vote, and would have for a while
}

// plan picks the next change. Raft changes one server at a time; the next look plans again from what came of it.
func plan(self raft.ServerID, servers []raft.Server, members []Member, s standings) change {
	if len(members) == 0 {
		return change{} // not initialised: nobody has said who belongs here
	}
	want := make(map[raft.ServerID]bool, len(members))
	for _, m := range members {
		next := m.server()
		want[next.ID] = true
		server := find(servers, m.ID)
		present, moved := server.ID == next.ID, server.Address != next.Address
		voter := present && server.Suffrage == raft.Voter
		switch {
		case !present && server.ID != "": // a former machine of that name, which leaves first
		case m.Leaving != 0:
			if c := leave(self, m, server, servers, s); c.kind != noChange {
				return c
			}
		case occupied(servers, next):
		case !present:
			return change{addNonvoter, next}
		case moved && voter:
			return change{addVoter, next}
		case moved:
			return change{addNonvoter, next}
		}
	}
	if c := distribute(self, servers, members, s); c.kind != noChange {
		return c
	}
	for _, server := range servers {
		switch id := nodeOf(server.ID); {
		case want[server.ID]:
		case server.ID == self:
			return change{stepDown, server}
		case s.Drained(id) && len(missing(id, servers, s)) == 0:
			return change{removeServer, server}
		}
	}
	return change{}
}

// occupied reports whether another server has the address that one is to get. Raft would refuse that change again and again, and no other would ever be made: a node could keep the
// cluster from all of them by calling itself by another one's address.
func occupied(servers []raft.Server, next raft.Server) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Address == next.Address && s.ID != next.ID })
}

// leave removes a member when nobody can act on a state in which it still serves. Not before: a new leader knows whom to wait for
// by raft's configuration.
func leave(self raft.ServerID, m Member, server raft.Server, servers []raft.Server, s standings) change {
	switch {
	case server.ID == "": // it has left
		return change{}
	case server.ID == self:
		return change{stepDown, server}
	case s.Acked(m.Leaving) && len(missing(m.ID, servers, s)) == 0:
		return change{removeServer, server}
	default:
		return change{}
	}
}

// missing are the voters for which the removal of a server waits. Of those that stay a majority must vote: raft needs it to finish the removal, and to elect
// a leader ever after.
func missing(without NodeID, servers []raft.Server, s standings) (away []NodeID) {
	voters := 0
	for _, server := range servers {
		id := nodeOf(server.ID)
		if id == without || server.Suffrage != raft.Voter {
			continue
		}
		if voters++; !s.Votes(id) {
			away = append(away, id)
		}
	}
	if voters-len(away) > voters/2 {
		return nil
	}
	return away
}

// tableStandings answers from the lease table of the present term.
type tableStandings struct {
	table   *lease.Table
	applied uint64
	fresh   time.Duration
	serving []string
	leases  *Leases
	*constancy
}

func (t tableStandings) CaughtUp(id NodeID) bool {
	report, known := t.table.Reported(string(id))
	return known && report.Applied+maxPromotionLag >= t.applied
}

// Votes asks for a fresh report: to count on a node that has just died could cost the majority. So could it on one that gives no vote before a leader has
// brought it up: if the leader ends first, each of two waits for the other, for ever.
func (t tableStandings) Votes(id NodeID) bool {
	report, known := t.table.Reported(string(id))
	return known && report.Whole && report.Age <= t.fresh
}

func (t tableStandings) Drained(id NodeID) bool {
	return t.table.Drained(t.leases.longest(), string(id))
}

func (t tableStandings) Acked(index uint64) bool {
	return t.applied >= index && t.table.Acked(t.leases.reach(index), index, t.serving).Done
}

// reconcileLoop follows the members, on every node, and changes raft's configuration on the leader.
func (n *Node) reconcileLoop(ctx context.Context) error {
	seen := &constancy{}
	for pause(ctx, reconcilePeriod) {
		if err := n.members.observe(); err != nil {
			return err
		}
		if err := n.reconcile(ctx, seen); err != nil && ctx.Err() == nil {
			n.log.Warn("changing raft's configuration failed", "err", err)
		}
	}
	return nil
}

func (n *Node) reconcile(ctx context.Context, seen *constancy) error {
	table := n.Leases.table()
	if table == nil || !n.IsLeader() {
		return nil
	}
	s, servers := n.standings(table), n.servers()
	seen.observe(table.Term(), servers, s.Votes, time.Now())
	s.constancy = seen
	c := plan(n.self, servers, n.cfg.Members(), s)
	if c.kind == noChange {
		return nil
	}
	n.log.Info("changing raft's configuration", "change", c.kind.String(), "node", string(nodeOf(c.server.ID)), "addr", string(c.server.Address))
	if c.kind == addNonvoter {
		table.Recount(string(nodeOf(c.server.ID)))
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout+n.CommitTime())
	defer cancel()
	if c.kind == stepDown {
		return n.StepDown(ctx)
	}
	_, err := n.ask(ctx, c.start)
	table.SetVoters(names(n.Voters()))
	if err == nil {
		n.Leases.reported.Broadcast() // whoever waits for it to have left
	}
	return err
}

func (n *Node) standings(table *lease.Table) tableStandings {
	return tableStandings{table: table, applied: n.cfg.Applied(), fresh: 2 * n.eighthOfLease(), serving: n.Leases.serving(), leases: n.Leases}
}

func (c change) start(r *raft.Raft) raft.Future {
	id, addr := c.server.ID, c.server.Address
	switch c.kind {
	case addNonvoter:
		return r.AddNonvoter(id, addr, 0, changeTimeout)
	case addVoter:
		return r.AddVoter(id, addr, 0, changeTimeout)
	case demote:
		return r.DemoteVoter(id, 0, changeTimeout)
	default:
		return r.RemoveServer(id, 0, changeTimeout)
	}
}

func (k changeKind) String() string {
	return [...]string{"none", "add non-voter", "add voter", "take its vote", "remove", "step down"}[k]
}
