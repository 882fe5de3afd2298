package seal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// Config of a Keeper. Every field is needed unless it says otherwise.
type Config struct {
	Control *control.Plane
	Token   hsm.Token
	Guard   *guard.Guard
	// Mode is Ceremony if empty. RestartFile is where Peers keeps the master; in the other modes it may be empty.
	Mode        Mode
	RestartFile string
	Boot        Boot // its ID is Control.Boot; needed for Peers only
	// InconsistentFile keeps the finding of inconsistent shares over a restart. Empty: it is kept in memory only.
	InconsistentFile string
	// Erase returns when nothing on this node's disk opens a state from before an index.
	Erase func(ctx context.Context, through uint64) (fsm.Erasure, error)
	// Sealed is called in the background when this node obeys a seal order.
	Sealed func(context.Context)
	// Held says why this node must serve no key although it is unsealed; nil if it may.
	Held func() error
}

// Keeper keeps the seal of a node: it says whether this process may use the cluster's master, and takes part in the ceremonies that make and open it.
type Keeper struct {
	verdicts verdicts
	cfg      Config
	plane    *control.Plane
	log      *slog.Logger

	unsealedAt atomic.Uint64         // index at which this process reported its unseal; 0 while sealed
	generation atomic.Uint32         // of the master that it has open
	loss       atomic.Pointer[error] // why the token sealed itself, until the next unseal or seal order
	losses     atomic.Uint64

	unsealing *semaphore.Weighted // one seal, unseal or restore at a time
	gathering gathering           // shares for the open unseal ceremony; whoever holds unsealing touches it

	hybridKey atomic.Pointer[fsm.HybridKey] // nil until the token has given it

	cards    mailbox
	deals    *dealCheck
	dealer   dealer
	rotation rotation
	restarts restarts
	escrow   escrow

	// Work that is under way and need not be started again.
	sealing, restoring, reporting, publishingKey atomic.Bool
}

// New makes a keeper and starts nothing.
func New(cfg Config) *Keeper {
	cfg.Mode = cmp.Or(cfg.Mode, Ceremony)
	k := &Keeper{cfg: cfg, plane: cfg.Control, log: cfg.Control.Logger, unsealing: semaphore.NewWeighted(1)}
	k.deals = loadDealCheck(k.plane, cfg.InconsistentFile)
	k.dealer = dealer{plane: k.plane, deals: k.deals, token: cfg.Token, mode: cfg.Mode, log: k.log, dealing: map[fsm.CeremonyID]*dealing{}}
	k.rotation.k, k.restarts.k, k.escrow.k = k, k, k
	k.restarts.look, k.escrow.keys = make(chan struct{}, 1), map[fsm.NodeID]*kept{}
	control.Handle(k.plane, kindConsent, k.dealer.receiveConsent)
	control.HandleClient(k.plane, kindTry, k.rotation.try)
	control.HandleFrom(k.plane, kindBeat, k.escrow.hear)
	control.HandleFrom(k.plane, kindReturn, k.escrow.giveBack)
	control.Handle(k.plane, kindHears, k.escrow.hears)
	control.HandleFrom(k.plane, kindStandIn, k.standIn)
	control.Handle(k.plane, kindShare, k.receiveShare)
	control.Handle(k.plane, kindCards, k.cards.collect)
	control.Handle(k.plane, kindView, k.signView)
	control.Handle(k.plane, kindEntropy, func(ctx context.Context, e deliveredEntropy) (struct{}, error) {
		return struct{}{}, k.dealer.receiveEntropy(ctx, e)
	})
	return k
}

// Run opens a master that the token kept, and looks after restart keys. All else begins with a state or a call.
func (k *Keeper) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return k.restore(ctx) })
	g.Go(func() error { return k.restarts.run(ctx) })
	return g.Wait()
}

// React does what a state demands of this node: seal, deal, rewrap, forget shares that nobody needs. It never blocks.
func (k *Keeper) React(s *fsm.State) {
	k.obeySeal(s)
	k.NoticeLoss()
	k.dealer.followDealing(s)
	k.forgetShares()
	k.deals.dropSuperseded()
	k.reportGeneration(s)
	k.reportHybridKey(s)
	k.rotation.react(s)
}

// Holds reports whether this process has unsealed itself and has not been sealed since. Whether it may use its master says MayUse.
func (k *Keeper) Holds() bool { return k.unsealedAt.Load() != 0 }

// Unsealed says whether this process may use its master under a state. A seal order is state, so the guard's second check sees
// it at once; that the HSM closes its master session a moment later is housekeeping.
func (k *Keeper) Unsealed(s *fsm.State) error {
	at := k.unsealedAt.Load()
	if at == 0 && k.loss.Load() != nil {
		return fmt.Errorf("%w: the HSM of node %s lost its master; when it is back custodians unseal with: conclave unseal", hsm.ErrSealed,
			k.plane.Node)
	}
	if at != 0 && k.replaced(s, at) {
		return fmt.Errorf("%w: this process no longer serves as node %s: the node was removed, or another process was unsealed on a copy of its data; stop this process", hsm.ErrSealed, k.plane.Node)
	}
	if at == 0 || s.Cluster().SealedAt > at {
		return fmt.Errorf("%w: node %s; custodians unseal it with: conclave unseal", hsm.ErrSealed, k.plane.Node)
	}
	if k.outdated(s) {
		return fmt.Errorf("%w: node %s lacks the new master; custodians give it with: conclave unseal", hsm.ErrSealed, k.plane.Node)
	}
	return nil
}

// outdated reports that keys are wrapped under a later generation than this process has.
func (k *Keeper) outdated(s *fsm.State) bool {
	generation := k.generation.Load()
	return !s.Opens(generation) && generation < s.Cluster().MasterGeneration
}

// replaced reports that a state, which is not older than this process's unseal at an index, has another process serve as the node, or none.
func (k *Keeper) replaced(s *fsm.State, at uint64) bool {
	boot, _ := s.Incumbent(k.plane.Node)
	return s.Applied() >= at && boot != k.plane.Boot
}

// drainTime bounds how long operations under way may delay the closing of the master session. Their results are refused by the
// second check anyway.
const drainTime = 10 * time.Second

// obeySeal closes the master session after a seal order that came later than this process's unseal, when this node was ordered to leave or lacks the new master, and when
// the process was replaced. A node that leaves does not wait until it has left: it may not hear of that.
func (k *Keeper) obeySeal(s *fsm.State) {
	at := k.unsealedAt.Load()
	self, _ := s.Node(k.plane.Node)
	ordered, replaced := s.Cluster().SealedAt > at || self.RemovedAt > at, k.replaced(s, at)
	if at == 0 || !ordered && !replaced && !k.outdated(s) {
		return
	}
	k.plane.Once(&k.sealing, func(ctx context.Context) {
		if k.unsealing.Acquire(ctx, 1) != nil {
			return // the process ends; the next one destroys a kept master that is older than the order
		}
		defer k.unsealing.Release(1)
		outdated := k.outdated(s)
		if !ordered && !replaced && !outdated || !k.unsealedAt.CompareAndSwap(at, 0) {
			return // somebody else did, or it has the new master by now
		}
		if replaced && !ordered { // an order has ended its ceremony, and forgetShares sees that; shares may have come for the next one already
			k.gathering.reset("")
		}
		k.loss.Store(nil)
		k.cfg.Guard.Purge()
		k.plane.Background(k.cfg.Sealed)
		ctx, cancel := context.WithTimeout(ctx, drainTime)
		defer cancel()
		defer k.rotation.close()
		if err := k.cfg.Token.Seal(ctx, ordered || outdated); err != nil { // a kept master may be the other process's, too
			k.log.Error("the HSM did not seal; the guard refuses every use", "err", err)
			return
		}
		if replaced {
			k.log.Error("sealed: this process no longer serves as the node: the node was removed, or another process was unsealed on a copy of its data; stop this process", "index", s.Applied())
			return
		}
		if !ordered {
			k.log.Error("sealed: keys are wrapped under a new master, which this node lacks; custodians give it with: conclave unseal")
			return
		}
		k.log.Info("sealed by order", "index", max(s.Cluster().SealedAt, self.RemovedAt))
	})
}

// forgetShares wipes shares that wait for an unseal which is over: expired, aborted, or done without them.
func (k *Keeper) forgetShares() {
	if !k.unsealing.TryAcquire(1) { // somebody is at it; the next look comes soon
		return
	}
	defer k.unsealing.Release(1)
	if len(k.gathering.shares) == 0 {
		return
	}
	// The present state, not one from before the lock: a share may have been taken for a ceremony that opened since.
	if c, open := k.plane.State().Ceremonies().Open(fsm.PurposeUnseal); !open || c.ID != k.gathering.ceremony {
		k.gathering.reset("")
	}
}

// restore opens a master that the token kept (seal: persistent), once this node knows that no seal order forbids it. In the other modes it destroys what the token kept before that was set.
func (k *Keeper) restore(ctx context.Context) error {
	once := k.restoreOnce
	if k.cfg.Mode != Persistent {
		once = k.forgetKept
	}
	told := ""
	for {
		err := once(ctx)
		switch {
		case err == nil, errors.Is(err, hsm.ErrNoMaster):
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
		if text := err.Error(); text != told { // a device may be away for days
			k.log.Info("whether the HSM has kept a master is not settled yet", "err", err)
			told = text
		}
		if errors.Is(err, errRewrapping) { // opening a kept master is dear on a device
			_, _ = k.plane.Replica.WaitFor(ctx, func(s *fsm.State) bool { return !underWay(s) })
		}
		select {
		case <-time.After(control.LookAgain):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (k *Keeper) forgetKept(ctx context.Context) error {
	if err := k.unsealing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.unsealing.Release(1)
	if k.Holds() {
		return nil // an unseal keeps only what is to be kept
	}
	return k.cfg.Token.Seal(ctx, true)
}

// errRewrapping: a kept master alone does not open every key yet.
var errRewrapping = errors.New("the master is being rotated: this node serves again when another one has rewrapped all keys, or when custodians unseal it")

func (k *Keeper) restoreOnce(ctx context.Context) error {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return err
	}
	if err := k.unsealing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.unsealing.Release(1)
	if k.Unsealed(s) == nil {
		return nil // custodians were faster
	}
	kept, err := k.cfg.Token.RestoreMaster(ctx)
	if err != nil {
		return err
	}
	if kept.ClusterID != s.Cluster().ID || !s.Opens(kept.Generation) || s.Cluster().SealedAt > kept.UnsealedAt {
		k.log.Info("the master that the HSM kept is out of date and was destroyed; custodians must unseal", "sealed_at", s.Cluster().SealedAt)
		return k.cfg.Token.Seal(ctx, true)
	}
	if kept.Generation == s.Cluster().MasterGeneration && underWay(s) { // a token gives no master out, so the former one cannot be opened with it
		return errors.Join(errRewrapping, k.cfg.Token.Seal(ctx, false))
	}
	return k.reportUnsealed(ctx, s, kept.Generation, "")
}

// MayUse says whether this node may use its master under a state. An order to drain is state like a seal order, and so is who serves as the node: the
// guard's second check sees it at once, whatever lease the node still holds.
func (k *Keeper) MayUse(s *fsm.State) error {
	if at := k.unsealedAt.Load(); at != 0 && s.Cluster().SealedAt <= at && k.plane.Serves(s) && !k.outdated(s) {
		if err := k.plane.Replica.Complete(s); err != nil {
			return fmt.Errorf("%w: node %s: %w", guard.ErrNoLease, k.plane.Node, err)
		}
		return k.cfg.Held()
	}
	if n, _ := s.Node(k.plane.Node); n.Witness {
		return fmt.Errorf("%w: %w", guard.ErrNoLease, control.WitnessError(s, n.ID))
	}
	if at := s.DrainedAt(k.plane.Node); at != 0 {
		return fmt.Errorf("%w: node %s was drained at index %d; call another node", guard.ErrNoLease, k.plane.Node, at)
	}
	if err := k.Unsealed(s); err != nil {
		return err
	}
	// This state is older than the unseal, so the present leases do not vouch for it.
	return fmt.Errorf("%w: node %s is still completing its unseal; try again", guard.ErrNoLease, k.plane.Node)
}

// Ready says why this node does not serve keys right now; nil if it does. It asks nobody.
func (k *Keeper) Ready() error {
	k.NoticeLoss()
	if err := k.MayUse(k.plane.State()); err != nil {
		return err
	}
	if !k.plane.Lease().Valid() {
		return guard.ErrNoLease
	}
	return nil
}

// A token may lose its master by itself: it was taken out, or its device restarted. The token refuses every use from that moment;
// here the node learns of it, says so, and can be unsealed again by the ceremony, or restores the master that its token kept.

// NoticeLoss looks whether the token still has the master that this node reported. It waits for nobody: while a seal, unseal or
// restore is under way, that one decides.
func (k *Keeper) NoticeLoss() {
	if k.unsealedAt.Load() == 0 || !k.unsealing.TryAcquire(1) {
		return
	}
	defer k.unsealing.Release(1)
	k.noticeLossLocked()
}

// noticeLossLocked is NoticeLoss for callers that hold unsealing. While a master is imported the token has none for a moment, and that is no loss.
func (k *Keeper) noticeLossLocked() {
	at := k.unsealedAt.Load()
	if at == 0 || k.plane.State().Cluster().SealedAt > at {
		return // sealed, or about to be by order: obeySeal has more to do
	}
	_, err := k.cfg.Token.Master()
	if !errors.Is(err, hsm.ErrSealed) {
		return
	}
	k.losses.Add(1)
	k.loss.Store(&err)
	k.unsealedAt.Store(0)
	k.log.Error("the HSM has no master any more; this node is sealed, check the HSM. If the node stays sealed when it is back, unseal "+
		"with: conclave unseal", "err", err)
	k.cfg.Guard.Purge()
	k.rotation.open.Store(false) // it went with the master
	if k.cfg.Mode == Persistent {
		k.plane.Once(&k.restoring, func(ctx context.Context) {
			if err := k.restore(ctx); err != nil && ctx.Err() == nil {
				k.log.Error("the kept master is not opened", "err", err)
			}
		})
	}
}

// Losses counts how often the token has lost its master key in this process.
func (k *Keeper) Losses() uint64 { return k.losses.Load() }

// SealedBy says in a few words why this node is sealed, if nobody ordered it; empty: it is not, or somebody did.
func (k *Keeper) SealedBy() string {
	if _, err := k.cfg.Token.Master(); errors.Is(err, hsm.ErrLost) {
		return err.Error() // the present one, which may not be the first
	}
	if err := k.loss.Load(); err != nil && k.unsealedAt.Load() == 0 {
		return fmt.Sprintf("the HSM had lost its master and is back: %v", *err)
	}
	return ""
}
