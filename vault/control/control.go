package control

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/replica"
)

// Config is what a node is wired with: it is the Plane's, and the parts that stand on it read it there. Every field but Disk is needed.
type Config struct {
	Node     fsm.NodeID
	Boot     string // random id of this process
	Replica  *replica.Replica
	Proposer Proposer
	Peers    Peers
	Lease    func() lease.Lease
	// MayUse says whether this node may use its master under a state. It is asked for writes that need the master.
	MayUse func(*fsm.State) error
	// Local returns this node's state if a key may be shown from it, see guard.Local.
	Local func(fsm.KeyName) (*fsm.State, bool)
	// Network is what this node has measured; nil: nothing.
	Network func() topology.View
	// CommitTime is how long slow disks may now delay a write; nil: not at all.
	CommitTime func() time.Duration
	// Disk is this node's; nil: nobody looks at it.
	Disk *space.Disk
	// Now is the wall clock, for stamps, the ends of tokens and certificates, and pauses.
	Now func() time.Time
	// Elapsed is the time since some moment, by a clock that nobody sets and that goes on while the machine sleeps.
	Elapsed func() time.Duration
	Logger  *slog.Logger
}

// Plane is the control plane of a node.
type Plane struct {
	Config
	Room     *Room
	Clock    *Clock
	handlers map[string]handler // of calls between nodes, by kind; New and the parts' constructors fill it

	beforeBarrierEnds func(ctx context.Context, index uint64, waited []fsm.NodeID) // may be nil

	leadReady atomic.Uint64 // the term for which this node, as leader, has applied everything before it

	mu       sync.Mutex
	barriers map[uint64]bool // restrictions that a goroutine is completing

	work chan func(context.Context) // background work for Run
	look chan struct{}              // see Look
}

// New makes a plane and starts nothing.
func New(cfg Config) *Plane {
	if cfg.Network == nil {
		cfg.Network = func() topology.View { return topology.View{} }
	}
	if cfg.CommitTime == nil {
		cfg.CommitTime = func() time.Duration { return 0 }
	}
	p := &Plane{
		Config: cfg, handlers: map[string]handler{}, barriers: map[uint64]bool{},
		work: make(chan func(context.Context), maxBackground), look: make(chan struct{}, 1),
	}
	p.Room = &Room{plane: p}
	p.handle(kindPropose, func(ctx context.Context, from fsm.NodeID, payload []byte) ([]byte, error) {
		return Serve(payload, func(asked proposal) (fsm.Result, error) { return p.lead(ctx, from, asked) })
	})
	Handle(p, kindDisk, func(context.Context, struct{}) (space.Report, error) { return cfg.Disk.Report(), nil })
	p.Clock = &Clock{plane: p, comparing: semaphore.NewWeighted(1), kept: keptTime{elapsed: cfg.Elapsed}}
	p.Clock.kept.agreed = p.Clock.Known
	Handle(p, kindClock, func(context.Context, struct{}) (clockReading, error) { return p.Clock.readClock(), nil })
	return p
}

// Run shows react the newest state, completes restrictions and compares clocks while this node leads, and does the background work. It returns when
// all of that has ended. react starts what a state demands, and never blocks.
func (p *Plane) Run(ctx context.Context, react func(*fsm.State)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return p.Clock.watchClock(ctx) })
	g.Go(func() error { return p.Room.watch(ctx) })
	g.Go(func() error { return p.follow(ctx, react) })
	for {
		select {
		case f := <-p.work:
			g.Go(func() error { f(ctx); return nil })
		case <-ctx.Done():
			return g.Wait()
		}
	}
}

// follow looks at the state when it has changed, and every LookAgain.
func (p *Plane) follow(ctx context.Context, react func(*fsm.State)) error {
	tick := time.NewTicker(LookAgain)
	defer tick.Stop()
	for {
		changed := p.Replica.Changed()
		s := p.State()
		p.completeBarriers(s)
		react(s)
		select {
		case <-changed:
		case <-tick.C:
		case <-p.look:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Look has the parts look at the state again at once, because something outside of it has changed.
func (p *Plane) Look() {
	select {
	case p.look <- struct{}{}:
	default:
	}
}

// maxBackground bounds queued background work: barriers, a seal, an abort. Work that does not fit is found again when the state is
// looked at next.
const maxBackground = 1024

// Background queues work for Run; false if the queue is full.
func (p *Plane) Background(f func(context.Context)) bool {
	select {
	case p.work <- f:
		return true
	default:
		return false
	}
}

// Once queues work unless it is queued or under way already. What fails is found again by the next look at the state.
func (p *Plane) Once(busy *atomic.Bool, f func(context.Context)) {
	if !busy.CompareAndSwap(false, true) {
		return
	}
	queued := p.Background(func(ctx context.Context) {
		defer busy.Store(false)
		f(ctx)
	})
	if !queued {
		busy.Store(false)
	}
}

// LookAgain is how often state is looked at without a change: leadership comes and goes without an entry.
const LookAgain = 500 * time.Millisecond

// NextRestriction returns when this node has applied a restriction after the given index, with its index; an error when ctx ends.
func (p *Plane) NextRestriction(ctx context.Context, after uint64) (uint64, error) {
	s, err := p.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Barriers().LastRestriction() > after })
	if err != nil {
		return 0, err
	}
	return s.Barriers().LastRestriction(), nil
}

// Leads reports whether this node is the leader, as far as it knows.
func (p *Plane) Leads() bool { return p.Proposer.IsLeader() }

// State is the newest that this node has applied.
func (p *Plane) State() *fsm.State { return p.Replica.State() }

// CheckKey returns fsm.ErrDamaged if this node's record of a key is damaged. Call it after a use of the public key, which no HSM checks.
func (p *Plane) CheckKey(name fsm.KeyName) error {
	if err := p.State().CheckKey(name); err != nil {
		return fmt.Errorf("node %s: %w; call another node, and see: conclave help state-damaged", p.Node, err)
	}
	return nil
}

// Self is this node as a caller, for the cluster's own keys.
func (p *Plane) Self(s *fsm.State) policy.Principal {
	n, _ := s.Node(p.Node)
	return policy.Principal{ID: fsm.ActorOf(s.ClusterID(), fsm.RoleNode, string(n.ID)), Credential: fsm.Credential{Key: sha256.Sum256(n.IdentityKey)}}
}

// ClusterID is empty before the cluster is founded.
func (p *Plane) ClusterID() string { return p.State().Cluster().ID }

// MaxCatchUp bounds how long a caller waits until this node is where the leader was. A healthy one is there within a heartbeat;
// for one that is cut off or stuck another node is the better answer.
const MaxCatchUp = 3 * time.Second

// CatchUp returns when this node has applied what the leader had committed when it was called. ErrUnavailable if it does not
// get there in time.
func (p *Plane) CatchUp(ctx context.Context) error {
	i, err := p.Proposer.ReadIndex(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := p.WithWriteTimeout(ctx, MaxCatchUp)
	defer cancel()
	if err := p.waitApplied(ctx, i); err != nil {
		return fmt.Errorf("%w: it has not applied index %d: %w", ErrUnavailable, i, err)
	}
	return nil
}

// CatchUpBriefly is CatchUp for an answer that this node may also give without a quorum. It reports whether it has caught up.
func (p *Plane) CatchUpBriefly(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, briefCatchUp)
	defer cancel()
	return p.CatchUp(ctx) == nil
}

// briefCatchUp covers a round trip between continents several times, and is well below a client's patience with one node.
const briefCatchUp = time.Second

func (p *Plane) waitApplied(ctx context.Context, index uint64) error {
	_, err := p.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= index })
	if errors.Is(err, replica.ErrStopped) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

// Current is a linearizable read: the state at or after the moment of the call.
func (p *Plane) Current(ctx context.Context) (*fsm.State, error) {
	if err := p.CatchUp(ctx); err != nil {
		return nil, err
	}
	s := p.State()
	if !s.Initialised() {
		return nil, p.empty(s)
	}
	return s, nil
}

// empty says why there is no cluster in a state: there is none, or this node has just started, has the cluster's events on its disk, and applies its log.
func (p *Plane) empty(s *fsm.State) error {
	if err := p.Replica.Complete(s); err != nil {
		return fmt.Errorf("%w: this node has just started: %w", ErrUnavailable, err)
	}
	return ErrUninitialised
}

// leased asks this node's own state, whose word counts only under a lease: without one a revocation may have passed it by.
func (p *Plane) leased(ok func(*fsm.State) bool) bool {
	l := p.Lease() // first
	s := p.State()
	return ok(s) && p.Serves(s) && l.Valid() // last: reads the clock
}

// Authorize asks this node's state under its lease, else the leader's present one, whether a caller may do something; and whether this node can, for what needs the master.
func (p *Plane) Authorize(ctx context.Context, c policy.Principal, a fsm.Action, on fsm.Resource) error {
	policy.Note(ctx, a)
	if !p.leased(func(s *fsm.State) bool { return policy.Authorize(s, c, a, on) == nil }) {
		if _, err := p.CurrentFor(ctx, c, a, on); err != nil {
			return err
		}
	}
	if a.Deed().Has(fsm.NeedsMaster) {
		return p.MayUse(p.State())
	}
	return nil
}

// CurrentFor is the leader's present state, for a caller who may do something.
func (p *Plane) CurrentFor(ctx context.Context, c policy.Principal, a fsm.Action, on fsm.Resource) (*fsm.State, error) {
	policy.Note(ctx, a)
	s, err := p.Current(ctx)
	if err != nil {
		return nil, err
	}
	return s, policy.Authorize(s, c, a, on)
}

// AuthorizeHere takes a yes of this node's own state for enough, lease or not, and asks the leader only before a no.
// It is for status, metrics and the switches of a mount, which must answer without a quorum: a credential that was revoked elsewhere
// may still read those at a node that is cut off, and nothing else.
func (p *Plane) AuthorizeHere(ctx context.Context, c policy.Principal, a fsm.Action) error {
	policy.Note(ctx, a)
	if policy.Authorize(p.State(), c, a, fsm.Resource{}) == nil {
		return nil
	}
	_, err := p.CurrentFor(ctx, c, a, fsm.Resource{})
	return err
}

// Serves reports whether this process may rely on its leases, under a state. The leader does not wait for a drained node, a sealed process, a stale
// clone or a removed member, so those must ask it instead.
func (p *Plane) Serves(s *fsm.State) bool { return s.Serves(p.Node, p.Boot) }

// Page sizes of every list.
const (
	defaultPage = 100
	MaxPage     = 1000
)

// PageSize is how many entries a page has for a caller who asks for n; 0: a hundred.
func PageSize(n int) (int, error) {
	switch {
	case n == 0:
		return defaultPage, nil
	case n < 0 || n > MaxPage:
		return 0, fmt.Errorf("%w: a page of %d; use 1 to %d", ErrInvalid, n, MaxPage)
	}
	return n, nil
}

// Known is nil for a caller whom this node's own state knows and has not revoked. That state may be behind: it decides who gets a place at the port,
// and never a right.
func (p *Plane) Known(c policy.Principal) error { return policy.Identify(p.State(), c) }

// Key returns a catalog entry, for a caller who may read it: from this node's own state where that may be shown. What it would refuse, or does not know,
// the leader is asked about.
func (p *Plane) Key(ctx context.Context, c policy.Principal, name fsm.KeyName) (fsm.Key, uint64, error) {
	policy.Note(ctx, fsm.ReadKey)
	if s, ok := p.Local(name); ok {
		if k := s.KeyRecord(name); policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Key: k}) == nil {
			return *k, s.Applied(), nil
		}
	}
	s, err := p.Current(ctx)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	k := s.KeyRecord(name)
	if err := policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Name: name, Key: k}); err != nil {
		return fsm.Key{}, 0, err
	}
	if k == nil {
		return fsm.Key{}, 0, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, name)
	}
	return *k, s.Applied(), nil
}

// MaxFilter bounds a filter's lists, each of which is looked through for every key.
const MaxFilter = 64

// ErrBehind: this node has not applied what the caller has already seen elsewhere; another one may have.
var ErrBehind = errors.New("this node is behind")

// askLeaderAfter is how long AwaitIndex waits before it asks the leader whether the index exists. A healthy follower hears of a
// commit within 50 ms without a question, so the leader is asked only where something is wrong.
const askLeaderAfter = 150 * time.Millisecond

// Applied is the index of this node's state.
func (p *Plane) Applied() uint64 { return p.State().Applied() }

// AwaitIndex returns when this node's state has applied index, a consistency token that the caller got from some node. It waits
// as long as ctx allows, with a margin for the answer; then the error is ErrBehind and names both indexes. An index that the
// leader has not committed came from no node of this cluster: ErrInvalid, without waiting any longer.
func (p *Plane) AwaitIndex(ctx context.Context, index uint64) error {
	if p.Applied() >= index {
		return nil
	}
	if s := p.State(); !s.Initialised() {
		return p.empty(s)
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	early, stop := context.WithTimeout(ctx, askLeaderAfter)
	err := p.waitApplied(early, index)
	stop()
	if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return p.behind(ctx, index, err)
	}
	committed, asked := p.Proposer.ReadIndex(ctx)
	if asked == nil && committed < index {
		return fmt.Errorf("%w: the request demands index %d, but this cluster's log ends at %d: the index comes from another cluster, or from before a restore", ErrInvalid, index, committed)
	}
	// It exists, or nobody knows: this node may still be the first to hear of it.
	if err := p.behind(ctx, index, p.waitApplied(ctx, index)); err != nil {
		return errors.Join(err, asked)
	}
	return nil
}

// behind says, of a wait that failed, how far this node is.
func (p *Plane) behind(ctx context.Context, index uint64, err error) error {
	if err == nil || ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%w: node %s has applied index %d, the request demands %d", ErrBehind, p.Node, p.Applied(), index)
}
