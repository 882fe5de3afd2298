package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
)

const (
	// DefaultEraseEvery is the least time between two rolls: each costs a snapshot, and two changes in the device.
	DefaultEraseEvery = 10 * time.Minute
	// eraseAgain is the pause after a roll has failed.
	eraseAgain = 2 * time.Second
	// erasePoll is how often a roll looks at what it waits for.
	erasePoll = 100 * time.Millisecond
	// forgetAfter is how long data keys of a destroyed epoch stay in memory, for reads that were under way.
	forgetAfter = time.Minute
)

// ErrNoKeyring: raft's storage is not sealed by a store.Keyring, so nothing can be erased from it.
var ErrNoKeyring = errors.New("cluster: this node's storage has no key to rotate")

// Erased says what a node has erased: nothing on its disk or in its token opens a state or an entry from before the index Through. Epoch is that of the storage key since then.
type Erased struct {
	Through uint64
	Epoch   uint32
}

// Eraser removes old states and entries from this node's disk for good, by rolling the storage key. A roll needs neither a leader nor any other node. DESIGN.md has its steps.
type Eraser struct {
	node *Node
	ring *store.Keyring // nil: see ErrNoKeyring

	cut     atomic.Uint64 // entries up to this one are applied, and must not be stored again
	done    atomic.Pointer[Erased]
	wanted  atomic.Uint64
	trouble atomic.Pointer[error]
	asked   chan struct{}
	erased  *signal
}

// newEraser reads what earlier rolls have noted. It counts only while the snapshot that it was made with is there, or a later one.
func newEraser(n *Node) (*Eraser, error) {
	e := &Eraser{node: n, asked: make(chan struct{}, 1), erased: newSignal()}
	e.done.Store(&Erased{})
	if e.ring, _ = n.cfg.Sealer.(*store.Keyring); e.ring == nil {
		return e, nil
	}
	cut, err := n.disk.sealed.GetUint64(store.KeyCut)
	if err != nil && !store.Absent(err) {
		return nil, err
	}
	through, err := n.disk.sealed.GetUint64(store.KeyErased)
	if err != nil && !store.Absent(err) {
		return nil, err
	}
	snapshot, err := latest(n.disk.snapshots)
	if err != nil {
		return nil, err
	}
	if snapshot.Index < cut { // the others are going to send older entries again
		return e, errors.Join(n.disk.sealed.SetUint64(store.KeyErased, 0), n.disk.sealed.SetUint64(store.KeyCut, 0))
	}
	e.cut.Store(cut)
	e.done.Store(&Erased{Through: through, Epoch: e.ring.Epoch()})
	return e, nil
}

// Done is the result of the last roll, also of an earlier process.
func (e *Eraser) Done() Erased { return *e.done.Load() }

// Trouble says why the roll that is wanted has failed so far; nil if none has.
func (e *Eraser) Trouble() error {
	if err := e.trouble.Load(); err != nil {
		return *err
	}
	return nil
}

// Erase returns when nothing on this node's disk or in its token opens a state or an entry from before the index through. It waits until the node has applied that
// index, and until a roll is due: Config.EraseEvery after the last one of this process. One roll serves all who wait. A roll that fails is tried again, so the only errors
// are those of ctx, ErrStopped and ErrNoKeyring. The roll goes on when ctx ends.
func (e *Eraser) Erase(ctx context.Context, through uint64) (Erased, error) {
	if e.ring == nil {
		return Erased{}, ErrNoKeyring
	}
	for {
		rolled := e.erased.Wait()
		if done := e.Done(); done.Through >= through {
			return done, nil
		}
		for { // the lowest index that is wanted begins a roll, which erases all that has been applied by then
			was := e.wanted.Load()
			if was > e.Done().Through && was <= through || e.wanted.CompareAndSwap(was, through) {
				break
			}
		}
		poke(e.asked)
		select {
		case <-rolled:
		case <-e.node.stopped:
			return Erased{}, ErrStopped
		case <-ctx.Done():
			return Erased{}, errors.Join(ctx.Err(), e.Trouble())
		}
	}
}

// loop rolls when it is wanted and due.
func (e *Eraser) loop(ctx context.Context) error {
	var last time.Time
	var forget <-chan time.Time
	for cfg := &e.node.cfg; ; {
		var again <-chan time.Time
		switch wanted := e.wanted.Load(); {
		case wanted <= e.Done().Through:
		case cfg.Applied() < wanted, !last.IsZero() && time.Since(last) < cfg.EraseEvery && !cfg.EraseNow():
			again = time.After(erasePoll)
		case e.try(ctx):
			last, forget = time.Now(), time.After(forgetAfter)
		default:
			if forget = nil; !pause(ctx, eraseAgain) { // records may need both epochs now
				return nil
			}
			continue
		}
		select {
		case <-e.asked:
		case <-again:
		case <-forget:
			e.ring.Forget()
		case <-ctx.Done():
			return nil
		}
	}
}

// try rolls once, and says what came of it.
func (e *Eraser) try(ctx context.Context) bool {
	began := time.Now()
	done, err := e.roll(ctx)
	if err == nil {
		e.node.log.Info("the storage key was rolled: older states and entries are erased", "epoch", done.Epoch, "index", done.Through, "took", time.Since(began))
		e.trouble.Store(nil)
		e.done.Store(&done)
		e.erased.Broadcast()
		return true
	}
	err = fmt.Errorf("this node has not erased destroyed keys from its disk yet: %w; it retries automatically, and needs its HSM and "+
		"space for a snapshot", err)
	if before := e.trouble.Swap(&err); ctx.Err() == nil && (before == nil || (*before).Error() != err.Error()) {
		e.node.log.Warn("the storage key was not rolled", "err", err)
	}
	return false
}

// roll may end at any step, by an error or a crash: the device holds every epoch that a record needs, and the next roll goes on from there.
func (e *Eraser) roll(ctx context.Context) (Erased, error) {
	for {
		// The index is read first. So all that comes before it was written under an epoch that this round destroys, if the next one is fresh.
		through := max(e.node.cfg.Applied(), e.cut.Load())
		e.cut.Store(through)
		fresh, err := e.ring.Advance(ctx)
		if err != nil {
			return Erased{}, err
		}
		for _, step := range []func(context.Context, uint64) error{e.snapshot, e.cutLog, e.keepOneSnapshot} {
			if err := step(ctx, through); err != nil {
				return Erased{}, err
			}
		}
		if err := e.node.disk.sealed.Reseal(ctx, e.ring.Stale); err != nil {
			return Erased{}, err
		}
		if err := e.ring.Retire(ctx); err != nil {
			return Erased{}, err
		}
		// The round that finishes an interrupted roll proves nothing: freed pages may hold old entries under its epoch. Another one follows.
		if fresh {
			return Erased{Through: through, Epoch: e.ring.Epoch()}, e.node.disk.sealed.SetUint64(store.KeyErased, through)
		}
	}
}

// snapshot sees to it that there is one at the index or later.
func (e *Eraser) snapshot(ctx context.Context, through uint64) error {
	r, err := e.node.running()
	if err != nil {
		return err
	}
	if err := e.quiet(ctx); err != nil {
		return err
	}
	// Nothing is new to raft if this process has applied nothing since it started from a snapshot. That one will do.
	if _, err := e.node.futures.await(ctx, func() raft.Future { return r.Snapshot() }); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("taking a snapshot: %w", err)
	}
	snapshot, err := latest(e.node.disk.snapshots)
	if err == nil && snapshot.Index < through {
		err = fmt.Errorf("the latest snapshot ends at index %d, before %d", snapshot.Index, through)
	}
	return err
}

// quiet waits for a moment at which no snapshot is being written. It always pauses: a snapshot is named by index and millisecond, and the next must not get the same name.
func (e *Eraser) quiet(ctx context.Context) error {
	for pause(ctx, 2*time.Millisecond) {
		if !e.node.disk.snapshots.Writing() {
			return nil
		}
	}
	return ctx.Err()
}

// cutLog deletes the entries before the index. Later ones stay for followers that are a little behind.
func (e *Eraser) cutLog(ctx context.Context, through uint64) error {
	d := e.node.disk
	if err := d.sealed.SetUint64(store.KeyCut, through); err != nil {
		return err
	}
	for ctx.Err() == nil {
		first, err := d.logs.FirstIndex()
		if err != nil || first == 0 || first >= through {
			return err
		}
		if err := d.logs.DeleteRange(first, min(first+store.DeleteStep, through)-1); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// keepOneSnapshot removes all snapshots but the latest, and seals that one again if it needs the epoch before.
func (e *Eraser) keepOneSnapshot(ctx context.Context, through uint64) error {
	snapshots := e.node.disk.snapshots
	if err := e.quiet(ctx); err != nil { // one that began under the epoch before is listed after this
		return err
	}
	all, err := snapshots.List()
	if err != nil {
		return err
	}
	if len(all) == 0 || all[0].Index < through {
		return fmt.Errorf("the snapshot at index %d is gone", through)
	}
	stale, err := snapshots.Stale(all[0].ID, e.ring.Stale) // first: it is read through before the others go
	if err != nil {
		return fmt.Errorf("reading snapshot %s: %w", all[0].ID, err)
	}
	for _, old := range all[1:] {
		if err := snapshots.Remove(old.ID); err != nil {
			return err
		}
	}
	if !stale {
		return nil
	}
	if err := snapshots.Copy(all[0].ID); err != nil {
		return fmt.Errorf("sealing snapshot %s again: %w", all[0].ID, err)
	}
	return snapshots.Remove(all[0].ID)
}

// trim takes the entries that a roll has cut off out of a leader's request. A leader that missed an answer sends them again. Raft would refuse them, because their predecessor
// is deleted, and the leader would go back further for ever. This node has applied all of them, so they count as received.
func (e *Eraser) trim(q *raft.AppendEntriesRequest) {
	cut := e.cut.Load()
	if cut == 0 || q.PrevLogEntry > cut {
		return
	}
	for len(q.Entries) > 0 && q.Entries[0].Index <= cut {
		q.Entries = q.Entries[1:]
	}
	q.PrevLogEntry, q.PrevLogTerm = 0, 0 // raft compares nothing then
}

// hasCut reports whether a roll has shortened this node's log.
func (e *Eraser) hasCut() bool { return e.cut.Load() > 0 }
