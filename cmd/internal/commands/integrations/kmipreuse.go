package integrations

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// warnOfReusedNames says if a client may have fetched another object of the folder under one of these names. holders has the
// key that gets each name. Ceph stores only the name with its data, and does not notice that it decrypts with other bytes.
func warnOfReusedNames(ctx context.Context, e *cli.Env, c *client.Client, folder string, holders map[string]string) {
	if len(holders) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, advice.KeyPatience)
	defer cancel()
	err := eachObject(ctx, c, folder, func(k *vaultpb.Key) error {
		names, err := namesEver(ctx, c, k)
		for _, name := range names {
			if holder := holders[name]; holder != "" && holder != k.GetName() && maybeFetched(ctx, c, k) {
				e.Say("warning: the name %q has belonged to %s. A client that finds its key by name, such as Ceph, would "+
					"read its existing data with the wrong key, and may report no error. To give the name back, a "+
					"security officer runs:", name, k.GetName())
				e.Say("  %s", suggest.Command("conclave kmip rename %s NEW-NAME", holder))
				e.Say("  %s", suggest.Command("conclave kmip rename %s %s", k.GetName(), name))
			}
		}
		return err
	})
	if err != nil {
		e.Say("warning: could not check whether clients know another object by the same name: %v", err)
	}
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

func objectNames(k *vaultpb.Key) (names []string) {
	for _, a := range k.GetObject().GetAttributes() {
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
	if unchanged && !destroyedByOfficer(k) {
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
