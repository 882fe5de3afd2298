package cluster

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// warnOfBoundDisks says that disks may depend on the address of a node that is about to be removed. Binding a disk uses a Tang key, as
// unlocking does.
func (r *removal) warnOfBoundDisks(ctx context.Context, e *cli.Env, c *client.Client) {
	patience := advice.KeyPatience
	if r.req.GetStolen() {
		patience = advice.UrgentPatience
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if !tangMayBeInUse(ctx, c) {
		return
	}
	e.Say("warning: disks that are bound with Tang store the nodes' addresses, and need a passphrase at boot once none of those answers. "+
		"Unless another node takes over the address of %s, update each disk with clevis luks edit -c: "+
		"conclave help storage/replace-a-node", r.req.GetNode())
}

// tangMayBeInUse reports whether a Tang key has been used. If the list breaks off, it reports whether there is such a key at all.
func tangMayBeInUse(ctx context.Context, c *client.Client) (exists bool) {
	query := &vaultpb.ListKeysRequest{Prefix: fsm.TangKeys}
	for page, err := range client.Pages(ctx, c.ListKeys, query, func(q *vaultpb.ListKeysRequest, at string) { q.PageToken = at }) {
		if err != nil {
			return exists
		}
		for _, k := range page.GetItems() {
			isTang := len(k.GetTangNetworks()) > 0
			exists = exists || isTang
			if isTang && slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetLastUsedAt() != nil }) {
				return true
			}
		}
	}
	return false
}
