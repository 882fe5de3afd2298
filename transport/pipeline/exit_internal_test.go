package pipeline

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/vault/policy"
)

// sleeper is the clock of a process that can stand still: then time passes, and no timer of the process rings.
type sleeper struct {
	begun time.Time
	slept time.Duration
}

func (s *sleeper) Now() time.Duration { return time.Since(s.begun) + s.slept }

// under makes a lease that lasts for d from now.
func under(t *testing.T, clock lease.Clock, d time.Duration) lease.Lease {
	t.Helper()
	h, none := lease.NewHolder("n1", "boot", clock).With(lease.Default(), 1, clock), func() uint64 { return 0 }
	r := h.Renew(none, none)
	if err := h.Install(lease.Grant{Boot: "boot", Seq: r.Seq, Term: 1, GrantSeq: 1, Duration: d}, none); err != nil {
		t.Fatal(err)
	}
	return h.Lease()
}

// TestResultsOfAProcessThatStoodStill: what was released under a lease is not written when that has run out, unless the process has run all the while.
func TestResultsOfAProcessThatStoodStill(t *testing.T) {
	for _, c := range []struct {
		name  string
		runs  time.Duration // after the release
		still time.Duration // then
		open  bool
	}{
		{"it stands still at once", 0, 5 * time.Second, false},
		{"it stands still in the next period", exitPeriod + exitPeriod/2, 5 * time.Second, false},
		{"its lease lasts", 0, time.Second, true},
		{"what it had released was gone", 2*exitPeriod + exitPeriod/2, 5 * time.Second, true},
		{"it runs, and has no lease any more", 5 * time.Second, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock := &sleeper{begun: time.Now()}
				ended := false
				e := newExit(clock, func(error) { ended = true })
				if !e.open() {
					t.Fatal("closed before there was a result")
				}
				e.leaves(under(t, clock, 3*time.Second))
				time.Sleep(c.runs)
				synctest.Wait()
				clock.slept += c.still
				if open := e.open(); open != c.open {
					t.Errorf("open: %t", open)
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				if ended == c.open {
					t.Errorf("the connection has ended: %t, nobody having written", ended)
				}
			})
		})
	}
}

// TestTheLeaseThatEndsFirstCounts: keys of class low rest on a lease that lasts longer.
func TestTheLeaseThatEndsFirstCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &sleeper{begun: time.Now()}
		e := newExit(clock, func(error) {})
		e.leaves(under(t, clock, time.Minute))
		e.leaves(under(t, clock, 3*time.Second))
		e.leaves(under(t, clock, time.Minute))
		clock.slept = 5 * time.Second
		if e.open() {
			t.Error("a result leaves whose lease has run out")
		}
	})
}

// TestNothingIsWrittenLate: the connection ends instead, and the log says why.
func TestNothingIsWrittenLate(t *testing.T) {
	ours, theirs := net.Pipe()
	defer theirs.Close()
	log := refusal.New(slog.New(slog.DiscardHandler), "api")
	defer log.Close()
	c := newPort(nil, 0, log, func(policy.Principal) error { return nil }, nil).admit(ours, "")
	clock := &sleeper{begun: time.Now()}
	c.exit = newExit(clock, c.late)
	c.exit.leaves(under(t, clock, 3*time.Second))
	clock.slept = 5 * time.Second
	if _, err := c.Write([]byte("a result")); !errors.Is(err, errLate) {
		t.Errorf("written: %v", err)
	}
	if _, err := theirs.Read(make([]byte, 1)); err == nil {
		t.Error("the client has read something")
	}
}
