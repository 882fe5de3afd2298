package cli

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// boundaryPatience bounds the calls behind a warning. The status waits for nodes that do not answer.
const boundaryPatience = 10 * time.Second

// WarnOfBoundary warns if one of the named classes is hardware-only, and a node removes the devices' boundary. It ignores empty
// names and failed calls, because the warning must not change a command's outcome.
func (e *Env) WarnOfBoundary(ctx context.Context, c *client.Client, classes ...string) {
	ctx, cancel := context.WithTimeout(ctx, boundaryPatience)
	defer cancel()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(classes))) {
		if name == "" {
			continue
		}
		if reply, _ := c.GetClass(ctx, &vaultpb.GetClassRequest{Name: name}); !reply.GetClass().GetHardwareOnly() {
			continue
		}
		status, _ := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
		if gaps := advice.BoundaryGaps(status.GetNodes()); gaps != "" {
			e.Say("warning: class %s is hardware-only, but %s; %s", name, gaps, advice.BoundaryRemedy)
		}
		return
	}
}
