package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// strangerBehind names who made a key, unless that was an administrator or the caller. Who may create keys can put one under a name that somebody
// else plans to use, so a command that goes on with an existing key asks this first.
func strangerBehind(ctx context.Context, c *client.Client, k *vaultpb.Key) (fsm.Who, error) {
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

// unsaid lists what may give others a key's use or its material, as far as a description does not say so. Empty: nothing.
func (want keySpec) unsaid(k *vaultpb.Key) string {
	have := specOf(k)
	var all []string
	if want.Class == nil && *have.Class != fsm.ClassStandard {
		all = append(all, "class "+*have.Class)
	}
	if want.Users == nil && len(have.Users) > 0 {
		all = append(all, "users "+strings.Join(have.Users, ", "))
	}
	if !want.Imported && have.Imported {
		all = append(all, "it was imported")
	}
	if want.Exportable == nil && *have.Exportable {
		all = append(all, "it is exportable")
	}
	for _, v := range k.GetVersions() {
		if v.GetExportedAt() != nil && !*cmp.Or(want.Exportable, new(false)) {
			all = append(all, fmt.Sprintf("version %d was exported", v.GetVersion()))
			break
		}
	}
	return strings.Join(all, "; ")
}
