package lease

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/seed"
)

// lengthAt is the Length in the state at an index.
func (m *model) lengthAt(log []entry, applied uint64) (length Length, since uint64) {
	for i := applied; i > 0; i-- {
		if e := log[i-1]; e.sets {
			return e.length, i
		}
	}
	return m.length, 0
}

// lengths is how a process chooses the length of its grants.
func (p *process) lengths() Lengths {
	l := Lengths{ShortTerm: p.holder.ShortTerm(), State: func() Length {
		length, _ := p.m.lengthAt(p.disk.log, p.applied)
		return length
	}}
	if p.setLong {
		l.Agreed = func() bool { return true }
	}
	return l
}

// changeLength has a leader change the length now and then. It raises the feature level first, halfway through a campaign.
func (p *process) changeLength() {
	m := p.m
	length, since := m.lengthAt(p.disk.log, p.applied)
	if _, latest := m.lengthAt(p.disk.log, uint64(len(p.disk.log))); !m.changes || latest != since {
		return // a change is under way, and the state machine would refuse a stale one
	}
	switch now := m.rand.IntN(100) == 0; {
	case length == Unrecorded:
		if m.now < 5*time.Minute {
			return
		}
		length = Shortening
	case p.table.LongExpired():
		length = Short
	case now && length == Long:
		length = Shortening
	case now:
		length = Long
	default:
		return
	}
	m.changed++
	p.add(entry{sets: true, length: length})
}

// TestNoValidLeaseWhileLengthsDiffer is the promise with unequal settings that change at each restart, and then with a length in the state
// that keeps changing.
func TestNoValidLeaseWhileLengthsDiffer(t *testing.T) {
	models := seed.Rand(t)
	var acks, changed int
	for round := range rounds() {
		m := newModel(t, 3, models.Uint64())
		m.length, m.changes = Unrecorded, true
		m.campaign(10*time.Minute, nil)
		if acks, changed = acks+m.acks, changed+m.changed; m.violations > 0 {
			t.Fatalf("round %d: %d violations", round, m.violations)
		}
	}
	if acks < 1000 || changed < 50 {
		t.Errorf("%d acknowledgements and %d changes of the length are too few to say anything", acks, changed)
	}
}

// replace cuts a node off, and has another elected, which then proposes a restriction. It returns how long that waits.
func (m *model) replace(lost, next int) time.Duration {
	for id := range m.nodes {
		m.cut[[2]int{lost, id}], m.cut[[2]int{id, lost}] = id != lost, id != lost
	}
	began, leader := m.now, m.nodes[next]
	leader.elect()
	m.run(m.now+time.Minute, func() bool { return leader.table != nil })
	index := leader.propose()
	m.run(m.now+time.Minute, func() bool { return m.acked >= index })
	waited := m.now - began
	m.run(m.now+time.Minute, nil)
	return waited
}

// TestLengthScenarios: the first leader is lost, and its successor has the short setting.
func TestLengthScenarios(t *testing.T) {
	for name, c := range map[string]struct {
		length  Length
		setLong bool // on the first leader
		before  func(*model)
		long    bool // whether the successor must wait for a long lease
	}{
		"unequal settings":     {length: Unrecorded, setLong: true, long: true},
		"short settings":       {length: Unrecorded},
		"a long length":        {length: Long, long: true},
		"a short length":       {length: Short, setLong: true},
		"a length just raised": {length: Short, long: true, before: func(m *model) { m.set(Long, time.Second) }},
		"a length just shortened": {length: Long, long: true, before: func(m *model) {
			m.set(Shortening, 100*time.Millisecond)
			if m.nodes[0].table.LongExpired() {
				m.set(Short, 100*time.Millisecond)
			}
		}},
		"a length shortened long ago": {length: Long, before: func(m *model) {
			m.set(Shortening, 20*time.Second)
			if m.nodes[0].table.LongExpired() {
				m.set(Short, time.Second)
			}
		}},
		// Node 1 misses the whole term of node 2, which grants long leases.
		"a term between": {length: Unrecorded, long: true, before: func(m *model) {
			m.nodes[1].paused, m.nodes[2].setLong = m.now+2*time.Second, true
			m.nodes[1].leader = nil
			m.nodes[2].elect()
			m.run(m.nodes[1].paused-time.Millisecond, nil)
			m.nodes[1].disk.term, m.nodes[1].disk.log, m.nodes[1].paused = m.nodes[2].disk.term, m.nodes[2].disk.log, 0
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3, 7)
			m.calm, m.length = true, c.length
			m.nodes[0].setLong, m.nodes[1].setLong, m.nodes[2].setLong = c.setLong, false, false
			m.nodes[0].elect()
			m.run(30*time.Second, nil)
			if c.before != nil {
				c.before(m)
			}
			waited := m.replace(0, 1)
			if m.violations > 0 {
				t.Errorf("%d violations", m.violations)
			}
			if long := waited > m.cfg.Long; long != c.long || waited > 2*m.cfg.Long {
				t.Errorf("the restriction waited %s", waited)
			}
		})
	}
}

// set has the first node commit a length, and lets some time pass.
func (m *model) set(length Length, then time.Duration) {
	m.nodes[0].add(entry{sets: true, length: length})
	m.run(m.now+then, nil)
}
