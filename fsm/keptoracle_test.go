package fsm_test

import (
	"github.com/conclave-vault/conclave/fsm"
)

// promise is the oracle of the exhaustive check: what the manual lets a user expect after a sequence of steps. It counts time in
// ticks. It learns from the state machine only whether a command was accepted, and what state each version is in.
type promise struct {
	now, lifetime, restoredAt int
	restored                  bool
	primary                   fsm.Version
	versions                  [2]expectation
}

// expectation is the promise for one old version.
type expectation struct {
	evidence
	logged evidence // what the log shows, counted from a backup

	signedOff bool
	unmoved   bool // it has a write that no rewrap has followed
	lastWrite int
	readAge   int // how long after the last write its latest read came

	named       bool // a person has ordered its destruction by name
	declared    bool // and has declared it unneeded
	idle        bool // a job has ordered it without a statement
	interrupted bool // a hold, a search or a restore may have left its destruction to an officer

	retiresAt fsm.Time // the date of the folder's retirement that made its latest sign-off, or zero
}

// retires reports whether a folder's retirement will destroy the version.
func (e *expectation) retires() bool { return e.signedOff && !e.retiresAt.IsZero() }

type evidence struct {
	needed   bool
	outlived int  // the age of its oldest data that was read after the lifetime
	doubted  bool // only a search has withdrawn its sign-off
}

func (p *promise) of(n fsm.Version) *expectation { return &p.versions[n-1] }

func (p *promise) outlived(n fsm.Version) bool {
	age := p.of(n).outlived
	return age != 0 && p.lifetime <= age
}

func (p *promise) kept(n fsm.Version) bool { return p.of(n).needed || p.outlived(n) }

func (p *promise) expired(n fsm.Version) bool {
	return p.lifetime != 0 && p.now-max(p.of(n).lastWrite, p.restoredAt) >= p.lifetime
}

func (p *promise) finished(n fsm.Version) bool {
	return n < p.primary && !p.kept(n) && (p.of(n).signedOff || p.expired(n))
}

func (p *promise) need(n fsm.Version) {
	e := p.of(n)
	e.needed, e.logged.needed = true, true
	e.signedOff, e.doubted = false, false
}

func (p *promise) signOffRange(below fsm.Version, held [2]bool) {
	for n := fsm.Version(1); n < below; n++ {
		if e := p.of(n); !p.kept(n) && !e.unmoved && !e.signedOff && !held[n-1] {
			p.signOff(n)
		}
	}
}

func (p *promise) signOffByName(n fsm.Version) {
	if e := p.of(n); !e.signedOff {
		e.unmoved, e.readAge = false, 0
		p.signOff(n)
	}
}

func (p *promise) signOff(n fsm.Version) {
	e := p.of(n)
	e.evidence = evidence{}
	e.signedOff, e.retiresAt = true, 0
	e.interrupted = e.named || e.idle
}

// call is any call by a caller with the right, whether it succeeds or not.
func (p *promise) call(n fsm.Version, duringWait bool) {
	if e := p.of(n); e.signedOff || e.doubted || (duringWait && !e.named) {
		p.need(n)
	}
}

func (p *promise) read(n fsm.Version) {
	e := p.of(n)
	e.readAge = p.now - max(e.lastWrite, p.restoredAt)
	p.weighRead(n)
}

func (p *promise) weighRead(n fsm.Version) {
	e := p.of(n)
	if p.lifetime == 0 || e.readAge < p.lifetime || n == p.primary || e.signedOff || e.needed {
		return
	}
	if !p.outlived(n) {
		e.logged.outlived = max(e.logged.outlived, e.readAge)
	}
	e.outlived = max(e.outlived, e.readAge)
}

func (p *promise) write(n fsm.Version) {
	e := p.of(n)
	e.lastWrite, e.readAge = p.now, 0
	e.unmoved = true
}

// search is a failed search that had to leave the version out. Such noise is no evidence, with one exception: if it stops a
// destruction that only a sign-off allowed, it counts as a call. One forged input then keeps the version.
func (p *promise) search(n fsm.Version, waitsIfFinished bool) {
	if e := p.of(n); e.signedOff && waitsIfFinished && (e.retires() || !p.expired(n)) {
		p.need(n)
	} else if e.signedOff {
		e.signedOff = false
		e.doubted, e.logged.doubted = true, true
		e.interrupted = true
	}
}

func (p *promise) setLifetime(ticks int) {
	shorter := ticks != 0 && (p.lifetime == 0 || ticks < p.lifetime)
	if p.lifetime = ticks; shorter {
		p.weighRead(1)
		p.weighRead(2)
	}
}

func (p *promise) setPrimary(n fsm.Version) {
	if p.primary == 1 {
		p.of(1).lastWrite, p.of(1).readAge = p.now, 0
	}
	if p.primary = n; n == 1 {
		p.of(1).signedOff = false
	}
}

// hold reports whether the promise allows a destruction to be held. Outside a statement, protect_in_use decides that.
func (p *promise) hold(n fsm.Version) (allowed bool) {
	e := p.of(n)
	e.interrupted = true
	allowed = !p.finished(n) || e.named || e.idle
	if !e.doubted || p.outlived(n) {
		p.need(n)
	}
	return allowed
}

// restore returns the promise after a restore of the backup p with the log of a lost cluster.
func (p promise) restore(lost promise, complete bool) promise {
	p.now, p.restoredAt, p.restored = lost.now, lost.now, true
	for i := range p.versions {
		e, logged := &p.versions[i], lost.versions[i].logged
		e.signedOff = e.signedOff && complete && lost.versions[i].signedOff
		e.needed = e.needed || logged.needed
		e.doubted = (e.doubted || logged.doubted) && !e.needed
		e.outlived = max(e.outlived, logged.outlived)
		e.interrupted = true
	}
	p.setLifetime(lost.lifetime)
	return p
}
