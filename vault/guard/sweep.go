package guard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Times of what is done with uses in the background.
const (
	// SweepEvery is how often Sweep is to be called.
	SweepEvery = 5 * time.Second
	// recordEvery bounds how often the log hears that a version is in use: for so long the time that is shown may be that of an earlier use.
	recordEvery = fsm.LastUseWithin
	// recordShare: it hears sooner of uses that count for a rotation, when a node has so great a part of them untold.
	recordShare = 100
	// A block of a limit that was not touched for idleSweeps is given back: somebody else may need it, and in a new window it would
	// count again. Of the bound of AES-GCM there is enough for all.
	idleSweeps      = 2
	idleBoundSweeps = 120
	// forgetSweeps is when a version that is not used any more loses its place in memory.
	forgetSweeps = 240
	// maxItems goes into one entry.
	maxItems = 1000
)

// Sweep tells the cluster which versions were used, gives back what lies idle, and makes room in memory. Report proposes a command and
// returns when this node has applied it.
func (g *Guard) Sweep(ctx context.Context, now time.Time, report func(context.Context, fsm.Command) error) error {
	s := g.cfg.State()
	g.decisions.dropOutdated(s)
	recorded := g.recordUses(ctx, func() []fsm.UsedVersion { return g.ledger.due(s, now) }, report)
	return errors.Join(recorded, g.giveBack(ctx, g.ledger.idle(s), report), g.repay(ctx, (*loan).countIdleSweep, report))
}

// Return gives back every block, and tells all counts: this node seals or ends.
func (g *Guard) Return(ctx context.Context, report func(context.Context, fsm.Command) error) error {
	// Usage limits come first. With very many keys in use the time runs out, and a block that is not returned counts as spent.
	limits := g.giveBack(ctx, g.ledger.take(func(a *account) bool { return a.id.version == 0 && a.block.Load() != nil }), report)
	told := g.recordUses(ctx, func() []fsm.UsedVersion { return g.ledger.untold(g.cfg.State()) }, report)
	repaid := g.repay(ctx, func(*loan) bool { return true }, report) // first, because a loan can still become a block
	return errors.Join(limits, told, repaid, g.giveBack(ctx, g.ledger.take(func(a *account) bool { return a.block.Load() != nil }), report))
}

// ReportUses returns nil when the log has this node's latest use of every version of a key.
func (g *Guard) ReportUses(ctx context.Context, k *fsm.Key, report func(context.Context, fsm.Command) error) error {
	return g.recordUses(ctx, func() []fsm.UsedVersion { return g.ledger.untoldOf(g.cfg.State(), k) }, report)
}

// ReportFolderUses is ReportUses for the replaced versions of all keys in a folder. It leaves out the primary versions, which have
// most of the uses and are never retired.
func (g *Guard) ReportFolderUses(ctx context.Context, folder fsm.KeyName, report func(context.Context, fsm.Command) error) error {
	return g.recordUses(ctx, func() []fsm.UsedVersion { return g.ledger.untoldInFolder(g.cfg.State(), folder) }, report)
}

// recordUses reports the uses that are due. Those that it could not report stay for the next time.
func (g *Guard) recordUses(ctx context.Context, take func() []fsm.UsedVersion, report func(context.Context, fsm.Command) error) error {
	if err := g.ledger.recording.take(ctx); err != nil {
		return err
	}
	defer g.ledger.recording.unlock()
	due := take()
	// In the state's order, an entry makes each node copy a few leaves of its tree, and not one for every key.
	slices.SortFunc(due, func(a, b fsm.UsedVersion) int { return cmp.Compare(a.Key, b.Key) })
	var failed error
	for len(due) > 0 {
		n := min(len(due), maxItems)
		if err := report(ctx, fsm.RecordUse{Node: g.ledger.node, Versions: due[:n]}); err != nil {
			failed = err
			g.ledger.mark(due[:n])
		}
		due = due[n:]
	}
	return failed
}

func (l *ledger) due(s *fsm.State, now time.Time) []fsm.UsedVersion {
	stale := fsm.TimeOf(now.Add(-recordEvery))
	return walk(&l.mu, l.tallies, func(id accountID, t *tally) (fsm.UsedVersion, bool) {
		l.applyRecoveredUses(s, id, t)
		if t.urgent.Load() || t.hasWriteAfterRewrap(s, id) {
			return t.tell(s, id), true
		}
		// Uses wait for this lock, so the state is only searched for a version that may be due. Its time of last use never falls.
		at, count := t.last.Load(), t.count.Load()
		if (at != 0 || count != 0) && t.told <= stale {
			v, _ := s.Ledger().Record(id.key).Version(id.version)
			t.told = v.LastUsed
		}
		if at != 0 && fsm.Time(at) <= t.told && !t.moved() {
			t.last.CompareAndSwap(at, 0) // the cluster knows, or has heard of a later one
		}
		if !t.pending() {
			if t.idle++; t.idle > forgetSweeps && t.loan.closeIfRepaid() {
				t.dead.Store(true)
				delete(l.tallies, id)
				delete(l.recovered, id)
			}
			return fsm.UsedVersion{}, false
		}
		t.idle = 0
		if t.told <= stale || (count > 0 && count > rotateUses(s, id.key)/recordShare) {
			return t.tell(s, id), true
		}
		return fsm.UsedVersion{}, false
	})
}

// rotateUses is after how many uses a key's class has it rotated; 0: never.
func rotateUses(s *fsm.State, id fsm.KeyID) uint64 {
	if k := s.KeyRecordByID(id); k != nil {
		if c := s.Classes().Record(k.Class); c != nil {
			return c.RotateUses
		}
	}
	return 0
}

// tell takes what there is to report. It leaves out what the feature level lacks, because a refused report is tried for ever.
func (t *tally) tell(s *fsm.State, id accountID) fsm.UsedVersion {
	t.urgent.Store(false)
	used := fsm.UsedVersion{
		Key: id.key, Version: id.version, At: fsm.Time(t.last.Swap(0)), Operations: t.count.Swap(0), WroteAt: fsm.Time(t.wrote.Swap(0)),
	}
	if rewrapped := t.rewrapped.Swap(0); s.FeatureLevel() >= fsm.KeptLevel {
		used.RewrappedAt = fsm.Time(rewrapped)
		used.By = t.caller()
	}
	return used
}

// untold are the versions with uses that nobody has been told of.
func (l *ledger) untold(s *fsm.State) []fsm.UsedVersion {
	return walk(&l.mu, l.tallies, func(id accountID, t *tally) (fsm.UsedVersion, bool) {
		if l.applyRecoveredUses(s, id, t); t.pending() {
			return t.tell(s, id), true
		}
		return fsm.UsedVersion{}, false
	})
}

// untoldOf is untold for one key.
func (l *ledger) untoldOf(s *fsm.State, k *fsm.Key) (all []fsm.UsedVersion) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range k.Versions {
		id := accountID{k.ID, k.Versions[i].Version}
		t := l.tallies[id]
		if t == nil {
			continue
		}
		if l.applyRecoveredUses(s, id, t); t.pending() {
			all = append(all, t.tell(s, id))
		}
	}
	return all
}

func (l *ledger) untoldInFolder(s *fsm.State, folder fsm.KeyName) []fsm.UsedVersion {
	prefix := string(folder) + "/"
	return walk(&l.mu, l.tallies, func(id accountID, t *tally) (fsm.UsedVersion, bool) {
		if l.applyRecoveredUses(s, id, t); !t.pending() {
			return fsm.UsedVersion{}, false
		}
		if k := s.KeyRecordByID(id.key); k == nil || id.version >= k.Primary || !strings.HasPrefix(string(k.Name), prefix) {
			return fsm.UsedVersion{}, false
		}
		return t.tell(s, id), true
	})
}

// mark puts back what could not be reported. The tally still has its caller.
func (l *ledger) mark(versions []fsm.UsedVersion) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range versions {
		if t := l.tallies[accountID{v.Key, v.Version}]; t != nil {
			t.count.Add(v.Operations)
			t.note(int64(v.At))
			advance(&t.wrote, int64(v.WroteAt))
			advance(&t.rewrapped, int64(v.RewrappedAt))
			t.urgent.Store(true)
		}
	}
}

// idle takes the accounts whose blocks are to be given back, and forgets those that have none.
func (l *ledger) idle(s *fsm.State) []*account {
	return l.take(func(a *account) bool {
		a.dry.Store(false)
		if a.refills.Swap(0) == 0 {
			a.want.Store(max(a.want.Load()/2, a.least()))
		}
		b := a.block.Load()
		var spent uint64
		if b != nil {
			spent = b.spentOperations.Load()
		}
		if spent != a.spentBefore {
			a.spentBefore, a.idle = spent, 0
		} else {
			a.idle++
		}
		switch {
		case b == nil:
			if a.idle > forgetSweeps {
				a.dead.Store(true)
				delete(l.accounts, a.id)
			}
			return false
		case b.closed.Load() || !l.usable(s, a, b):
			return true
		case a.id.version != 0:
			return a.idle >= idleBoundSweeps
		case spent > 0 && s.Ledger().MayHaveCrossedLimit(a.id.key): // the alert about the limit waits for this report
			return true
		default:
			return a.idle >= idleSweeps || a.idle >= 1 && left(&b.reservedOperations, &b.spentOperations) == 0
		}
	})
}

// take holds the accounts that match and that nobody else is at.
func (l *ledger) take(match func(*account) bool) []*account {
	return walk(&l.mu, l.accounts, func(_ accountID, a *account) (*account, bool) {
		if !a.busy.try() {
			return nil, false
		}
		if !match(a) {
			a.busy.unlock()
			return nil, false
		}
		return a, true
	})
}

// giveBack closes blocks, then says what was spent of them. What cannot be said now is said by the next sweep or reservation.
func (g *Guard) giveBack(ctx context.Context, taken []*account, report func(context.Context, fsm.Command) error) error {
	defer func() {
		for _, a := range taken {
			a.busy.unlock()
		}
	}()
	var failed error
	for rest := taken; len(rest) > 0; {
		n := min(len(rest), maxItems)
		var blocks []fsm.UsedBlock
		for _, a := range rest[:n] {
			b := a.block.Load()
			b.closed.Store(true)
			blocks = append(blocks, fsm.UsedBlock{
				Key: a.id.key, Version: a.id.version, Opened: b.opened.Load(), Used: b.used(), By: a.lastCaller(g.cfg.State()),
			})
		}
		err := report(ctx, fsm.ReturnUse{Node: g.ledger.node, Boot: g.ledger.boot, Blocks: blocks})
		for _, a := range rest[:n] {
			if err == nil {
				a.block.Store(nil)
			}
		}
		failed, rest = errors.Join(failed, err), rest[n:]
	}
	return failed
}
