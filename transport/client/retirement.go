package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// AwaitRetirement waits until the retirement of a folder, or its cancellation, has reached every key or was stopped. It returns the
// result, with the first page of the skipped versions. It outlasts a change of leader, and only ctx bounds it. The cluster continues
// without it.
func (c *Client) AwaitRetirement(ctx context.Context, q *vaultpb.GetRetirementRequest) (*vaultpb.RetirementReply, error) {
	var changed uint64
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		reply, err := c.GetRetirement(ctx, q)
		switch {
		case err == nil && reply.GetState() != "running":
			return reply, nil
		case err != nil && ctx.Err() == nil && !slices.Contains(outages, kind.Of(err)):
			return nil, err
		}
		changed = max(changed, reply.GetChangedVersions())
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, kind.New(kind.Deadline, fmt.Sprintf("the command is recorded, and the cluster goes on applying it; "+
				"it had changed %d versions when the wait ended", changed), nil)
		}
	}
}
