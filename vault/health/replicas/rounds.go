package replicas

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

const (
	// maxAttempts bounds the search for an index. The distance at least doubles after each miss, so a busy cluster needs two to four.
	maxAttempts = 12
	// attemptsForLaggards is how many indexes a node may fail to reach before the others are compared without it.
	attemptsForLaggards = 3
)

// Why a member was not compared. Anyone who may see the status reads these, so they quote no error.
const (
	whySilent       = "it does not answer"
	whyOtherRelease = "it runs another release than the leader"
	whyMissed       = "it was not at the agreed index in time"
	whyNoDigest     = "it did not finish hashing its records"
)

// comparison is the leader's side of one comparison.
type comparison struct {
	*Comparer
	result  Result
	earlier *Result
	nodes   []fsm.NodeID // that still take part
}

func (c *Comparer) compare(ctx context.Context, began fsm.Time) *Result {
	run := &comparison{Comparer: c, result: Result{Began: began}, earlier: c.Report().Last}
	for _, n := range c.plane.State().Nodes() {
		if n.RemovedAt == 0 {
			run.nodes = append(run.nodes, n.ID)
		}
	}
	run.agreeOnIndex(ctx)
	run.result.group(run.collectDigests(ctx))
	run.result.keepUnresolved(run.earlier)
	slices.SortFunc(run.result.Skipped, func(a, b Skipped) int { return cmp.Compare(a.Node, b.Node) })
	return new(run.result)
}

func (c *comparison) skip(node fsm.NodeID, why string) {
	c.nodes = slices.DeleteFunc(c.nodes, func(n fsm.NodeID) bool { return n == node })
	c.result.Skipped = append(c.result.Skipped, Skipped{node, why})
}

// agreeOnIndex leaves in c.nodes the nodes that hold their state at c.result.Index.
func (c *comparison) agreeOnIndex(ctx context.Context) {
	var answers map[fsm.NodeID]holdAnswer
	ahead, lagged := uint64(0), 0
	for attempt := 0; attempt < maxAttempts && lagged < attemptsForLaggards && ctx.Err() == nil; attempt++ {
		current := c.plane.State().Applied()
		answers = c.askToHold(ctx, current+ahead)
		holders, passed := 0, uint64(0)
		c.result.Index = 0
		for _, a := range answers {
			if a.Held != 0 {
				holders++
				c.result.Index = a.Held
			}
			passed = max(passed, a.Passed)
		}
		if holders == len(c.nodes) {
			break
		}
		switch {
		case passed != 0:
			ahead = 2 * (passed - current)
		case holders == 0: // the writes have stopped before the index
			ahead = 0
		default:
			lagged++
		}
	}
	for _, node := range slices.Clone(c.nodes) {
		if held := answers[node].Held; held == 0 || held != c.result.Index {
			c.skip(node, whyMissed)
		}
	}
}

// askToHold skips the nodes that cannot take part, so that later attempts do not wait for them again.
func (c *comparison) askToHold(ctx context.Context, index uint64) map[fsm.NodeID]holdAnswer {
	answers := askEach(c.nodes, func(node fsm.NodeID) (holdAnswer, error) {
		ctx, cancel := c.withPatience(ctx, reachWithin)
		defer cancel()
		return control.Ask[holdAnswer](ctx, c.plane, node, kindHold, holdQuery{Index: index, Release: c.release})
	})
	for _, node := range slices.Clone(c.nodes) {
		a, answered := answers[node]
		if a.Last != nil && (c.earlier == nil || a.Last.Began.After(c.earlier.Began)) {
			c.earlier = a.Last
		}
		switch {
		case !answered:
			c.skip(node, whySilent)
		case a.OtherRelease:
			c.skip(node, whyOtherRelease)
		}
	}
	return answers
}

func (c *comparison) collectDigests(ctx context.Context) map[fsm.NodeID][32]byte {
	ctx, cancel := context.WithTimeout(ctx, holdFor)
	defer cancel()
	digests := askEach(c.nodes, func(node fsm.NodeID) ([32]byte, error) {
		digest, err := c.awaitDigest(ctx, node)
		if err != nil && !errors.Is(err, context.Canceled) {
			c.plane.Logger.Warn("a node's records were not compared", "peer", node, "err", err)
		}
		return digest, err
	})
	for _, node := range slices.Clone(c.nodes) {
		if _, hashed := digests[node]; !hashed {
			c.skip(node, whyNoDigest)
		}
	}
	return digests
}

func (c *comparison) awaitDigest(ctx context.Context, node fsm.NodeID) (digest [32]byte, _ error) {
	for ctx.Err() == nil {
		asking, cancel := c.withPatience(ctx, answerWithin)
		a, err := control.Ask[digestAnswer](asking, c.plane, node, kindDigest, c.result.Index)
		cancel()
		if err != nil {
			return digest, err
		}
		if len(a.Digest) == len(digest) {
			return [32]byte(a.Digest), nil
		}
	}
	return digest, ctx.Err()
}

// withPatience bounds a call whose handler itself waits for some time.
func (c *comparison) withPatience(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, wait+c.plane.AskTimeout())
}

// askEach asks all nodes at once, and returns the answers of any type that came without an error.
func askEach[A any](nodes []fsm.NodeID, ask func(fsm.NodeID) (A, error)) map[fsm.NodeID]A {
	answers := map[fsm.NodeID]A{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, node := range nodes {
		calls.Go(func() {
			if a, err := ask(node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[node] = a
			}
		})
	}
	calls.Wait()
	return answers
}
