package lease

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/seed"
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

// lengths is how a process chooses the length of its grants. One with setLong stands for an earlier release, which grants long leases while
// the state records no length.
func (p *process) lengths() Lengths {
	return Lengths{ShortTerm: p.holder.ShortTerm(), State: func() Length {
		length, _ := p.m.lengthAt(p.disk.log, p.applied)
		if length == Unrecorded && p.setLong {
			return Long
		}
		return length
	}}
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
		// Node 2 leads for a moment, while node 0 still has its long lease.
		"a brief term before": {length: Unrecorded, setLong: true, long: true, before: func(m *model) {
			for id := 1; id < len(m.nodes); id++ {
				m.cut[[2]int{0, id}], m.cut[[2]int{id, 0}] = true, true
			}
			m.nodes[2].elect()
			m.run(m.now+2*time.Second, nil)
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

// TestDeposedTableScenarios: node 0 is deposed, and its table then reads a length that node 1 has committed.
func TestDeposedTableScenarios(t *testing.T) {
	lengthen := func(m *model, then time.Duration) {
		m.nodes[1].elect()
		m.run(m.now+time.Second, func() bool { return m.nodes[1].table != nil })
		m.nodes[1].add(entry{sets: true, length: Long})
		m.run(m.now+then, nil)
	}
	for name, run := range map[string]func(*model){
		// A renewal of the old term arrives late. Node 1 was elected with short leases, and waits only for those.
		"a late renewal": func(m *model) {
			p := m.nodes[2]
			seq := p.holder.seq
			m.run(m.now+time.Second, func() bool { return p.holder.seq > seq }) // its next renewal is a period away
			p.renewWith(m.nodes[0], m.cfg.Period()*3/4, 0)
			lengthen(m, m.cfg.Period()/2)
			m.cut[[2]int{1, 2}], m.cut[[2]int{2, 1}] = true, true
			m.run(m.now+m.cfg.Period()/2, nil) // the old table answers
			m.nodes[1].propose()
		},
		// The old table knows nothing of the long leases that node 1 has granted.
		"a later shortening": func(m *model) {
			lengthen(m, 5*time.Second)
			m.nodes[1].add(entry{sets: true, length: Shortening})
			m.run(m.now+100*time.Millisecond, nil)
			if m.nodes[0].former.LongExpired() {
				m.nodes[1].add(entry{sets: true, length: Short})
				m.run(m.now+100*time.Millisecond, nil)
			}
			m.replace(1, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3, 7)
			m.calm = true
			m.nodes[0].elect()
			m.run(30*time.Second, nil)
			run(m)
			m.run(m.now+20*time.Second, nil)
			if last := uint64(len(m.nodes[0].disk.log)); m.acked != last {
				t.Errorf("the restriction at %d was not acknowledged", last)
			}
			if m.violations > 0 {
				t.Errorf("%d violations", m.violations)
			}
		})
	}
}

// set has the first node commit a length, and lets some time pass.
func (m *model) set(length Length, then time.Duration) {
	m.nodes[0].add(entry{sets: true, length: length})
	m.run(m.now+then, nil)
}
