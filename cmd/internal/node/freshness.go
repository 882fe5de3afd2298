package node

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/vault/control"
)

// maxAlertLag is how far a node's state may trail the leader's and still be a source of alerts. A follower that always lags a few seconds
// behind a busy leader must not fall silent, because it may be the only node with receivers.
const maxAlertLag = time.Minute

// freshness tells one goroutine whether the node's state is recent enough to raise or clear alerts.
type freshness struct {
	node    *node
	target  uint64    // the leader's commit index at the last answer
	askedAt time.Time // zero: no leader has answered this process
	lagging bool      // the last check found the state below target
}

// check asks the leader how far the log is, and waits briefly for those entries. Without an answer it goes by the previous one, so a node
// that was current when it lost its leader still announces dates.
func (f *freshness) check(ctx context.Context) bool {
	n := f.node
	if _, led := n.cluster.Leader(); led && (!f.lagging || time.Since(f.askedAt) > maxAlertLag) {
		ctx, cancel := context.WithTimeout(ctx, control.MaxCatchUp)
		defer cancel()
		if index, err := n.cluster.ReadIndex(ctx); err == nil {
			f.target, f.askedAt = index, time.Now()
			_ = n.cluster.WaitApplied(ctx, index) // the comparison below has the outcome
		}
	}
	f.lagging = n.replica.Applied() < f.target
	return !f.askedAt.IsZero() && !f.lagging
}
