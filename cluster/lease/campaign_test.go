package lease

import (
	"os"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/seed"
)

// rounds of one size: 10 virtual minutes each, a fifth of a second in real time, eight times that under the race detector.
func rounds() uint64 {
	if os.Getenv("CONCLAVE_LONG") != "" {
		return 1000
	}
	return 6
}

// TestNoValidLeaseBesideAnOldState is the promise, for the protocol alone, under everything that messages, clocks and crashes do.
func TestNoValidLeaseBesideAnOldState(t *testing.T) {
	models := seed.Rand(t)
	for _, size := range []int{3, 5} {
		var acks, faults, grants, fences int
		for round := range rounds() {
			m := newModel(t, size, models.Uint64())
			m.campaign(10*time.Minute, nil)
			acks, faults, grants, fences = acks+m.acks, faults+m.faults, grants+m.grants, fences+m.fences
			if m.violations > 0 {
				t.Fatalf("%d nodes, round %d: %d violations", size, round, m.violations)
			}
		}
		t.Logf("%d nodes: %d minutes, %d acknowledgements, %d faults, %d leases, %d fences", size, 10*rounds(), acks, faults, grants, fences)
		if acks < 1000 || faults < 1000 || grants < 10_000 || fences < 1000 {
			t.Error("too little happened for this to say anything")
		}
	}
}

// TestWhatIsAskedOfCallers: the promise rests on two things that whoever uses the protocol must do. Without either it is broken.
func TestWhatIsAskedOfCallers(t *testing.T) {
	for name, alter := range map[string]func(*model){
		"acknowledging by the rule, not after the commit": func(m *model) { m.ack = func(*process, uint64) bool { return true } },
		"the state machine's index, not raft's":           func(m *model) { m.report = func(p *process) uint64 { return p.commit } },
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3, seed.Of(t))
			alter(m)
			m.campaign(10*time.Minute, func() bool { return m.violations > 0 })
			if m.violations == 0 {
				t.Error("not caught")
			}
		})
	}
}

// servesByState is the scenario in which a process has a valid lease beside an old state, and must not act because that state has another one serve.
const servesByState = "who serves by the state"

// TestRareScenarios: rules whose absence is seldom met, each in the one course of events that needs it.
func TestRareScenarios(t *testing.T) {
	for name, run := range map[string]func(*model){
		// A leader that was replaced without noticing goes on granting to itself.
		"quorum echo": func(m *model) {
			for _, id := range []int{1, 2} {
				m.cut[[2]int{0, id}], m.cut[[2]int{id, 0}] = true, true
			}
			m.nodes[1].elect()
			m.run(m.now+time.Second, nil)
			m.nodes[1].propose()
		},
		// A second process on a copy of the storage speaks for the node to the next leader, while the first holds a lease of the last.
		"earlier processes": func(m *model) {
			m.double(2)
			m.nodes[1].elect()
			m.run(m.now+500*time.Millisecond, nil)
			m.nodes[1].propose()
		},
		// The same, long after the second began, of which the leader before had never heard.
		"how long a process has run": func(m *model) {
			m.double(2)
			m.nodes[2].paused = m.now + 20*time.Second
			m.run(m.nodes[2].paused, nil)
			m.nodes[1].elect()
			m.run(m.now+500*time.Millisecond, nil)
			m.nodes[1].propose()
		},
		// The second is given leases, and nobody has it serve. Then the first, which serves, is back for a moment at a leader that has not
		// heard of the second.
		servesByState: func(m *model) {
			m.mute = true
			first := m.nodes[2]
			m.double(2)
			m.run(m.now+20*time.Second, nil)
			m.cut[[2]int{1, 2}], m.cut[[2]int{0, 2}] = true, true
			m.nodes[1].elect()
			m.run(m.now+10*time.Second, func() bool { return m.nodes[1].table != nil })
			first.hear(m.nodes[1].disk.term)
			first.renewWith(m.nodes[1], 0, 0)
			m.nodes[1].propose()
			m.run(m.now+200*time.Millisecond, nil)
			clear(m.cut)
		},
		// A holder sleeps between asking and the answer.
		"counting from sending": func(m *model) {
			p := m.nodes[2]
			m.run(m.now+m.between(0, time.Second), nil)
			p.renewWith(m.nodes[0], 0, time.Millisecond)
			m.run(m.now, nil)
			p.paused, p.frozen = m.now+1900*time.Millisecond, m.now+20*time.Second
			m.nodes[0].propose()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3, 7)
			m.calm = true
			m.nodes[0].elect()
			m.run(10*time.Second, nil)
			m.nodes[0].propose()
			m.run(20*time.Second, nil)
			before := m.acks
			run(m)
			m.run(m.now+20*time.Second, nil)
			if m.acks == before {
				t.Error("nothing was acknowledged")
			}
			if m.violations > 0 {
				t.Errorf("%d violations", m.violations)
			}
			if name == servesByState && m.unserving == 0 {
				t.Error("no process was kept from acting by the state alone")
			}
		})
	}
}
