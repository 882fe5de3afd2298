package calendar

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	reportEvery = time.Minute
	retryAfter  = 2 * time.Second
	// LastUseWithin bounds how far the recorded last use of a credential is behind. A busy client causes no more writes than that.
	LastUseWithin = time.Hour
	// maxCallers bounds a node's memory while it has no quorum.
	maxCallers = 16 * fsm.MaxCredentialCalls
)

// Calls collects which credentials a node is shown, and reports them to the cluster. No request waits for that.
type Calls struct {
	plane *control.Plane
	round atomic.Uint64

	mu      sync.RWMutex
	seen    map[caller]bool // in this round
	pending map[caller]fsm.Time
}

type caller struct {
	id   string
	from netip.Addr
}

// NewCalls starts nothing.
func NewCalls(plane *control.Plane) *Calls {
	c := &Calls{plane: plane, seen: map[caller]bool{}, pending: map[caller]fsm.Time{}}
	c.round.Store(1)
	return c
}

// Round changes with each report. Until it does, a connection need not call Note again.
func (c *Calls) Round() uint64 { return c.round.Load() }

// Note takes a caller who has proved possession of a credential, which may have expired. It reports false if this node's state
// does not watch that credential, perhaps only not yet.
func (c *Calls) Note(who policy.Principal, from netip.Addr) bool {
	s := c.plane.State()
	if s.FeatureLevel() < fsm.FinishedLevel { // administrators call at every level, and these levels cannot store the report
		return false
	}
	one := caller{s.UsageRecordID(who.ID, who.Credential), from}
	if one.id == "" {
		return false
	}
	if who.Vouched != 0 { // an external CA can have any number of clients
		one.from = netip.Addr{}
	}
	c.mu.RLock()
	seen := c.seen[one]
	c.mu.RUnlock()
	if seen {
		return true
	}
	now, _ := c.plane.Clock.Known()
	news := one.isNews(s, fsm.TimeOf(now))
	c.mu.Lock()
	defer c.mu.Unlock()
	if max(len(c.seen), len(c.pending)) < maxCallers {
		c.seen[one] = true
		if news {
			c.pending[one] = fsm.TimeOf(now)
		}
	}
	return true
}

func (c caller) address() string {
	if !c.from.IsValid() {
		return ""
	}
	return c.from.String()
}

func (c caller) isNews(s *fsm.State, now fsm.Time) bool {
	use := s.CredentialUse(c.id)
	last := use.Machine(c.address()).Last
	if last.IsZero() && len(use.Machines) == fsm.MaxClientAddresses { // or many machines would displace each other every minute
		last = use.Machines[len(use.Machines)-1].Last
	}
	within := LastUseWithin
	if record := s.CertificateRecord(c.id); record != nil {
		within = min(within, record.NotAfter.Sub(record.NotBefore)/(4*noticeDivisor))
	}
	return now.Sub(last) >= within
}

// Run reports until ctx ends. A node that stops loses the calls of its last minute.
func (c *Calls) Run(ctx context.Context) error {
	for wait := reportEvery; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
		}
		wait = reportEvery
		if err := c.Report(ctx); err != nil {
			c.plane.Logger.Debug("the use of credentials is not recorded yet", "err", err)
			wait = retryAfter
		}
	}
}

// Report commits the calls so far. What fails is kept for the next report.
func (c *Calls) Report(ctx context.Context) error {
	var callers []caller
	c.mu.Lock()
	clear(c.seen)
	c.round.Add(1)
	calls := make(map[caller]fsm.Time, len(c.pending))
	for one, at := range c.pending {
		callers = append(callers, one)
		calls[one] = at
	}
	c.mu.Unlock()
	for batch := range slices.Chunk(callers, fsm.MaxCredentialCalls) {
		var report fsm.RecordCredentialUse
		for _, one := range batch {
			report.Calls = append(report.Calls, fsm.CredentialCall{ID: one.id, Address: one.address(), At: calls[one]})
		}
		if !c.plane.State().MayReport(c.plane.Node, report) { // it is not in the roster yet
			return nil
		}
		if err := c.plane.Tell(ctx, report); err != nil {
			return err
		}
		c.mu.Lock()
		for _, one := range batch {
			if c.pending[one] == calls[one] {
				delete(c.pending, one)
			}
		}
		c.mu.Unlock()
	}
	return nil
}
