package integrations

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// nameGuard keeps a name under which a client may have fetched one object from going to another. Ceph stores only the name with its
// data, and does not notice that it decrypts with other bytes.
type nameGuard struct{ overridden bool }

func (g *nameGuard) flag(c *cobra.Command) {
	c.Flags().BoolVar(&g.overridden, "reuse-name", false,
		"use a name that clients may know for another object; data that they stored under the name is then decrypted with the wrong key")
}

// check refuses such a name. wanted has the names that each key of the folder is about to get. A key that is not created yet may be "".
func (g *nameGuard) check(ctx context.Context, c *client.Client, folder string, wanted map[string][]string) error {
	names := slices.Concat(slices.Collect(maps.Values(wanted))...)
	if g.overridden || len(names) == 0 {
		return nil
	}
	owners, err := formerOwners(ctx, c, folder, names)
	if err != nil {
		return fmt.Errorf("checking whether clients know another object by the same name (--reuse-name skips this): %w", err)
	}
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		for _, name := range wanted[key] {
			// The objects of one import may share a name, as they did on their former server.
			returns := slices.ContainsFunc(owners[name], func(k *vaultpb.Key) bool { return slices.Contains(wanted[k.GetName()], name) })
			if len(owners[name]) > 0 && !returns {
				return errNameKnown(name, owners[name])
			}
		}
	}
	return nil
}

func errNameKnown(name string, owners []*vaultpb.Key) error {
	first := slices.MinFunc(owners, func(a, b *vaultpb.Key) int { return a.GetCreatedAt().AsTime().Compare(b.GetCreatedAt().AsTime()) })
	try := "another name; or, if no data needs that object any more, --reuse-name"
	if first.GetObject() != nil && !slices.Contains(objectNames(first), name) {
		try += "; or give the name back: " + suggest.Command("conclave kmip rename %s %s", first.GetName(), name)
	}
	return kind.New(kind.AlreadyExists, fmt.Sprintf("the name %q has belonged to %s, which a client may have fetched; a client that finds "+
		"its key by name, such as Ceph, would read its data with the wrong key", name, first.GetName()), map[string]string{kind.MetaTry: try})
}

// formerOwners returns, for each of the names, the objects that have or had it and that clients may know by it.
func formerOwners(ctx context.Context, c *client.Client, folder string, names []string) (map[string][]*vaultpb.Key, error) {
	owners := map[string][]*vaultpb.Key{}
	slices.Sort(names)
	return owners, eachObject(ctx, c, folder, func(k *vaultpb.Key) error {
		had, err := namesEver(ctx, c, k)
		had = slices.DeleteFunc(had, func(name string) bool { _, asked := slices.BinarySearch(names, name); return !asked })
		// A Re-key hands the name on, so its result is a rightful owner before its first fetch.
		if len(had) > 0 && (k.GetObject().GetReplaces() != "" || maybeFetched(ctx, c, k)) {
			for _, name := range had {
				owners[name] = append(owners[name], k)
			}
		}
		return err
	})
}

// eachObject visits the objects in and below a folder, including those whose material is erased.
func eachObject(ctx context.Context, c *client.Client, folder string, visit func(*vaultpb.Key) error) error {
	q := &vaultpb.ListKeysRequest{PageSize: cli.MaxPage, Prefix: folder + "/", Algorithms: []string{fsm.ObjectAlgorithm}}
	for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
		q.States = append(q.States, state.String())
	}
	for page, err := range client.Pages(ctx, c.ListKeys, q, func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			if k.GetObject() == nil && !destroyedByOfficer(k) {
				continue
			}
			if err := visit(k); err != nil {
				return err
			}
		}
	}
	return nil
}

func objectNames(k *vaultpb.Key) []string { return namesAmong(k.GetObject().GetAttributes()) }

func namesAmong(attributes []*vaultpb.ObjectAttribute) (names []string) {
	for _, a := range attributes {
		if a.GetName() == fsm.AttributeName {
			names = append(names, string(a.GetValue()))
		}
	}
	return names
}

// namesEver returns an object's present and former names. Only the lifecycle log has the former ones.
func namesEver(ctx context.Context, c *client.Client, k *vaultpb.Key) ([]string, error) {
	names := objectNames(k)
	unchanged := k.GetObject().GetChangedAt().AsTime().Equal(k.GetCreatedAt().AsTime())
	if unchanged && k.GetObject().GetReplacedBy() == "" && !destroyedByOfficer(k) {
		return names, nil
	}
	q := &vaultpb.KeyHistoryRequest{Name: k.GetName(), PageSize: cli.MaxPage}
	for page, err := range client.Pages(ctx, c.KeyHistory, q, func(q *vaultpb.KeyHistoryRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return names, fmt.Errorf("reading the history of %s: %w", k.GetName(), err)
		}
		for _, event := range page.GetItems() {
			for _, field := range fsm.ReadDetail(event.GetDetail()) {
				if field.Name == "name" {
					names = append(names, field.Items...)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// maybeFetched is false only if the cluster generated the object, and a complete record shows no use of it.
func maybeFetched(ctx context.Context, c *client.Client, k *vaultpb.Key) bool {
	if k.GetObject() == nil || k.GetObject().GetRegistered() {
		return true
	}
	answer := advice.ListDependants(ctx, c, &vaultpb.ListDependantsRequest{Name: k.GetName(), Version: 1})
	used := slices.ContainsFunc(answer.Items, func(v *vaultpb.VersionDependants) bool { return v.GetLastUsedAt() != nil })
	return used || len(answer.Gaps()) > 0
}
