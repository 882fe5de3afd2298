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

func ClusterIn(name string) string { return fsm.Actor(strings.TrimSpace(name)).Cluster() }

// OwnNames refuses a SPIFFE ID of another cluster, whose short form would name somebody of this one.
// It asks a node only if there is a SPIFFE ID among the names.
func OwnNames(ctx context.Context, c *client.Client, names ...string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return ClusterIn(name) == "" })
	if len(names) == 0 {
		return nil
	}
	status, err := c.Status(ctx, &vaultpb.StatusRequest{})
	if err != nil {
		return err
	}
	for _, name := range names {
		if ClusterIn(name) != status.GetCluster() {
			return BadArgument(fmt.Sprintf("%.200q is not an identity of this cluster (%s)", name, status.GetCluster()), "")
		}
	}
	return nil
}

// HolderName returns a name as certificates and tokens of a role have it. A node cannot do that for a request that the caller signs.
func HolderName(ctx context.Context, c *client.Client, role, name string) (string, error) {
	return fsm.HolderName(ClusterIn(name), fsm.Role(role), name), OwnNames(ctx, c, name)
}

// NamesExactly reports whether a key has the users of a selector in the same case. Listings match a provider's names in any case,
// which is right for restrictions only.
func NamesExactly(k *vaultpb.Key, selectors []string) bool {
	for _, selector := range selectors {
		names, is := strings.CutPrefix(selector, fsm.UsersLabel+"=")
		if is && len(Except(ShortNames(strings.Split(names, ",")), UsersOf(k))) > 0 {
			return false
		}
	}
	return true
}

// ShortNames returns names in the spelling that the label users stores.
func ShortNames(names []string) (short []string) {
	for _, name := range names {
		short = append(short, string(fsm.ShortName(name)))
	}
	return short
}

// Except returns the items of all that are not in others.
func Except(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}
