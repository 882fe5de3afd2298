package cli

import (
	"context"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// ClusterIn returns the cluster that a SPIFFE ID names, or "".
func ClusterIn(name string) string {
	return lookup.ClusterIn(name)
}

// OwnNames refuses a SPIFFE ID of another cluster.
func OwnNames(ctx context.Context, c *client.Client, names ...string) error {
	return lookup.OwnNames(ctx, c, names...)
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
	return lookup.ShortNames(names)
}

// Except returns the items of all that are not in others.
func Except(all, others []string) []string {
	return lookup.Except(all, others)
}
