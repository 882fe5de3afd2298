package control

import (
	"context"
	"time"
)

// leaderPatience is how long AwaitIndexOr waits for this node to catch up, and then for the leader's answer.
const leaderPatience = 20 * time.Millisecond

// AwaitIndexOr is AwaitIndex, but settles for the lower index enough if no leader answers. A leader can die after it has acknowledged a
// write and before its followers know that the write is committed. They then learn it only after an election.
func (p *Plane) AwaitIndexOr(ctx context.Context, index, enough uint64) error {
	for p.Applied() < index && enough < index && ctx.Err() == nil {
		waiting, stop := context.WithTimeout(ctx, leaderPatience)
		err := p.waitApplied(waiting, index)
		if stop(); err == nil {
			break
		}
		asking, stop := context.WithTimeout(ctx, leaderPatience)
		committed, err := p.Proposer.ReadIndex(asking)
		if stop(); err != nil {
			index = enough
		} else if committed < index {
			break
		}
	}
	return p.AwaitIndex(ctx, index)
}
