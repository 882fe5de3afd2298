package lease_test

import (
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// pausedProcess has clocks that agree, apart from a step of wall time. It is paused before the reads that paused selects.
type pausedProcess struct {
	now, wallStep time.Duration
	reads         int
	paused        func(read int) bool
}

func (p *pausedProcess) Now() time.Duration {
	if p.reads++; p.paused(p.reads) {
		p.now += 200 * time.Millisecond
	}
	return p.now
}

func (p *pausedProcess) wall() time.Time { return time.Unix(0, int64(p.Now()+p.wallStep)) }

// look compares a reading with one at which all clocks showed zero.
func (p *pausedProcess) look() error {
	watch := lease.NewWatch(lease.Config{Rho: 0.1})
	return errors.Join(watch.Look(lease.Readings{}), watch.Look(lease.Read(p, p, p.wall)))
}

func TestAPauseBetweenClocksIsNoJumpAndHidesNone(t *testing.T) {
	for at := 1; at <= 4; at++ {
		for _, step := range []time.Duration{0, time.Second, -time.Second} {
			p := pausedProcess{wallStep: step, paused: func(read int) bool { return read == at }}
			if err := p.look(); errors.Is(err, lease.ErrClock) != (step != 0) {
				t.Errorf("a pause before read %d, and a step of %s: %v", at, step, err)
			}
		}
	}
}

func TestClocksThatAreAlwaysSlowToReadAreStillCompared(t *testing.T) {
	p := pausedProcess{wallStep: time.Minute, paused: func(int) bool { return true }}
	if err := p.look(); !errors.Is(err, lease.ErrClock) {
		t.Errorf("the step was not noticed: %v", err)
	}
}
