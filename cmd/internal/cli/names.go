package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func clusterIn(name string) string { return fsm.Actor(strings.TrimSpace(name)).Cluster() }

// ownNames refuses a SPIFFE ID of another cluster, whose short form would name somebody of this one.
// It asks a node only if there is a SPIFFE ID among the names.
func ownNames(ctx context.Context, c *client.Client, names ...string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return clusterIn(name) == "" })
	if len(names) == 0 {
		return nil
	}
	status, err := c.Status(ctx, &vaultpb.StatusRequest{})
	if err != nil {
		return err
	}
	for _, name := range names {
		if clusterIn(name) != status.GetCluster() {
			return badArgument(fmt.Sprintf("%.200q is not an identity of this cluster (%s)", name, status.GetCluster()), "")
		}
	}
	return nil
}

// holderName returns a name as certificates and tokens of a role have it. A node cannot do that for a request that the caller signs.
func holderName(ctx context.Context, c *client.Client, role, name string) (string, error) {
	return fsm.HolderName(clusterIn(name), fsm.Role(role), name), ownNames(ctx, c, name)
}

// namesExactly reports whether a key has the users of a selector in the same case. Listings match a provider's names in any case,
// which is right for restrictions only.
func namesExactly(k *vaultpb.Key, selectors []string) bool {
	for _, selector := range selectors {
		names, is := strings.CutPrefix(selector, fsm.UsersLabel+"=")
		if is && len(except(shortNames(strings.Split(names, ",")), usersOf(k))) > 0 {
			return false
		}
	}
	return true
}
