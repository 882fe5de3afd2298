package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// clockPeriod is how often the clocks of the machine are compared.
const clockPeriod = 100 * time.Millisecond

// watchClocks compares this machine's clocks with each other. Other nodes' clocks come with renewals and their answers.
func (l *Leases) watchClocks(ctx context.Context) error {
	if l.cfg.BootClock == nil {
		<-ctx.Done()
		return nil
	}
	watch, wait := lease.NewWatch(l.cfg.Lease), l.cfg.Lease.W(l.cfg.Lease.D)
	for quiet := wait; pause(ctx, clockPeriod); quiet += clockPeriod { // counted, because no clock is believed here
		err := watch.Look(lease.Read(l.cfg.Clock, l.cfg.BootClock, time.Now))
		if err == nil {
			continue
		}
		l.distrustClock(err)
		if quiet < wait { // a leader whose clocks go on disagreeing would wait for ever: another one can acknowledge
			l.node.handOver(ctx)
		}
		quiet = 0
	}
	return nil
}

// hear compares a process's clock with this one's, and notes what it says of others'. Whoever comes next finds the consequences drawn.
func (l *Leases) hear(from lease.Reading, others []lease.Reading) error {
	l.hearing.Lock()
	defer l.hearing.Unlock()
	l.peers.Told(others)
	err := l.peers.Heard(from)
	if err != nil {
		l.distrustClock(fmt.Errorf("process %s: %w", from.Boot, err))
	}
	return err
}

// say is what this node says of clocks.
func (l *Leases) say() (own lease.Reading, others []lease.Reading) {
	l.hearing.Lock()
	defer l.hearing.Unlock()
	return l.peers.Own(), l.peers.Others()
}

// distrustClock gives up what rests on the clock: this node's leases, and as leader what it knows of others'. Both come back with
// new messages; as leader it acknowledges nothing before all that it may have granted has run out. One process whose clock jumps
// time and again costs no more than the round trip to a new lease, else it would keep a leader from acknowledging anything.
func (l *Leases) distrustClock(err error) {
	l.holder.Drop()
	if table := l.node.tenure.Load(); table != nil && !errors.Is(err, lease.ErrOneClock) {
		table.Distrust()
	}
	poke(l.renewNow)
	// Logging comes last, because a write can block, and the node must not rely on its clock meanwhile.
	l.log.Warn("the clock is not reliable; this node drops its leases and asks for new ones", "err", err)
}
