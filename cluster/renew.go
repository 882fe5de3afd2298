package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// Leases are rights to use keys: this node's own, which it renews, and while it leads those that it gives to all, whose end it waits for.
type Leases struct {
	node *Node
	cfg  Config
	log  *slog.Logger

	holder   *lease.Holder
	renewNow chan struct{}
	floor    atomic.Uint64 // last one seen
	reported *signal       // a node renewed its lease here
	unheard  unheard
	granter  NodeID      // the last leader that the renewing goroutine knew
	disputed atomic.Bool // see Disputed
	fencing  sync.Map    // indexes of the restrictions whose fences are being put up

	hearing sync.Mutex // nobody takes another renewal between a word of peers' clocks and what follows from it
	peers   *lease.Peers
}

func newLeases(n *Node) *Leases {
	l := &Leases{
		node: n, cfg: n.cfg, log: n.log, renewNow: make(chan struct{}, 1), reported: newSignal(), peers: lease.NewPeers(n.cfg.Lease, n.cfg.Boot, n.cfg.Clock),
	}
	l.holder = lease.NewHolder(string(l.cfg.ID), l.cfg.Boot, l.cfg.Clock).With(l.cfg.Lease, n.disk.incarnation, l.cfg.BootClock).Incumbent(l.since)
	return l
}

// Current is the right to use keys. Load it, then the state, and call its Valid last.
func (l *Leases) Current() lease.Lease { return l.holder.Lease() }

// Available is the longer right to use keys of classes that put availability first, if WantAvailable was called.
func (l *Leases) Available() lease.Lease { return l.holder.Available() }

// Disputed reports whether nodes have different histories of events, and this one's may be wrong: then not even what needs no key is to be believed.
func (l *Leases) Disputed() bool { return l.disputed.Load() }

// WantAvailable asks for such a lease with the next renewals, for as long as one lasts.
func (l *Leases) WantAvailable() { l.holder.Want() }

// grant answers a renewal, of this node or another, by the same rule.
func (l *Leases) grant(r lease.Renew) (lease.Grant, error) {
	// First of all, and whoever leads: what follows must not rest on a clock that this very message shows to have stood still.
	_ = l.hear(lease.Reading{Boot: r.Boot, Uptime: r.Uptime}, nil)
	table := l.table()
	if table == nil {
		return lease.Grant{}, ErrNotLeader // or it does not know yet what earlier leaders committed
	}
	r.Available = r.Available && l.longest() == lease.Available
	r.Judged = l.judge(r.History)
	r.JudgedAt = l.cfg.Applied()
	told, disagreed := table.Refused(r.Node, r.Boot), table.Disagrees(r.Node)
	grant, err := table.Renew(r, l.cfg.Floor)
	if errors.Is(err, lease.ErrOlderTwin) && !told { // once for each, or those of two nodes would fill the log in turns
		l.log.Warn("two processes run as one node, or its data directory was restored; only the later process gets leases", "of", r.Node, "boot", r.Boot)
	}
	if !disagreed && table.Disagrees(r.Node) {
		l.log.Error("a node has another history of events than this leader: the disk of one of them was changed, "+
			"or one runs an unreleased build that replays the log differently; compare their versions, and delete nothing",
			"of", r.Node, "index", r.History.Index, "events", r.History.Size)
	}
	l.reported.Broadcast()
	return grant, err
}

func (l *Leases) judge(h lease.History) lease.Judgement {
	if l.cfg.History == nil {
		return lease.Agrees
	}
	switch agrees, known := l.cfg.History.Agrees(h.Index, h.Size, h.Root); {
	case !known:
		return lease.Undecided
	case agrees:
		return lease.Agrees
	}
	return lease.Disagrees
}

// renewLoop renews every period, at once when there is something to report, and sooner when there was no grant.
func (l *Leases) renewLoop(ctx context.Context) error {
	misses := 0
	for {
		err := l.renew(ctx, misses)
		if disputed := errors.Is(err, lease.ErrDisputed) || errors.Is(err, lease.ErrOutvoted); disputed || err == nil {
			l.disputed.Store(disputed)
		}
		limit := 16*l.node.eighthOfLease() + l.node.CommitTime() // a voter is evidence only once it has caught up
		if l.unheard.tooLong(l.node.IsLeader(), errors.Is(err, lease.ErrNoEvidence), limit) {
			l.log.Warn("this node leads, and the others do not reach it: is its cluster port behind a firewall? It hands the leadership over, because nobody else can get a lease")
			l.node.handOver(ctx)
		}
		if err == nil {
			misses = 0
		} else {
			misses++
		}
		if errors.Is(err, lease.ErrOutvoted) {
			l.outvoted(ctx)
		}
		if errors.Is(err, lease.ErrWithheld) || errors.Is(err, lease.ErrOutvoted) {
			misses = 0 // an answer, and it stays the same until the state changes
		}
		l.suspect(misses, err)
		if misses == 1 && errors.Is(err, lease.ErrNoEvidence) {
			continue // the echo of the empty grant is the evidence that was missing; once, or it would spin
		}
		if !waitEither(ctx, l.renewNow, l.renewPause(misses)) {
			l.holder.Drop()
			return nil
		}
	}
}

// unheard tracks a leader that connects to the others while they cannot connect to it, behind a firewall for instance. Raft still works, leases do not: nobody has one, not even the leader.
// It hands the leadership over, and asks for no vote for a while, because it would win: it reaches everybody, and the others wait for its answers.
type unheard struct {
	looked       time.Time
	spent, heard time.Duration             // how long no majority has reached it, in all, and how long one has since
	done         handovers                 // of the renewing goroutine
	until        atomic.Pointer[time.Time] // it asks for no vote before; nil: it may
}

// abstention is how long an unheard leader leaves the election to others.
const abstention = 20 * time.Second

// tooLong adds up the time without a majority, because a port that opens for a moment now and then serves nobody. Each election costs a leader some milliseconds of it.
func (u *unheard) tooLong(leads, silent bool, limit time.Duration) bool {
	now := time.Now()
	passed := now.Sub(u.looked)
	u.looked = now
	switch {
	case !leads:
		u.spent, u.heard = 0, 0
	case silent:
		u.spent, u.heard = u.spent+min(passed, limit/4), 0
	default:
		if u.heard += passed; u.heard > limit {
			u.spent = 0
		}
	}
	if !silent || u.spent <= limit || !u.done.again(now) {
		return false
	}
	until := now.Add(abstention) // with the monotonic clock, which nobody sets back
	u.until.Store(&until)
	return true
}

func (u *unheard) abstains() bool {
	until := u.until.Load()
	return until != nil && time.Now().Before(*until)
}

// outvoted: a majority has another history than this node. It says so, and does not lead them.
func (l *Leases) outvoted(ctx context.Context) {
	l.holder.Drop()
	l.cfg.History.Outvoted()
	l.node.handOver(ctx)
}

func (l *Leases) renewPause(misses int) time.Duration {
	if misses > 0 { // with a lease too: it is running out, and after an election evidence takes two exchanges with a majority
		return l.cfg.Lease.Hurry()
	}
	return l.cfg.Lease.Period()
}

// suspect acts on misses in a row: the second is logged, and every second one that was not answered at all gets a new
// connection, since a path that lost its packets may keep a live connection waiting for many seconds.
func (l *Leases) suspect(misses int, err error) {
	if misses == 2 {
		l.log.Debug("lease not renewed", "err", err)
	}
	leader, known := l.node.Leader()
	if !known || leader != l.granter {
		return // a miss says nothing about the connection to a leader that was elected meanwhile
	}
	if misses > 0 && misses%2 == 0 && errors.Is(err, ErrOutcomeUnknown) {
		l.node.control.drop(leader)
	}
}

// renew does one renewal with the believed leader. Across sites, raft may forget a leader that only some lost packets hide, so the node
// goes on asking the last one.
func (l *Leases) renew(ctx context.Context, misses int) error {
	if leader, known := l.node.Leader(); known {
		l.granter = leader
	} else if l.granter == "" || l.granter == l.cfg.ID || !l.node.UsesWANTimers() {
		return ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, l.node.answerTimeout())
	defer cancel()
	request := l.holder.Renew(l.node.Term, l.cfg.Applied)
	request.Whole = !l.node.behind.Load()
	if h := l.cfg.History; h != nil {
		request.History.Index, request.History.Size, request.History.Root = h.History()
	}
	grant, err := l.requestGrant(ctx, l.connections(misses), request)
	if err != nil {
		return err
	}
	if !grant.Zero() {
		// A grant can overtake the commit of a restriction. While restrictions follow each other, that could happen to every grant.
		_ = l.node.WaitApplied(ctx, grant.Floor) // Install checks it
	}
	return l.holder.Install(grant, l.cfg.Applied)
}

// connections chooses the pool for a renewal. After a miss it tries the probes' connection, because lost packets can stall one connection
// for seconds while others work, and a new one would take several round trips.
func (l *Leases) connections(misses int) *pool {
	if p := l.node.links.peer(l.granter); misses%2 == 1 && p != nil && p.quietFor() < l.node.silenceLimit()/2 {
		return l.node.links.probes
	}
	return l.node.control
}

func (l *Leases) requestGrant(ctx context.Context, p *pool, r lease.Renew) (lease.Grant, error) {
	if l.granter == l.cfg.ID {
		return l.grant(r)
	}
	var reply renewReply
	err := l.node.whileLeads(ctx, l.granter, func(ctx context.Context) (err error) {
		reply, err = ask[renewReply](ctx, l.node, p, l.granter, methodRenew, r)
		return err
	})
	if doubt := l.hear(reply.Clock, reply.Others); doubt != nil { // a refusal shows as much as a grant
		return lease.Grant{}, doubt
	}
	return reply.Grant, err
}
