package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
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

// doubts lists what may give others a key's use or its material. It leaves out the settings that a description has, because apply makes those so. Empty: nothing.
func (want keySpec) doubts(k *vaultpb.Key) string {
	have := specOf(k)
	var all []string
	add := func(is bool, doubt string) {
		if is {
			all = append(all, doubt)
		}
	}
	add(want.Class == nil && *have.Class != fsm.ClassStandard, "class "+*have.Class)
	add(want.Users == nil && len(have.Users) > 0, "users "+strings.Join(have.Users, ", "))
	add(want.Exportable == nil && *have.Exportable, "it is exportable")
	add(have.Imported, "it was imported")
	add(have.Issues != "", "it is an authority, and may have templates and certificates")
	if at := slices.IndexFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil }); at >= 0 {
		all = append(all, fmt.Sprintf("version %d was exported", k.GetVersions()[at].GetVersion()))
	}
	return strings.Join(all, "; ")
}
