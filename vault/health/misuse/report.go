package misuse

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

// How often a node writes. After a burst, a new record waits for newEvery at most, which leaves time to tell the receivers within ten
// seconds. Attempts that only raise a count wait for repeatEvery.
const (
	pause                    = 500 * time.Millisecond
	newBurst, newEvery       = 10, 4 * time.Second
	repeatBurst, repeatEvery = 3, time.Minute
	// reportTime bounds one try. It is short, because a node that stops makes a last one.
	reportTime = 2 * time.Second
)

// Monitor collects the attempts that one node sees, and reports them to the cluster.
type Monitor struct {
	plane        *control.Plane
	uses         *usage.Log
	news, repeat *rate.Limiter
	wake         chan struct{}
	// reporting admits one ReportAsked at a time. A second report of the same attempt could withdraw a later sign-off.
	reporting chan struct{}

	mu      sync.Mutex
	pending map[fsm.MisuseKind]map[string]*fsm.Misuse // by slot
	sending []fsm.Misuse                              // taken from pending, and neither applied nor put back yet
	asked   map[versionID]fsm.UsedVersion             // see ReportAsked
}

// New makes a monitor and starts nothing.
func New(plane *control.Plane, uses *usage.Log) *Monitor {
	m := &Monitor{
		plane: plane, uses: uses, reporting: make(chan struct{}, 1),
		news: rate.NewLimiter(rate.Every(newEvery), newBurst), repeat: rate.NewLimiter(rate.Every(repeatEvery), repeatBurst),
		wake: make(chan struct{}, 1), pending: map[fsm.MisuseKind]map[string]*fsm.Misuse{}, asked: map[versionID]fsm.UsedVersion{},
	}
	for _, kind := range fsm.MisuseKinds() {
		m.pending[kind] = map[string]*fsm.Misuse{}
	}
	return m
}

func (m *Monitor) add(s *fsm.State, seen fsm.Misuse) {
	m.mu.Lock()
	defer m.mu.Unlock()
	pending := m.pending[seen.Kind]
	if seen.Which == fsm.StaleMAC && !hasRoomForStaleMAC(s, pending, seen) {
		return
	}
	seen = seen.FoldIfNoRoom(maps.Values(pending)).Cleaned()
	slot := seen.TableKey()
	if before := pending[slot]; before != nil && !s.Misuses().IsAlreadyAcknowledged(*before) {
		seen = before.With(seen)
	}
	pending[slot] = &seen
	m.awaken()
}

// maxStaleMACs bounds the open records of stale MACs, well below the room of one identity. Beyond that room they would be folded into
// a critical record together with named calls, and would take the records that those calls need.
const maxStaleMACs = 10

// hasRoomForStaleMAC reports whether an attempt has a record already, or can get its own. Otherwise only the usage log has it.
func hasRoomForStaleMAC(s *fsm.State, pending map[string]*fsm.Misuse, seen fsm.Misuse) bool {
	all := slices.AppendSeq(slices.Collect(s.Misuses().Open(seen.Kind)), maps.Values(pending))
	stale := map[string]bool{seen.TableKey(): true}
	for _, record := range all {
		if record.Which == fsm.StaleMAC && record.TableKey() == seen.TableKey() {
			return true
		} else if record.Which == fsm.StaleMAC {
			stale[record.TableKey()] = true
		}
	}
	return len(stale) <= maxStaleMACs && !seen.FoldIfNoRoom(slices.Values(all)).Folded
}

func (m *Monitor) awaken() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Run reports until ctx ends, and then once more. What cannot be committed, as without a quorum, stays in memory and is tried again.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		select {
		case <-m.wake:
			for waits := true; waits && ctx.Err() == nil; {
				waits = m.report(ctx, m.mayWrite)
				select {
				case <-time.After(pause):
				case <-ctx.Done():
				}
			}
		case <-ctx.Done():
			m.report(ctx, func(bool) bool { return true })
			return ctx.Err()
		}
	}
}

func (m *Monitor) mayWrite(anyNew bool) bool {
	if anyNew {
		return m.news.Allow()
	}
	return m.repeat.Allow()
}

// report commits what holds a destruction, writes one entry of misuse if may allows it,
// and returns whether anything may still wait. The end of ctx does not interrupt it.
func (m *Monitor) report(ctx context.Context, may func(anyNew bool) bool) (waits bool) {
	ctx, cancel := m.plane.WithWriteTimeout(context.WithoutCancel(ctx), m.plane.Patience(reportTime, control.ConnectTrips))
	defer cancel()
	unreported := m.ReportAsked(ctx) != nil
	batch, waits := m.take(m.plane.State(), may)
	if len(batch) == 0 {
		return waits || unreported
	}
	defer m.sent()
	err := m.plane.Tell(ctx, fsm.ReportMisuse{Node: m.plane.Node, Seen: batch})
	if _, final := errors.AsType[*control.Refused](err); final {
		m.plane.Logger.Error("a report of misuse was refused, so it raises no alert", "err", err)
	} else if err != nil {
		m.plane.Logger.Debug("a report of misuse is not committed yet", "err", err)
		for _, seen := range batch {
			m.add(m.plane.State(), seen)
		}
	}
	return true
}

func (m *Monitor) sent() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sending = nil
}

// take removes the attempts for one entry: first those that open a record, and among them the critical kinds.
func (m *Monitor) take(s *fsm.State, may func(anyNew bool) bool) (batch []fsm.Misuse, waits bool) {
	var all, fresh, repeats []fsm.Misuse
	m.mu.Lock()
	for _, kind := range fsm.MisuseKinds() {
		maps.DeleteFunc(m.pending[kind], func(_ string, seen *fsm.Misuse) bool { return s.Misuses().IsAlreadyAcknowledged(*seen) })
		first := len(all)
		for _, seen := range m.pending[kind] {
			all = append(all, *seen)
		}
		slices.SortFunc(all[first:], func(a, b fsm.Misuse) int { return cmp.Compare(a.First, b.First) })
	}
	m.mu.Unlock() // callers must not wait for the comparisons with the state
	for _, seen := range all {
		if s.Misuses().HasOpenRecord(seen) {
			repeats = append(repeats, seen)
		} else {
			fresh = append(fresh, seen)
		}
	}
	if len(all) == 0 || !may(len(fresh) > 0) {
		return nil, len(all) > 0
	}
	batch = slices.Concat(fresh, repeats)[:min(len(all), fsm.MaxReportedMisuses)]
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range batch {
		pending, slot := m.pending[batch[i].Kind], batch[i].TableKey()
		batch[i] = *pending[slot] // with what was added meanwhile; only this goroutine removes
		delete(pending, slot)
	}
	m.sending = slices.Clone(batch)
	return batch, true
}
