package node

import (
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

// jumping gives all nodes one source of time, which can be wrong.
func (w *world) jumping() *atomic.Int64 {
	var ahead atomic.Int64
	w.alter = func(_ *process, c *vault.Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
	return &ahead
}

// confirms says, by a clock that is so far ahead, that the nodes' are right.
func (w *world) confirms(p *process, ahead time.Duration) error {
	_, err := p.vault.Control.Order(w.ctx(), w.admin, request(), fsm.ConfirmClock{Time: fsm.TimeOf(time.Now().Add(ahead))})
	return err
}

// TestClocksThatAllJump: years that never were bring nothing about, whoever leads and however often nodes are started, until the clocks are right again
// or somebody says that they are. Everything else goes on.
func TestClocksThatAllJump(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const jump = 300 * 24 * time.Hour // within the life of certificates
	inWorld(t, func(w *world) {
		ahead := w.jumping()
		first := w.unsealed(3)
		w.plan(first, vault.NewKey{Name: "soon", ActivateAt: time.Now().Add(10 * time.Minute)})
		w.plan(first, vault.NewKey{Name: "later", ActivateAt: time.Now().Add(24 * time.Hour)})
		w.create(first, "old", hsm.Ed25519)
		for _, a := range []fsm.Action{fsm.ActionDeactivate, fsm.ActionDestroy} {
			_, err := w.change(w.ctx(), first, request(), "old", a)
			w.must(err)
		}
		untouched := func(what string) {
			t.Helper()
			w.never(20*time.Second, what, func() bool {
				for _, p := range w.live() {
					if stateOf(p, "later", 1) != fsm.StatePreActive || stateOf(p, "old", 1) != fsm.StateDestroyScheduled {
						return true
					}
				}
				return false
			})
			leader := w.leader()
			if err := leader.vault.Control.Clock.Fit(w.ctx()); !errors.Is(err, control.ErrClock) || leader.vault.Control.Clock.Alarm() == "" {
				t.Errorf("%s: dates are planned: %v; status says %q", what, err, leader.vault.Control.Clock.Alarm())
			}
			w.create(leader, fsm.KeyName(request()), hsm.Ed25519)
			if off := time.Until(leader.replica.State().Time().Time()); off.Abs() > time.Minute {
				t.Errorf("%s: the log's time is %s off", what, off)
			}
		}
		time.Sleep(time.Minute)
		ahead.Store(int64(jump))
		untouched("the clocks jump")
		led := w.leader().id
		w.kill(led)
		untouched("another one leads")
		w.restart(led)
		for _, id := range w.ids() {
			w.kill(id)
		}
		for _, id := range w.ids() {
			w.restart(id)
		}
		w.unseal(w.ids()...)
		untouched("all were started anew")

		if err := w.confirms(w.followers()[0], 0); !errors.Is(err, control.ErrClock) {
			t.Errorf("a clock is confirmed by one that says something else: %v", err)
		}
		ahead.Store(0) // somebody has set them
		w.becomes(15*time.Minute, "soon", 1, fsm.StateActive)
		if s := stateOf(w.leader(), "later", 1); s != fsm.StatePreActive {
			t.Errorf("a key for tomorrow is %s", s)
		}

		ahead.Store(int64(jump)) // and now it is true
		time.Sleep(10 * time.Second)
		w.must(w.confirms(w.followers()[0], jump))
		w.becomes(10*time.Second, "later", 1, fsm.StateActive)
		w.becomes(10*time.Second, "old", 1, fsm.StateDestroyed)
		w.kill(w.leader().id)
		w.never(10*time.Second, "the next leader doubts what was confirmed", func() bool {
			return w.leader().vault.Control.Clock.Alarm() != ""
		})
	})
}

// wake starts machines that were off: they remember no time.
func (w *world) wake() {
	inner := w.alter
	w.alter = func(p *process, v *vault.Config) {
		inner(p, v)
		elapsed, begun := v.Elapsed, v.Elapsed()
		v.Elapsed = func() time.Duration { return elapsed() - begun }
	}
	for _, id := range w.ids() {
		w.restart(id)
	}
}

// TestAClusterThatWasOff: a night is caught up with by itself. After a week somebody has to look at the clock, unless the cluster was up all the time and had
// nothing to say.
func TestAClusterThatWasOff(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct {
		name      string
		idle, off time.Duration
		waits     bool
	}{
		{"for a night", 0, 12 * time.Hour, false},
		{"for a week", 0, 7 * 24 * time.Hour, true},
		{"for a night after an idle week", 7 * 24 * time.Hour, 12 * time.Hour, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				pass, request := w.epochs()
				first := w.unsealed(3)
				w.plan(first, vault.NewKey{Name: "later", ActivateAt: time.Now().Add(c.idle + time.Hour)})
				if c.idle > 0 {
					pass(c.idle)
					time.Sleep(10 * time.Second) // the log is told
				}
				for _, id := range w.ids() {
					w.kill(id)
				}
				pass(c.off)
				w.wake()
				if c.waits {
					w.never(20*time.Second, "a date after a week", func() bool { return stateOf(w.leader(), "later", 1) != fsm.StatePreActive })
					_, err := w.leader().vault.Control.Order(w.ctx(), w.admin, request(), fsm.ConfirmClock{Time: fsm.TimeOf(time.Now().Add(c.idle + c.off))})
					w.must(err)
				}
				w.becomes(20*time.Second, "later", 1, fsm.StateActive)
				pass(-c.idle - c.off)
			})
		})
	}
}

// TestALogThatIsAheadIsToldOf: all machines boot with clocks that are hours ahead, which looks like a night's outage, and then get the right time. No confirmation takes the log's
// time back, so the alarm stays for as long as ordinary requests are refused.
func TestALogThatIsAheadIsToldOf(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const off = 15 * time.Minute
	inWorld(t, func(w *world) {
		ahead := w.jumping()
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		_, err := w.change(w.ctx(), first, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		for _, id := range w.ids() {
			w.kill(id)
		}
		ahead.Store(int64(off))
		for _, id := range w.ids() {
			w.restart(id)
		}
		w.within(time.Minute, "the log has the wrong time", func() bool { return time.Until(w.leader().replica.State().Time().Time()) > off/2 })
		ahead.Store(0)
		says := func() string { return w.leader().vault.Control.Clock.Alarm() }
		w.within(time.Minute, "the jump is noticed", func() bool { return strings.Contains(says(), "conclave clock confirm") })
		w.must(w.confirms(w.leader(), 0))
		w.within(time.Minute, "the log's time is told of", func() bool { return strings.Contains(says(), "the log's time") })
		w.unseal(w.ids()...)
		write := func() error {
			_, err := w.change(w.ctx(), w.leader(), request(), "pay", fsm.ActionResume)
			return err
		}
		if write() == nil {
			t.Errorf("a new request is executed, and status says %q", says())
		}
		time.Sleep(off - fsm.RequestHorizon + time.Minute) // of the bubble's clock
		if says() != "" {
			t.Errorf("status still says %q", says())
		}
		w.must(write())
	})
}

// TestNodesHaveValidCertificatesAfterAnOutage: the cluster doubts its clocks after two months, and who is to say that they are right is a client. So what nodes show
// clients goes by the clocks on which they agree.
func TestNodesHaveValidCertificatesAfterAnOutage(t *testing.T) {
	t.Parallel()
	const off = 60 * 24 * time.Hour
	inWorld(t, func(w *world) {
		pass, _ := w.epochs()
		w.unsealed(3)
		for _, id := range w.ids() {
			w.kill(id)
		}
		pass(off)
		w.wake()
		w.unseal(w.ids()...)
		w.within(2*time.Minute, "every node has a certificate that clients take", func() bool {
			for _, n := range w.leader().replica.State().Nodes() {
				c, err := x509.ParseCertificate(n.Certificate)
				if now := time.Now().Add(off); err != nil || now.Before(c.NotBefore) || now.After(c.NotAfter) {
					return false
				}
			}
			return true
		})
		pass(-off)
	})
}

// TestClocksThatWereWrongForAMinute: what nodes show was signed while all clocks were wrong. Within a minute after they are right again clients take it, whatever the clocks said before.
func TestClocksThatWereWrongForAMinute(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, off := range map[string]time.Duration{"ahead": 11 * 24 * time.Hour, "behind": -60 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				ahead := w.jumping()
				w.unsealed(3)
				good := func() bool {
					now := time.Now().Add(time.Duration(ahead.Load()))
					return !slices.ContainsFunc(w.live(), func(p *process) bool {
						c, err := x509.ParseCertificate(p.shown.now.Load().Certificate[0])
						return err != nil || selfSigned(c) || now.Before(c.NotBefore) || now.After(c.NotAfter)
					})
				}
				w.within(time.Minute, "all have certificates", good)
				ahead.Store(int64(off))
				w.within(2*time.Minute, "the nodes take others", func() bool {
					return good() && !slices.ContainsFunc(w.live(), func(p *process) bool {
						c, err := x509.ParseCertificate(p.shown.now.Load().Certificate[0])
						return err != nil || time.Until(c.NotBefore).Abs() < time.Hour
					})
				})
				ahead.Store(0)
				w.within(time.Minute+10*time.Second, "clients take all nodes again", good)
				time.Sleep(5 * time.Minute)
				before := w.leader().replica.State().Applied()
				time.Sleep(10 * time.Minute)
				if n := w.leader().replica.State().Applied() - before; n > 5 {
					t.Errorf("the log got %d entries in ten idle minutes", n)
				}
			})
		})
	}
}

// TestOneClockThatIsWrong is in the node's status, whether the node leads or not, and the node still knows what time it is.
func TestOneClockThatIsWrong(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var ahead sync.Map // fsm.NodeID → time.Duration
		w.alter = func(p *process, c *vault.Config) {
			c.Now = func() time.Time {
				off, _ := ahead.Load(p.id)
				by, _ := off.(time.Duration)
				return time.Now().Add(by)
			}
		}
		w.unsealed(3)
		time.Sleep(6 * time.Second) // all have compared
		for _, p := range []*process{w.followers()[0], w.leader()} {
			for _, off := range []time.Duration{25 * time.Hour, -46 * 365 * 24 * time.Hour} {
				ahead.Store(p.id, off)
				if now, _ := p.vault.Control.Clock.Known(); time.Until(now).Abs() > time.Second {
					t.Errorf("%s takes a clock for right that was set just now: %s", p.id, now)
				}
				w.within(6*time.Second, "status says whose clock is wrong", func() bool {
					return strings.Contains(p.vault.Control.Clock.Alarm(), "off the others'")
				})
				for _, other := range w.live() {
					if says := other.vault.Control.Clock.Alarm(); other != p && says != "" {
						t.Errorf("%s is wrong, and %s says %q", p.id, other.id, says)
					}
				}
				if now, sure := p.vault.Control.Clock.Known(); !sure || time.Until(now).Abs() > time.Second {
					t.Errorf("%s takes it to be %s (%v)", p.id, now, sure)
				}
				ahead.Store(p.id, time.Duration(0))
				w.within(6*time.Second, "it is right again", func() bool { return p.vault.Control.Clock.Alarm() == "" })
			}
		}
	})
}

// TestAClusterThatWasOffForLongerThanCertificatesLast: no administrator is left, and the cluster goes by the time of before. Custodians appoint one by the time that it is, and he confirms that.
func TestAClusterThatWasOffForLongerThanCertificatesLast(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const off = 400 * 24 * time.Hour
	inWorld(t, func(w *world) {
		pass, request := w.epochs()
		w.unsealed(3)
		for _, id := range w.ids() {
			w.kill(id)
		}
		pass(off)
		w.wake()
		w.unseal(w.ids()...)
		w.elect(w.followers()[0], "dora")
		if end := w.admin.NotAfter.Time(); end.Before(time.Now().Add(off)) || end.After(time.Now().Add(off+2*time.Hour)) {
			t.Errorf("dora is one until %s", end)
		}
		if now := w.leader().replica.State().Time().Time(); time.Until(now).Abs() > time.Hour {
			t.Errorf("an appointment took the log's time to %s", now)
		}
		_, err := w.leader().vault.Control.Order(w.ctx(), w.admin, request(), fsm.ConfirmClock{Time: fsm.TimeOf(time.Now().Add(off))})
		w.must(err)
		_, _, err = w.leader().vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "after", Algorithm: hsm.Ed25519})
		w.must(err)
		pass(-off)
	})
}
