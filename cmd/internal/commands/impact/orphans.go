package impact

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Orphans returns the names that have access within a path although nobody can call by them, each with the cause. It includes the names
// in the label users.
func Orphans(ctx context.Context, c *client.Client, path string) (map[string]string, error) {
	reply, err := c.WhoCan(ctx, &vaultpb.WhoCanRequest{Action: string(fsm.OpSign), Path: path})
	all := map[string]string{}
	for _, h := range reply.GetItems() {
		if h.GetOrphaned() {
			all[h.GetWho()] = h.GetWhy()
		}
	}
	return all, err
}
