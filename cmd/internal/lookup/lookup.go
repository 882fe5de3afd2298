// Package lookup reads names, keys and rules for the commands and for the planner of apply. It prints nothing.
package lookup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// MaxPage is the largest page that a node returns.
const MaxPage = 1000

// ClusterIn returns the cluster that a SPIFFE ID names, or "".
func ClusterIn(name string) string { return fsm.Actor(strings.TrimSpace(name)).Cluster() }

// OwnNames refuses a SPIFFE ID of another cluster, whose short form would name somebody of this one.
// It asks a node only if there is a SPIFFE ID among the names.
func OwnNames(ctx context.Context, c *client.Client, names ...string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return ClusterIn(name) == "" })
	if len(names) == 0 {
		return nil
	}
	status, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	for _, name := range names {
		if ClusterIn(name) != status.GetCluster() {
			return kind.New(kind.InvalidArgument, fmt.Sprintf("%.200q is not an identity of this cluster (%s)", name, status.GetCluster()), nil)
		}
	}
	return nil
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

// UsersOf returns the names in a key's label users.
func UsersOf(k *vaultpb.Key) []string {
	var own fsm.Key
	for _, l := range k.GetLabels() {
		own.Labels = append(own.Labels, fsm.Label{Name: l.GetName(), Value: l.GetValue()})
	}
	return own.Users()
}

// AlgorithmNames lists all algorithms.
func AlgorithmNames() []string {
	var all []string
	for _, a := range hsm.Algorithms() {
		all = append(all, string(a))
	}
	return all
}

// AllGrants reads all pages, and sorts the rules by path and identity.
func AllGrants(ctx context.Context, c *client.Client, q *vaultpb.ListGrantsRequest) (*vaultpb.ListGrantsReply, error) {
	all := &vaultpb.ListGrantsReply{}
	for page, err := range client.Pages(ctx, c.ListGrants, q, func(q *vaultpb.ListGrantsRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return nil, err
		}
		all.Items, all.Index = append(all.Items, page.GetItems()...), page.GetIndex()
	}
	slices.SortStableFunc(all.Items, func(a, b *vaultpb.Grant) int {
		return cmp.Or(cmp.Compare(a.GetPath(), b.GetPath()), cmp.Compare(a.GetWho(), b.GetWho()))
	})
	return all, nil
}

// StrangerBehind names who made a key, unless that was an administrator or the caller. Who may create keys can put one
// under a name that somebody else plans to use, so a command that goes on with an existing key asks this first.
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

// EachKey visits the keys that a query selects and the caller may read.
func EachKey(ctx context.Context, c *client.Client, q *vaultpb.ListKeysRequest, visit func(*vaultpb.Key)) error {
	q.PageSize = MaxPage
	for page, err := range client.Pages(ctx, c.ListKeys, q, func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			visit(k)
		}
	}
	return nil
}
