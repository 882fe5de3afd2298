package vault

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// A node that is catching up is not faulty, so its backups wait for what it lacks. Each wait is bounded, and returns no error: the backup
// then goes on with what the node has, and reports what is missing.
const (
	// maxStateWait covers the installation of a large snapshot, which shows no progress.
	maxStateWait = 5 * time.Minute
	// maxFetchStall is how long the fetch of missing events may make no progress. It covers the first few retries of that fetch.
	maxFetchStall  = 10 * time.Second
	fetchPollEvery = 50 * time.Millisecond
)

// awaitState waits until the node has replayed its own log, and has applied what the leader has committed, if a leader answers.
func (b *Backups) awaitState(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxStateWait)
	defer cancel()
	r := b.plane.Replica
	if _, err := r.WaitFor(ctx, func(s *fsm.State) bool { return r.Complete(s) == nil || r.Differs() != nil }); err != nil {
		return
	}
	if index, err := b.plane.Proposer.ReadIndex(ctx); err == nil {
		_, _ = r.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= index })
	}
}

// awaitEvent waits while the node fetches the log up to a leaf. An installed snapshot brings the state before the events that led to it.
func (b *Backups) awaitEvent(ctx context.Context, leaf uint64) {
	var reached uint64
	for advanced := time.Now(); time.Since(advanced) < maxFetchStall; {
		from, to := b.journal.Gap(leaf + 1)
		if from == to {
			return
		}
		if from > reached {
			reached, advanced = from, time.Now()
		}
		select {
		case <-time.After(fetchPollEvery):
		case <-ctx.Done():
			return
		}
	}
}
