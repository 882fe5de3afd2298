package ca

import (
	"cmp"
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// StrangerBehind names who made a key, unless that was an administrator or the caller. Who may create keys can put one under a name that somebody
// else plans to use, so a command that goes on with an existing key asks this first.
func StrangerBehind(ctx context.Context, c *client.Client, k *vaultpb.Key) (fsm.Who, error) {
	maker := fsm.Actor(cmp.Or(k.GetFirstOwner(), k.GetOwner()))
	if maker.Role() == fsm.RoleAdministrator {
		return "", nil
	}
	self, err := c.GetSelf(ctx, &vaultpb.GetSelfRequest{})
	if err != nil || self.GetWho() == string(fsm.WhoOf(maker)) {
		return "", err
	}
	return fsm.WhoOf(maker), nil
}
