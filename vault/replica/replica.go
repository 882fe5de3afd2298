package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/vault/audit/journal"
)

// Config of a Replica; every field is needed.
type Config struct {
	Journal *journal.Journal
	// Fatal is called once, with the reason, when the node must stop.
	Fatal  func(error)
	Logger *slog.Logger
}

// Replica implements raft.FSM and raft.BatchingFSM.
type Replica struct {
	cfg     Config
	machine *fsm.Machine

	stopped chan struct{}
	stop    sync.Once

	mu      sync.Mutex
	changed chan struct{} // closed and replaced at every publish
	hooks   []func(*fsm.State)
	failed  error // sticky; only the applying goroutine and Restore touch it
	damage  *journal.Damage

	// had is how many events the journal held when this process began, recorded the index of the last of them.
	had, recorded uint64
	differs       atomic.Pointer[error]
	trees         trees

	wanted atomic.Pointer[capture] // see StateAt
}

var _ raft.BatchingFSM = (*Replica)(nil)

// New makes a replica with an empty state.
func New(cfg Config) *Replica {
	r := &Replica{cfg: cfg, machine: fsm.New(), changed: make(chan struct{}), stopped: make(chan struct{}), had: cfg.Journal.TreeSize()}
	if r.had == 0 {
		return r
	}
	last, err := cfg.Journal.Read(r.had-1, 1, journal.MaxRecord)
	if err != nil || len(last) == 0 || !last[0].Verifies() {
		return r // damage, which is healed
	}
	if e, err := fsm.DecodeEvent(last[0].Data); err == nil {
		r.recorded = e.Index
	}
	return r
}

// Recorded is the index of the last entry of which the journal had an event when this process began; 0 if of none. This node has applied it.
func (r *Replica) Recorded() uint64 { return r.recorded }

// ErrPoorer: the lifecycle log on this node's disk has events that are not in the state. One of the two is wrong, and no program can tell which.
var ErrPoorer = errors.New("the lifecycle log on this node's disk has events that the cluster's state does not have")

// Differ notes for good that the journal has another history than the state, and why that is known.
func (r *Replica) Differ(why error) {
	r.alarm(fmt.Errorf("%w: %w. Either this disk was changed, or the cluster continues from an older state, and what was revoked since is "+
		"valid there again. "+otherBuild+
		"Otherwise "+rejoin.HistoryDiffers, ErrPoorer, why))
}

// otherBuild is the innocent cause of a differing history. Replay is frozen only between releases, and nothing in the data says which
// build wrote it.
const otherBuild = "It is also possible that nothing is wrong with the data, and an unreleased build that replays the log differently " +
	"wrote it. In that case stop the nodes, copy their data directories, and see: conclave help disk-damaged. "

func (r *Replica) alarm(err error) {
	if r.differs.CompareAndSwap(nil, &err) {
		r.cfg.Logger.Error("this node serves nothing", "err", err)
	}
}

// Differs returns what Differ or Outvoted noted.
func (r *Replica) Differs() error {
	if err := r.differs.Load(); err != nil {
		return *err
	}
	return nil
}

// Complete returns why a state may not be served from: nil if it has all that this node's journal had.
func (r *Replica) Complete(s *fsm.State) error {
	size := s.Frontier().Size() // every use asks: the root would cost a hash each time
	if err := r.Differs(); err != nil || size >= r.had {
		return err
	}
	return fmt.Errorf("%w yet: %d of %d", ErrPoorer, size, r.had)
}

// State is the latest published state; immutable.
func (r *Replica) State() *fsm.State { return r.machine.State() }

// NoteServingSince is fsm.Machine.NoteServingSince.
func (r *Replica) NoteServingSince(raise fsm.Time) { r.machine.NoteServingSince(raise) }

// Applied is the index of the last entry whose effects State shows.
func (r *Replica) Applied() uint64 { return r.State().Applied() }

// Floor is the index of the last entry that State shows and that nobody may lack who is given a lease.
func (r *Replica) Floor() uint64 {
	s := r.State()
	return max(s.Barriers().Last(), s.Barriers().LastIncumbent(), s.Cluster().ErasedAt)
}

// OnPublish adds a hook that is called after every publish, in the applying goroutine: it must not block.
// All hooks are added before raft starts.
func (r *Replica) OnPublish(hook func(*fsm.State)) { r.hooks = append(r.hooks, hook) }

// ErrStopped: nobody may wait any more, because nothing more may come.
var ErrStopped = errors.New("replica: the node is stopping")

// Stop ends every WaitFor, for good. What raft still applies is applied.
func (r *Replica) Stop() { r.stop.Do(func() { close(r.stopped) }) }

// WaitFor returns the first state for which ok holds, or the context's error, or ErrStopped.
func (r *Replica) WaitFor(ctx context.Context, ok func(*fsm.State) bool) (*fsm.State, error) {
	for {
		r.mu.Lock()
		changed := r.changed
		r.mu.Unlock()
		if s := r.State(); ok(s) {
			return s, nil
		}
		select {
		case <-changed:
		case <-r.stopped:
			return nil, ErrStopped
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Changed returns a channel that is closed at the next publish.
func (r *Replica) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

func (r *Replica) published(s *fsm.State) {
	r.trees.add(s)
	r.mu.Lock()
	close(r.changed)
	r.changed = make(chan struct{})
	r.mu.Unlock()
	for _, hook := range r.hooks {
		hook(s)
	}
}

// Apply implements raft.FSM. The response is a fsm.Result, or an error if the node is stopping.
func (r *Replica) Apply(l *raft.Log) any { return r.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (r *Replica) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	var events []fsm.Event
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			out[i] = r.apply(l, &events)
		}
	}
	if err := r.record(events); err != nil && r.failed == nil {
		err = r.fail(fmt.Errorf("recording events of the entries up to %d: %w", logs[len(logs)-1].Index, err))
		for i := range out {
			out[i] = err
		}
	}
	if r.failed == nil {
		r.published(r.machine.Publish())
		r.compare()
	}
	return out
}

func (r *Replica) apply(l *raft.Log, events *[]fsm.Event) any {
	if r.failed != nil {
		return r.failed
	}
	before := r.machine.LastIndex()
	result, caused, err := ApplyTo(r.machine, l.Index, l.Data)
	if bug, panicked := errors.AsType[*PanicError](err); panicked {
		r.cfg.Logger.Error("a committed entry panicked", "index", l.Index, "panic", bug.Value, "stack", bug.Stack)
	}
	if err != nil {
		return r.fail(fmt.Errorf("applying entry %d: %w", l.Index, err))
	}
	*events = append(*events, caused...)
	r.captureIfWanted(before, l.Index)
	return result
}

// compare finds that the state has passed the last event of the journal and has fewer.
func (r *Replica) compare() {
	if s := r.State(); s.Applied() >= r.recorded && s.Tree().Size < r.had && r.recorded != 0 {
		r.Differ(fmt.Errorf("%d at index %d, where the state at %d has %d", r.had, r.recorded, s.Applied(), s.Tree().Size))
	}
}

// record appends a batch's events to the journal in one piece. Damage is no reason to stop: the state and its root are right, and
// what the disk lost is healed from other nodes while this one goes on. Other events than the log's are an alarm, and stay.
func (r *Replica) record(events []fsm.Event) error {
	if len(events) == 0 {
		return nil
	}
	data := make([][]byte, len(events))
	for i, e := range events {
		data[i] = e.Encode()
	}
	err := r.cfg.Journal.AppendAll(events[0].Leaf, data)
	if errors.Is(err, journal.ErrDiffers) {
		r.Differ(err)
		return nil
	}
	var damage *journal.Damage
	if !errors.As(err, &damage) {
		return err
	}
	if r.damage == nil {
		r.damage = damage
		r.cfg.Logger.Error("the lifecycle log on this disk is damaged", "leaf", damage.Number, "err", err)
	}
	return nil
}

func (r *Replica) fail(err error) error {
	r.failed = err
	r.cfg.Fatal(err)
	return err
}

// errDamaged replaces the state machine's error, which names a key, because anyone who may see the status reads why an erasure fails.
var errDamaged = fmt.Errorf("%w, so it takes no snapshot until it restarts (conclave help state-damaged)", fsm.ErrDamaged)

// Snapshot implements raft.FSM: it only takes the pointer.
func (r *Replica) Snapshot() (raft.FSMSnapshot, error) {
	if r.failed != nil {
		return nil, r.failed
	}
	if r.State().Damage() != nil {
		return nil, errDamaged
	}
	return &snapshot{state: r.State(), journal: r.cfg.Journal, fatal: r.cfg.Fatal}, nil
}

// Restore implements raft.FSM.
func (r *Replica) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	if err := r.machine.Restore(rc); err != nil {
		return r.fail(fmt.Errorf("restoring a snapshot: %w", err))
	}
	r.published(r.State())
	r.compare()
	return nil
}

type snapshot struct {
	state   *fsm.State
	journal *journal.Journal
	fatal   func(error)
}

// Persist implements raft.FSMSnapshot. raft only logs its error and tries again; a journal that could not be made durable must
// stop the node, because a second fsync may succeed without having written what the first one lost.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.journal.Sync()
	if err != nil {
		s.fatal(fmt.Errorf("making the lifecycle log durable: %w", err))
	} else {
		err = s.state.WriteLoadableSnapshot(sink)
	}
	if errors.Is(err, fsm.ErrDamaged) {
		err = errDamaged
	}
	if err != nil {
		return errors.Join(fmt.Errorf("writing a snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *snapshot) Release() {}
