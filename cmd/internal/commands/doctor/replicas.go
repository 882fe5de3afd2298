package doctor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	replicasName   = "replicas"
	replicasAdvice = "restart or replace no node before you have read: conclave help replicas-differ"

	// comparisonWithin is above the time after which the leader gives up on a node.
	comparisonWithin = 5 * time.Minute
	// comparisonPoll is short, because a small cluster needs only milliseconds.
	comparisonPoll = 250 * time.Millisecond
	// comparisonLost is how long no node may know of the comparison before it counts as lost with its leader. A load balancer can
	// choose a node that hears of it only 15 seconds later.
	comparisonLost = 20 * time.Second
)

// replicas judges the comparison in a status.
func replicas(s *vaultpb.StatusReply) Result {
	c := s.GetReplicaComparison()
	var skipped []string
	for _, n := range c.GetSkipped() {
		skipped = append(skipped, quote.Line(fmt.Sprintf("%s was not compared, because %s", n.GetNode(), n.GetWhy())))
	}
	if differ := advice.ReplicasDiffer(s); differ != "" {
		return fail(replicasName, strings.Join(append([]string{differ}, skipped...), "; "), replicasAdvice)
	}
	if c == nil {
		return absent(replicasName, "not compared yet")
	}
	when := plain.Stamp(c.GetBeganAt().AsTime())
	if len(c.GetCompared()) < 2 && len(skipped) == 0 {
		return absent(replicasName, "not compared: the cluster had one node on %s", when)
	}
	if len(c.GetCompared()) < 2 {
		return absent(replicasName, "not compared on %s: %s", when, strings.Join(skipped, "; "))
	}
	equal := fmt.Sprintf("%s had equal records on %s, at index %d", quote.Line(strings.Join(c.GetCompared(), ", ")), when, c.GetIndex())
	if len(skipped) > 0 {
		return absent(replicasName, "%s; %s", equal, strings.Join(skipped, "; "))
	}
	return good(replicasName, "%s", equal)
}

// replicas fails only for a difference. A node that was not compared may be busy or down, which other requirements judge.
func (d deployment) replicas() finding {
	if d.compared == nil {
		if differ := advice.ReplicasDiffer(d.status); differ != "" {
			return missing("%s", differ)
		}
		return finding{State: stateSkipped, Found: "not compared: the leader gave no result"}
	}
	r := replicas(d.compared)
	if r.Status == Fail {
		return missing("%s", r.Found)
	}
	if r.Status != OK {
		return finding{State: stateSkipped, Found: r.Found}
	}
	return met("%s", r.Found)
}

// compareReplicas begins a comparison, and returns a status with its result. That status is nil if the comparison did not begin,
// or did not end in time.
func compareReplicas(ctx context.Context, c *client.Client) (compared *vaultpb.StatusReply, err error) {
	s, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true, CompareReplicas: true})
	if err != nil || s.GetComparingSince() == nil {
		return nil, err
	}
	began := s.GetComparingSince().AsTime()
	asked, seen := time.Now(), time.Now()
	for time.Since(asked) < comparisonWithin && time.Since(seen) < comparisonLost {
		select {
		case <-time.After(comparisonPoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if s, err = c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true}); err != nil {
			return nil, err
		}
		if last := s.GetReplicaComparison(); last != nil && !last.GetBeganAt().AsTime().Before(began) {
			return s, nil
		}
		if s.GetComparingSince() != nil {
			seen = time.Now()
		}
	}
	return compared, nil
}
