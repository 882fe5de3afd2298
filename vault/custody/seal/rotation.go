package seal

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// stragglersTime is how long a majority that has the new master waits for the other nodes. Those are sealed once the first key is rewrapped.
	stragglersTime = 30 * time.Second
	// turnTime is how long a node waits for each one before it, when the rewrapping stands still.
	turnTime = 5 * time.Second
	// stuckPause is how long a node waits before it tries again what it could not rewrap.
	stuckPause = 30 * time.Second
	// batchBytes bounds the wrapped keys of one entry, so that it delays no other.
	batchBytes = 128 << 10
	// tryTime is how long another node has to open a batch. One that takes longer is not asked again in this pass.
	tryTime = 10 * time.Second
)

// rotation is this node's part in rotating the master. Every node that has the new generation can do all of it, and the state says what is left.
type rotation struct {
	k      *Keeper
	open   atomic.Bool                        // the token has the former generation, to rewrap from
	signer atomic.Pointer[ed25519.PrivateKey] // of the master that was installed last

	// last is the progress that was seen last, and since when; they are React's alone.
	last  uint64
	since time.Duration

	again   atomic.Int64          // no pass before this time, by Elapsed
	trouble atomic.Pointer[error] // why this node could not do its part

	working, ending, retiring atomic.Bool
}

// install gives the token a master, with the former generation beside it while keys are wrapped under that. It returns the generation that is open. A token that
// cannot rewrap stays with the former one as long as that opens every key.
func (r *rotation) install(ctx context.Context, s *fsm.State, master *hsm.Master) (generation uint32, err error) {
	former, err := formerOf(s, master)
	if err != nil {
		return 0, err
	}
	defer former.Wipe()
	signer, err := ceremony.Rewrapper(master)
	if err != nil {
		return 0, err
	}
	if former != nil && !bytes.Equal(signer.Public().(ed25519.PublicKey), s.Rotation().Rewrapper) {
		return 0, errors.New("the dealing node has published a rewrapping key that does not match the new master key: somebody may have a " +
			"copy of it; keep the old shares, and restore a backup from before the rotation")
	}
	r.signer.Store(&signer)
	r.open.Store(false)
	r.trouble.Store(nil)
	err = r.k.cfg.Guard.ReplaceMaster(master.Generation-1, func() (hsm.Rewrapping, error) {
		generation = master.Generation
		if err := r.k.importMaster(ctx, s, master); err != nil || former == nil {
			return nil, err
		}
		var rewrapping hsm.Rewrapping
		err := whileBusy(ctx, func() (err error) {
			rewrapping, err = beginRewrap(ctx, r.k.cfg.Token, former, master)
			return err
		})
		if err == nil {
			r.open.Store(true)
			return rewrapping, nil
		}
		r.fail(fmt.Errorf("its HSM cannot rewrap keys: %w", err))
		if !s.Opens(former.Generation) {
			return nil, errors.Join(err, r.k.cfg.Token.Seal(ctx, true))
		}
		generation = former.Generation
		return nil, r.k.importMaster(ctx, s, former)
	})
	return generation, err
}

// underWay reports whether a key may be wrapped under the former generation.
func underWay(s *fsm.State) bool { return s.Rotation().Step(s).Wraps() }

// formerOf opens the generation before a master, if it is needed; else it is nil. The caller wipes it.
func formerOf(s *fsm.State, master *hsm.Master) (*hsm.Master, error) {
	if !underWay(s) {
		return nil, nil
	}
	former, err := ceremony.OpenFormer(master, s.Rotation().Former)
	if err == nil {
		err = hasChecks(former, s.Rotation().Check)
	}
	if err != nil {
		former.Wipe()
		return nil, fmt.Errorf("the new master does not open the former one; keep the old shares, and restore a backup from before the rotation: %w", err)
	}
	return former, nil
}

func beginRewrap(ctx context.Context, token hsm.Token, from, to *hsm.Master) (hsm.Rewrapping, error) {
	r, can := token.(hsm.Rewrapper)
	if !can {
		return nil, hsm.ErrUnsupported
	}
	return r.BeginRewrap(ctx, from, to)
}

func (r *rotation) fail(err error) {
	if before := r.trouble.Swap(&err); before == nil || (*before).Error() != err.Error() {
		r.k.log.Error("this node cannot do its part in rotating the master", "err", err)
	}
}

// react starts what the rotation needs of this node. It never blocks.
func (r *rotation) react(s *fsm.State) {
	plane, state := r.k.plane, s.Rotation()
	if state == nil {
		return
	}
	now := plane.Elapsed()
	if state.Last != r.last || !r.open.Load() {
		r.last, r.since = state.Last, now
	}
	switch {
	case r.open.Load() && !underWay(s):
		plane.Once(&r.ending, r.end)
	case r.open.Load() && now >= time.Duration(r.again.Load()) && r.k.MayUse(s) == nil && r.myTurn(s, now-r.since):
		plane.Once(&r.working, r.pass)
	case slices.Contains(state.Owing(s), plane.Node) && now >= time.Duration(r.again.Load()):
		plane.Once(&r.retiring, r.retire)
	}
}

// myTurn has one node work at a time: who worked last, else the others in the order of their names. Two at once would only waste work.
func (r *rotation) myTurn(s *fsm.State, still time.Duration) bool {
	ready, waiting := s.Rotation().Ready(s)
	place := slices.Index(ready, r.k.plane.Node)
	wait := time.Duration(place) * turnTime
	switch state := s.Rotation(); {
	case place < 0 || state.Begun == 0 && len(ready) <= len(waiting):
		return false
	case state.Begun == 0 && len(waiting) > 0:
		wait += stragglersTime
	case state.By == r.k.plane.Node:
		wait = 0
	case state.By != "":
		wait += turnTime
	}
	return still >= wait
}

// end destroys the former generation in the token when the last key has left it.
func (r *rotation) end(ctx context.Context) {
	if r.k.unsealing.Acquire(ctx, 1) != nil {
		return
	}
	defer r.k.unsealing.Release(1)
	if !underWay(r.k.plane.State()) {
		r.close()
	}
}

// close is for whoever holds unsealing.
func (r *rotation) close() {
	r.k.cfg.Guard.EndRewrapping()
	if r.open.Swap(false) {
		r.again.Store(0)
		r.trouble.Store(nil)
	}
}

// pass goes once through the catalog. A key that cannot be rewrapped is named in the status, and holds up no other.
func (r *rotation) pass(ctx context.Context) {
	s := r.k.plane.State()
	p := pass{rotation: r, generation: s.Cluster().MasterGeneration}
	ready, _ := s.Rotation().Ready(s)
	p.others = slices.DeleteFunc(ready, func(n fsm.NodeID) bool { return n == r.k.plane.Node })
	err := p.run(ctx)
	switch {
	case ctx.Err() != nil:
	case err != nil: // this node, or the cluster, is in no state to go on
		r.k.log.Warn("rewrapping is interrupted, and is taken up again", "err", err)
		r.again.Store(int64(r.k.plane.Elapsed() + time.Second))
	case p.stuck != nil:
		r.fail(p.stuck)
		r.again.Store(int64(r.k.plane.Elapsed() + stuckPause))
	}
}

type pass struct {
	*rotation
	generation uint32
	others     []fsm.NodeID // that have the new master, and answer
	batch      []hsm.WrappedKey
	former     []hsm.WrappedKey // the same keys before they were rewrapped
	bytes      int
	stuck      error // of the first key that could not be rewrapped
}

func (p *pass) run(ctx context.Context) error {
	for after := fsm.KeyName(""); ; {
		s := p.k.plane.State()
		if err := p.k.MayUse(s); err != nil {
			return err
		}
		keys := s.Keys("", after, fsm.MaxRewrapped)
		if len(keys) == 0 {
			return p.commit(ctx)
		}
		for _, key := range keys {
			for _, v := range key.Versions {
				if len(v.Blob) == 0 || v.Generation != p.generation-1 {
					continue
				}
				if err := p.add(ctx, guard.Wrapped(s.ClusterID(), key, v)); err != nil {
					return err
				}
			}
		}
		after = keys[len(keys)-1].Name
	}
}

func (p *pass) add(ctx context.Context, old hsm.WrappedKey) error {
	w, err := p.k.cfg.Guard.Rewrap(ctx, old)
	switch retry := control.RetryOf(err); {
	case errors.Is(err, hsm.ErrBusy) && len(p.batch) > 0: // the device may never last for a whole batch
		return errors.Join(err, p.commit(ctx))
	case retry == control.NotNow, retry == control.TimedOut, ctx.Err() != nil:
		return errors.Join(err, ctx.Err())
	case err != nil:
		p.skip(old, err)
		return nil
	}
	p.former = append(p.former, old)
	p.batch, p.bytes = append(p.batch, w), p.bytes+len(w.Blob)+len(w.Binding.PublicKey)
	if len(p.batch) < fsm.MaxRewrapped && p.bytes < batchBytes {
		return nil
	}
	return p.commit(ctx)
}

func (p *pass) skip(w hsm.WrappedKey, why error) {
	if p.stuck == nil {
		key, _ := p.k.plane.State().KeyByID(fsm.KeyID(w.Binding.KeyID))
		p.stuck = fmt.Errorf("key %s version %d is not rewrapped: %w", key.Name, w.Binding.Version, why)
	}
}

// commit replaces the batch in the state. The old form is gone then, so each key must first open in the other nodes' HSMs, which may be of another make.
func (p *pass) commit(ctx context.Context) error {
	bad := map[int]bool{}
	var busy error
	p.others = slices.DeleteFunc(p.others, func(n fsm.NodeID) bool {
		ctx, cancel := context.WithTimeout(ctx, tryTime)
		defer cancel()
		refused, err := control.Ask[[]int](ctx, p.k.plane, n, kindTry, p.batch)
		if errors.Is(err, hsm.ErrBusy) { // unlike a node that is away, it can answer soon
			busy = fmt.Errorf("node %s cannot try the rewrapped keys now: %w", n, err)
			return false
		}
		for _, i := range refused {
			if i >= 0 && i < len(p.batch) && !p.alreadyRejects(ctx, n, p.former[i]) {
				bad[i] = true
				p.skip(p.batch[i], fmt.Errorf("the key that this node's HSM rewrapped cannot be unwrapped by the HSM of node %s", n))
			}
		}
		if err != nil {
			p.k.log.Warn("rewrapped keys are no longer tried on a node; after the rotation use a key of each kind there, before you retire the former master", "peer", n, "err", err)
		}
		return err != nil
	})
	if busy != nil {
		return busy
	}
	cmd := fsm.RewrapKeys{Node: p.k.plane.Node, Generation: p.generation}
	for i, w := range p.batch {
		if !bad[i] {
			cmd.Versions = append(cmd.Versions, fsm.Rewrapped{Key: fsm.KeyID(w.Binding.KeyID), Version: fsm.Version(w.Binding.Version), Blob: w.Blob, MAC: w.MAC})
		}
	}
	p.batch, p.former, p.bytes = nil, nil, 0
	if s := p.k.plane.State(); len(cmd.Versions) == 0 && (s.Rotation().Begun != 0 || s.Rotation().Left(s) > 0) { // a catalog without keys needs an entry, too
		return nil
	}
	cmd.Signature = ed25519.Sign(*p.signer.Load(), cmd.Message())
	return p.k.plane.Tell(ctx, cmd)
}

// alreadyRejects reports whether a node's HSM also rejects a key as it is stored now. Such a node loses nothing when
// the key is rewrapped, so it must not hold up the rotation.
func (p *pass) alreadyRejects(ctx context.Context, n fsm.NodeID, stored hsm.WrappedKey) bool {
	rejects, _ := p.k.Rejects(ctx, n, stored) // without an answer, the key waits for the next pass
	if rejects {
		p.k.log.Warn("a node's HSM rejects a key both before and after rewrapping; only other nodes can use the key",
			"peer", n, "key_id", stored.Binding.KeyID, "version", stored.Binding.Version)
	}
	return rejects
}

// Rejects has a node's HSM open a wrapped key, and reports whether it finds the key invalid. An HSM that lacks the
// algorithm does not reject the key. An error means that the node could not try it.
func (k *Keeper) Rejects(ctx context.Context, n fsm.NodeID, w hsm.WrappedKey) (bool, error) {
	refused, err := control.Ask[[]int](ctx, k.plane, n, kindTry, []hsm.WrappedKey{w})
	return err == nil && len(refused) > 0, err
}

// try returns the places of the keys that this node's HSM takes for damaged.
func (r *rotation) try(ctx context.Context, batch []hsm.WrappedKey) (refused []int, err error) {
	if len(batch) > fsm.MaxRewrapped {
		return nil, fmt.Errorf("%w: %d keys, at most %d", control.ErrInvalid, len(batch), fsm.MaxRewrapped)
	}
	for i, w := range batch {
		switch _, err := r.k.cfg.Guard.Rewrap(ctx, w); {
		case errors.Is(err, hsm.ErrWrappedKey):
			refused = append(refused, i)
		case err != nil && !errors.Is(err, hsm.ErrUnsupported):
			return nil, err
		}
	}
	return refused, nil
}

// retire erases the former generation from token and disk, and gives the receipt. Sealed nodes and the witness do it, too.
func (r *rotation) retire(ctx context.Context) {
	state := r.k.plane.State().Rotation()
	if state.Retired == 0 {
		return // the next rotation has begun, and its end erases more
	}
	err := r.dropFormer(ctx, state.From)
	var how fsm.Erasure
	if err == nil {
		how, err = r.k.cfg.Erase(ctx, state.Retired)
	}
	if err == nil {
		err = r.k.plane.Tell(ctx, fsm.RecordRetirement{Node: r.k.plane.Node, Boot: r.k.plane.Boot, Generation: state.From, Erasure: how})
	}
	if err == nil {
		r.trouble.Store(nil)
	} else if ctx.Err() == nil {
		r.fail(fmt.Errorf("the former master is not erased yet: %w", err))
		r.again.Store(int64(r.k.plane.Elapsed() + time.Second))
	}
}

// dropFormer makes sure that the token has no generation up to former, neither open nor kept.
func (r *rotation) dropFormer(ctx context.Context, former uint32) error {
	if err := r.k.unsealing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.k.unsealing.Release(1)
	if !underWay(r.k.plane.State()) {
		r.close()
	}
	if err := r.k.restarts.dropUpTo(former); err != nil {
		return err
	}
	switch {
	case r.k.Holds() && r.k.generation.Load() > former:
		return nil // its import has replaced what was kept
	case r.k.Holds():
		return errors.New("it is still being sealed")
	case r.k.cfg.Mode == Persistent:
		if kept, err := r.k.cfg.Token.RestoreMaster(ctx); err == nil && kept.Generation > former {
			return r.k.cfg.Token.Seal(ctx, false)
		} else if err != nil && !errors.Is(err, hsm.ErrNoMaster) {
			return err
		}
	}
	return r.k.cfg.Token.Seal(ctx, true)
}

// RotationTrouble says why this node could not do its part in rotating the master; empty if there is nothing to say.
func (k *Keeper) RotationTrouble() string {
	if err := k.rotation.trouble.Load(); err != nil {
		return (*err).Error()
	}
	return ""
}

// Progress is how far the latest rotation has come.
type Progress struct {
	fsm.Rotation
	Step    fsm.Step
	Left    int          // versions that are still to be rewrapped
	Waiting []fsm.NodeID // serving nodes of the roster that lack the new master
	Owing   []fsm.NodeID // members whose receipt is missing
}

// ProgressOf returns it; nil if the master was never rotated.
func ProgressOf(s *fsm.State) *Progress {
	r := s.Rotation()
	if r == nil {
		return nil
	}
	_, waiting := r.Ready(s)
	return &Progress{Rotation: *r, Step: r.Step(s), Left: r.Left(s), Waiting: waiting, Owing: r.Owing(s)}
}

// Retire orders the former generation to be erased, and returns how far that is.
func (k *Keeper) Retire(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.RetireMaster) (*Progress, uint64, error) {
	r, err := k.plane.Order(ctx, c, id, cmd)
	if err != nil {
		return nil, 0, err
	}
	return ProgressOf(k.plane.State()), r.Index, nil
}
