package seal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

const (
	// beatEvery is how often a process tells those who keep its restart key that it lives, and how long it waits for each.
	beatEvery = time.Second
	// silence is how long no node must have heard a process before another one gets its restart key.
	silence = 3 * beatEvery
	// askEvery is how often a sealed node asks for it.
	askEvery = 250 * time.Millisecond
	// maxRestartFile is more than a restart file has.
	maxRestartFile = 2048
)

// restarts is this node's own restart key and file (seal: peers).
type restarts struct {
	k    *Keeper
	look chan struct{} // the key has changed

	mu   sync.Mutex
	file *ceremony.RestartFile // as the disk has it; nil: there is none
	key  *ceremony.RestartKey  // nil: this process does not have it
	why  string                // this node is sealed although it has restarted with seal: peers, or cannot restart so
}

// run keeps the file and hands out the key while this node is unsealed, and gets the master back while it is not.
func (r *restarts) run(ctx context.Context) error {
	r.load()
	defer r.leave(ctx)
	for {
		next := time.NewTimer(r.pause())
		r.k.escrow.prune()
		if file, key := r.own(); file != nil {
			r.tend(ctx, *file, key)
		}
		r.beat(ctx, false)
		select {
		case <-next.C:
		case <-r.look:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *restarts) pause() time.Duration {
	if file, key := r.own(); file != nil && key == nil {
		return askEvery
	}
	return beatEvery
}

func (r *restarts) own() (*ceremony.RestartFile, *ceremony.RestartKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.file, r.key
}

// load reads the file that an earlier process left. Under another setting it is removed.
func (r *restarts) load() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.k.cfg.RestartFile == "" || r.file != nil {
		return
	}
	wholefile.DropDraft(r.k.cfg.RestartFile)
	b, err := wholefile.ReadPrivate(r.k.cfg.RestartFile, maxRestartFile)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var file ceremony.RestartFile
	if err == nil {
		file, err = ceremony.DecodeRestartFile(b)
	}
	switch {
	case r.k.cfg.Mode != Peers:
		_ = r.drop("") // it says itself what fails
	case err != nil:
		r.note(fmt.Sprintf("its file %s cannot be read: %v", r.k.cfg.RestartFile, err))
	default:
		r.file = &file
	}
}

// note keeps a reason for the status, and logs a new one; mu is held.
func (r *restarts) note(why string) {
	if why != r.why && why != "" {
		r.k.log.Info("no restart without custodians now", "why", why)
	}
	r.why = why
}

// drop forgets key and file; mu is held.
func (r *restarts) drop(why string) error {
	if r.key != nil {
		r.key.Wipe()
	}
	r.file, r.key = nil, nil
	r.note(why)
	if r.k.cfg.RestartFile == "" {
		return nil
	}
	err := wholefile.Remove(r.k.cfg.RestartFile)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	r.k.log.Warn("the restart file is not removed", "err", err)
	return err
}

// dropUpTo removes the file unless it is of a later generation.
func (r *restarts) dropUpTo(generation uint32) error {
	r.load()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file != nil && r.file.Generation > generation {
		return nil
	}
	return r.drop(r.why)
}

// wanted reports whether this node should have a restart key, and has none.
func (r *restarts) wanted(s *fsm.State) bool {
	roster, _ := s.Roster()
	_, key := r.own()
	return r.k.cfg.Mode == Peers && roster.RestartWithin() > 0 && key == nil
}

// arm keeps a master under a new restart key.
func (r *restarts) arm(master *hsm.Master) {
	s := r.k.plane.State()
	if roster, _ := s.Roster(); r.k.cfg.Mode != Peers || roster.RestartWithin() == 0 {
		return
	}
	self, _ := s.Node(r.k.plane.Node)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.replace(func(key ceremony.RestartKey) (ceremony.RestartFile, error) {
		return ceremony.NewRestartFile(master, self, key, s.Applied(), isPostQuantum(s))
	})
}

// replace puts a file under a new key in the place of the present ones; mu is held. The node serves on if that fails.
func (r *restarts) replace(under func(ceremony.RestartKey) (ceremony.RestartFile, error)) {
	key := ceremony.NewRestartKey()
	file, err := under(key)
	if err == nil {
		err = wholefile.Replace(r.k.cfg.RestartFile, file.Encode())
	}
	if err != nil {
		key.Wipe()
		_ = r.drop(fmt.Sprintf("its restart file could not be written: %v", err))
		return
	}
	if r.key != nil {
		r.key.Wipe()
	}
	r.file, r.key, r.why = &file, &key, ""
	select {
	case r.look <- struct{}{}:
	default:
	}
}

// void says why a file is of no more use. That of this process outlives a drain, but under a new key, which nobody gets until the drain is lifted.
func (r *restarts) void(s *fsm.State, file ceremony.RestartFile, hasKey bool) error {
	self, _ := s.Node(r.k.plane.Node)
	roster, _ := s.Roster()
	if hasKey && self.UnsealedBoot == r.k.plane.Boot && self.UnsealedAt > s.Cluster().SealedAt && file.Generation == s.Cluster().MasterGeneration &&
		control.Enrolled(s, roster, self.ID) && roster.RestartWithin() > 0 {
		return nil
	}
	return fsm.RestartKey{Node: r.k.plane.Node, Boot: self.UnsealedBoot, Made: file.Made}.Void(s)
}

// tend does what the state demands of a file.
func (r *restarts) tend(ctx context.Context, file ceremony.RestartFile, key *ceremony.RestartKey) {
	s, err := r.k.plane.State(), error(nil)
	if key == nil { // a process that has just begun knows nothing yet
		s, err = r.k.plane.Current(ctx)
	}
	if err != nil {
		r.whileSame(file, func() { r.why = "it cannot ask for its restart key until it reaches a leader" })
		return
	}
	self, _ := s.Node(r.k.plane.Node)
	switch void := r.void(s, file, key != nil); {
	case void != nil:
		r.whileSame(file, func() { _ = r.drop(void.Error()) })
	case key == nil:
		if r.fetch(ctx, s, file) {
			r.reopen(ctx)
		}
	case !r.k.Holds():
		r.reopen(ctx)
	case self.Restart != nil && self.Restart.Made == file.Made && self.Restart.To != r.k.plane.Boot && self.OpenedAt <= file.Made:
		r.k.log.Error("another process got the restart key of this one, which runs: a copy of this node has the master; see conclave help machine-stolen")
		_ = r.k.reportServing(ctx, "") // by that the state knows; if it fails, the next look tries again
	case file.Made < max(self.OpenedAt, self.LastDrain):
		r.whileSame(file, func() {
			r.replace(func(next ceremony.RestartKey) (ceremony.RestartFile, error) {
				return file.Rekey(*key, next, s.Applied())
			})
		})
	}
}

// whileSame holds mu for something that was decided about a file, unless custodians have unsealed the node meanwhile.
func (r *restarts) whileSame(file ceremony.RestartFile, do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file != nil && r.file.Made == file.Made {
		do()
	}
}

// fetch asks the others for the key, one after another. It gives up when all have said that they do not have it: only its process could have given it to them.
func (r *restarts) fetch(ctx context.Context, s *fsm.State, file ceremony.RestartFile) (got bool) {
	hope, why := false, ""
	for _, n := range keepers(s, r.k.plane.Node) {
		// The keeper reads the leader's state, asks the other keepers, and commits an entry before it answers.
		limit := r.k.plane.AskTimeout() + r.k.plane.Patience(beatEvery, 2+control.ConnectTrips+2)
		asking, cancel := r.k.plane.WithWriteTimeout(ctx, limit)
		answer, err := control.Ask[returned](asking, r.k.plane, n.ID, kindReturn, askedBack{Made: file.Made, Boot: r.k.cfg.Boot})
		cancel()
		var key ceremony.RestartKey
		if err == nil && len(answer.Sealed) > 0 {
			if key, err = r.k.openRestartKey(s, answer.Sealed); err == nil {
				r.whileSame(file, func() { r.key, got = &key, true })
				return got
			}
		}
		if err != nil {
			answer = returned{Why: fmt.Sprintf("node %s may have its restart key, and does not give it: %v", n.ID, err)}
		}
		if !answer.Never || !hope && answer.Why != "" {
			why = answer.Why
		}
		hope = hope || !answer.Never
	}
	r.whileSame(file, func() {
		if hope {
			r.note(why)
		} else {
			_ = r.drop(cmp.Or(why, "no other node has its restart key: all were restarted or sealed, or it was away for too long"))
		}
	})
	return false
}

// reopen unseals this node from its file: after a restart, or when its device is back.
func (r *restarts) reopen(ctx context.Context) {
	if _, err := r.k.cfg.Token.Master(); errors.Is(err, hsm.ErrLost) {
		return
	}
	s, err := r.k.plane.Current(ctx)
	if err != nil || r.k.unsealing.Acquire(ctx, 1) != nil {
		return
	}
	defer r.k.unsealing.Release(1)
	file, key := r.own()
	if r.k.Holds() || key == nil || r.void(s, *file, true) != nil {
		return
	}
	var master *hsm.Master
	exchange, err := ceremony.Exchange(r.k.cfg.Token, file.PostQuantum)
	if err == nil {
		master, err = file.Open(*key, exchange, s.ClusterID(), r.k.plane.Node)
	}
	defer master.Wipe()
	if m, _ := s.Master(); err == nil {
		err = hasChecks(master, m.Check)
	}
	if err == nil {
		err = r.k.open(ctx, s, master, "")
	}
	if err != nil && ctx.Err() == nil {
		r.whileSame(*file, func() { r.note(fmt.Sprintf("it has its restart key, and its master does not open: %v", err)) })
	}
}

// keepers are the nodes that may keep another one's restart key.
func keepers(s *fsm.State, of fsm.NodeID) []fsm.Node {
	return slices.DeleteFunc(s.Nodes(), func(n fsm.Node) bool { return n.ID == of || !keeps(s, n) })
}

// keeps: a node of the roster that is unsealed and not drained.
func keeps(s *fsm.State, n fsm.Node) bool {
	return n.UnsealedAt > s.Cluster().SealedAt && n.DrainedAt == 0 && control.Trusted(s, n.ID)
}

// beat tells each keeper that this process lives, or ends now, and gives the key to those that lack it.
func (r *restarts) beat(ctx context.Context, last bool) {
	s := r.k.plane.State()
	file, key := r.own()
	if key == nil {
		return
	}
	said := heartbeat{Key: fsm.RestartKey{Node: r.k.plane.Node, Boot: r.k.plane.Boot, Made: file.Made}, Boot: r.k.cfg.Boot, Seen: s.Applied(), Last: last}
	if said.Key.Void(s) != nil {
		return
	}
	// Each call has beatEvery, which is more than a round trip through a relay. A longer wait for a dead keeper would delay the next
	// heartbeat, and the other keepers would take that for silence.
	tell := func(to fsm.NodeID, h heartbeat) (wants bool) {
		ctx, cancel := context.WithTimeout(ctx, beatEvery)
		defer cancel()
		wants, _ = control.Ask[bool](ctx, r.k.plane, to, kindBeat, h) // a node that does not answer is told again
		return wants
	}
	var all sync.WaitGroup
	for _, n := range keepers(s, r.k.plane.Node) {
		all.Go(func() {
			if !tell(n.ID, said) {
				return
			}
			with := said
			r.whileSame(*file, func() { with.Sealed, _ = key.SealTo(s.ClusterID(), n, file.PostQuantum) })
			tell(n.ID, with)
		})
	}
	all.Wait()
}

// leave spares the next process the wait for silence, and wipes all keys.
func (r *restarts) leave(ctx context.Context) {
	r.beat(context.WithoutCancel(ctx), true)
	r.k.escrow.wipe(func(*kept) bool { return true })
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.key != nil {
		r.key.Wipe()
		r.key = nil
	}
}

// RestartTrouble says why this node, with seal: peers, is sealed or would stay so after a restart; empty if there is nothing to say.
func (k *Keeper) RestartTrouble() string {
	if k.Holds() && !k.restarts.wanted(k.plane.State()) {
		return ""
	}
	k.restarts.mu.Lock()
	defer k.restarts.mu.Unlock()
	return k.restarts.why
}

// AwaitsCustodians reports whether this node is sealed, and has neither a restart file nor a persistent master key to try.
func (k *Keeper) AwaitsCustodians() bool {
	k.restarts.load()
	file, _ := k.restarts.own()
	return !k.Holds() && file == nil && k.cfg.Mode != Persistent
}
