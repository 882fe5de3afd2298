package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/seed"
)

// actor is one goroutine of a campaign. It draws from its own generator, so the seed alone decides what it does and in which order.
// The scheduler decides how the actors interleave, and which node leads when a fault aims at the leader.
type actor struct {
	*campaign
	name string // in the script; empty: the script leaves it out
	dice *rand.Rand
}

// as returns the actor of a name.
func (c *campaign) as(format string, args ...any) actor { // any: as in fmt
	name := fmt.Sprintf(format, args...)
	return actor{c, name, seed.Stream(c.seed, name)}
}

// aside returns an actor for work in which the cluster's answers decide how often it draws, such as retries. It costs c one draw.
func (c actor) aside() actor {
	return actor{campaign: c.campaign, dice: seed.Stream(c.dice.Uint64(), "")}
}

// shared returns an actor that the nodes' goroutines call. The seed decides its draws, and the scheduler who gets which.
func (c *campaign) shared(name string) actor {
	return actor{campaign: c, dice: rand.New(&lockedSource{source: seed.Stream(c.seed, name)})}
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

func (c actor) between(least, most time.Duration) time.Duration {
	d := least + time.Duration(c.dice.Int64N(int64(most-least)))
	c.note(d.String())
	return d
}

// script holds the first steps of each actor: its pauses, commands, keys and faults.
type script struct {
	mu    sync.Mutex
	steps map[string][]string
}

// maxSteps bounds the script of one actor, because the long campaign has millions.
const maxSteps = 200

func (c actor) note(step string) {
	if c.name == "" {
		return
	}
	c.script.mu.Lock()
	defer c.script.mu.Unlock()
	if c.script.steps == nil {
		c.script.steps = map[string][]string{}
	}
	if steps := c.script.steps[c.name]; len(steps) < maxSteps {
		c.script.steps[c.name] = append(steps, step)
	}
}

// TestEqualSeedsGiveEqualOperations compares whole campaigns. An actor may get further in one of them, but never does anything else.
func TestEqualSeedsGiveEqualOperations(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	run := func(seed uint64) (steps map[string][]string) {
		inWorld(t, func(w *world) { steps = runCampaign(w, seed, terrain{size: 3}, 30*time.Second).script.steps })
		return steps
	}
	agree := func(a, b []string) bool { n := min(len(a), len(b)); return slices.Equal(a[:n], b[:n]) }
	chosen := seed.Of(t)
	first, again, other := run(chosen), run(chosen), run(chosen+1)
	for name, steps := range first {
		if !agree(steps, again[name]) {
			t.Errorf("with equal seeds, %s did\n%q and then\n%q", name, steps, again[name])
		}
	}
	for _, name := range []string{"faults", "officer 0", "signer 0 on n1", "certificates", "users", "budget", "classes"} {
		if len(first[name]) == 0 || len(again[name]) == 0 || agree(first[name], other[name]) {
			t.Errorf("%s did nothing, or the same with another seed: %q", name, first[name])
		}
	}
}
