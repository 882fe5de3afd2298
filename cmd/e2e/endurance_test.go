package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

var enduranceTime = flag.Duration("endurance", 0, "how long BenchmarkEndurance runs; without it, the benchmark is skipped")

// BenchmarkEndurance sends paced traffic through every protocol that a node serves, and restarts one node repeatedly. It fails unless
// the resources of the other two level off. It prints its samples as it goes:
//
//	go test ./cmd/e2e -run '^$' -bench Endurance -benchtime 1x -timeout 0 -endurance 1h
//
// The usage log's copy of its newest segment takes twelve minutes to fill, so a run of under half an hour can mistake it for a leak.
func BenchmarkEndurance(b *testing.B) {
	length := *enduranceTime
	if length < time.Minute {
		b.Skip("give -endurance a duration of at least 1m")
	}
	c := dev(b)
	traffic := newMixedTraffic(b, c)
	restarted := c.follower(b)
	watched := slices.DeleteFunc(slices.Clone(c.nodes), func(n *member) bool { return n == restarted })
	pids, began := c.pids(), time.Now()

	var samples []footprint
	sample := func(ctx context.Context, _ *member, _ int) error {
		// The sum is judged, because a leader needs more than a follower, and either node may become the leader.
		sum := footprint{}
		for _, n := range watched {
			f, err := traffic.footprint(ctx, n)
			if err != nil {
				return err
			}
			fmt.Printf("%s %s %v\n", time.Since(began).Round(time.Second), n.id, f)
			for name, amount := range f {
				sum[name] += amount
			}
		}
		samples = append(samples, sum)
		return nil
	}
	restart := func(_ context.Context, _ *member, turn int) error {
		pid, err := restarted.pid()
		if err != nil {
			return err
		}
		return harness.Send(pid, restarted.dir, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[turn%2]) // dev starts it again
	}
	ctx, cancel := context.WithTimeout(b.Context(), length)
	defer cancel()
	var running sync.WaitGroup
	for _, a := range append(traffic.activities(length),
		activity{"sample", max(length/240, time.Second), sample}, activity{"restart", max(length/30, 40*time.Second), restart}) {
		running.Go(func() { a.repeat(ctx, b, watched) })
	}
	running.Wait()

	for _, n := range watched {
		if !harness.Alive(pids[n.dir], n.dir) {
			b.Errorf("%s exited during the run", n.id)
		}
	}
	report, err := levelsOff(samples)
	fmt.Print(report)
	if err != nil {
		b.Error(err)
	}
}

// activity is one kind of work that an endurance run repeats.
type activity struct {
	name  string
	every time.Duration
	do    func(ctx context.Context, n *member, turn int) error
}

// repeat runs the activity on the nodes in turn until ctx expires. Restarts and a busy machine fail some calls, but if more than a tenth
// fail, the run has not tested the activity.
func (a activity) repeat(ctx context.Context, b *testing.B, nodes []*member) {
	tick := time.NewTicker(a.every)
	defer tick.Stop()
	for turn, failed := 0, 0; ; turn++ {
		select {
		case <-ctx.Done():
			fmt.Printf("%s: %d turns, %d failed\n", a.name, turn, failed)
			if turn == 0 || failed > turn/10 {
				b.Errorf("%s failed in %d of %d turns", a.name, failed, turn)
			}
			return
		case <-tick.C:
		}
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), leastPatience)
		if err := a.do(call, nodes[turn%len(nodes)], turn); err != nil {
			failed++
			fmt.Printf("%s, turn %d: %v\n", a.name, turn, err)
		}
		cancel()
	}
}
