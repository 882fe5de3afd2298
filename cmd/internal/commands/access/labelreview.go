package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// reviewLabels prepares a review for the access by the label users. A label has no owner, review date or ID that a reviewer could sign,
// so it takes part by becoming a grant. Without convert, the function only warns.
func reviewLabels(ctx context.Context, e *cli.Env, c *client.Client, review *vaultpb.StartReviewRequest, convert bool) error {
	found, err := labelled(ctx, c, &vaultpb.ListGrantsRequest{Path: review.GetPath()})
	keys := map[string]bool{}
	for _, g := range found {
		keys[g.GetPath()] = true
	}
	switch {
	case convert && err != nil:
		return fmt.Errorf("listing the keys with the label users: %w", err)
	case convert:
		for _, name := range slices.Sorted(maps.Keys(keys)) {
			if err := convertLabel(ctx, e, c, name, review.GetReason()); err != nil {
				e.Say("the label of key %s is not converted, and the review has not started; the same command continues here", name)
				return err
			}
		}
	case err != nil:
		e.Say("warning: the review does not cover access by the label users, which cannot be listed: %s", cli.OneLine(err.Error()))
	case len(keys) > 0:
		e.Say("warning: the review does not cover the label users of %s (see conclave grant list); to include it, pass --convert-labels",
			impact.Amount(len(keys), "key", "keys"))
	}
	return nil
}

// convertLabel replaces the names in one key's label by grants. It grants first, so that no caller is refused in between.
func convertLabel(ctx context.Context, e *cli.Env, c *client.Client, name, reason string) error {
	own, ownErr := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	below, belowErr := c.ListKeys(ctx, &vaultpb.ListKeysRequest{Prefix: name + "/", PageSize: 1})
	have, haveErr := impact.AllGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: name, PageSize: cli.MaxPage})
	orphans, err := impact.Orphans(ctx, c, name)
	if err := cmp.Or(ownErr, belowErr, haveErr, err); err != nil {
		return err
	}
	k := own.GetKey()
	if why := whyLabelStays(k, len(below.GetItems()) > 0); why != "" {
		e.Say("warning: key %s keeps its label users, because %s", name, why)
		return nil
	}
	var kept, moved []string
	change := &vaultpb.ChangeGrantsRequest{Reason: cmp.Or(reason, "converted from the label users")}
	for _, user := range slices.Compact(slices.Sorted(slices.Values(cli.UsersOf(k)))) {
		if why := orphans[user]; why != "" {
			e.Say("warning: %s; remove the name with: %s", why,
				suggest.Command("conclave key update %s --remove-user %s", name, suggest.List(user)))
			kept = append(kept, user)
			continue
		}
		moved = append(moved, user)
		rule := fsm.Rule{Who: fsm.Who(user), Actions: []string{string(fsm.RoleUser)}, Scope: fsm.Scope(name)}
		if !slices.ContainsFunc(have.GetItems(), func(g *vaultpb.Grant) bool { return g.GetId() == rule.ID() }) {
			change.Add = append(change.Add, &vaultpb.Grant{Who: user, Actions: rule.Actions, Path: name})
		}
	}
	if len(moved) == 0 {
		return nil
	}
	if len(change.GetAdd()) > 0 {
		if _, err := c.ChangeGrants(ctx, change); err != nil {
			return err
		}
	}
	update := &vaultpb.UpdateKeyRequest{Name: name, Revision: k.GetRevision(), RemoveLabels: []string{fsm.UsersLabel}}
	if len(kept) > 0 {
		update.RemoveLabels, update.SetLabels = nil, []*vaultpb.Label{{Name: fsm.UsersLabel, Value: strings.Join(kept, ",")}}
	}
	if _, err := c.UpdateKey(ctx, update); err != nil {
		return err
	}
	e.Say("key %s: grants replace the label for %s", name, strings.Join(moved, ", "))
	return nil
}

// whyLabelStays says how a grant would differ from the key's label; empty: it would not.
func whyLabelStays(k *vaultpb.Key, hasKeysBelow bool) string {
	switch {
	case hasKeysBelow:
		return "a grant would also cover the keys below it"
	case k.GetLockdown() != "":
		return "its lockdown may depend on the label"
	}
	return ""
}

// onlyOrphaned keeps the names in labels by which nobody can call. It asks about each name once, at one of its keys.
func onlyOrphaned(ctx context.Context, e *cli.Env, c *client.Client, found []*vaultpb.Grant) (orphaned []*vaultpb.Grant, err error) {
	causes := map[string]string{}
	unchecked := 0
	for _, g := range found {
		if _, known := causes[g.GetWho()]; !known {
			orphans, err := impact.Orphans(ctx, c, g.GetPath())
			if kind.Of(err) == kind.Denied { // the caller sees the key, and does not oversee it
				unchecked++
				continue
			} else if err != nil {
				return orphaned, err
			}
			causes[g.GetWho()] = orphans[g.GetWho()]
		}
		if g.Orphaned = causes[g.GetWho()]; g.GetOrphaned() != "" {
			orphaned = append(orphaned, g)
		}
	}
	if unchecked > 0 {
		e.Say("note: with your permissions, the command cannot tell whether %s orphaned",
			impact.Amount(unchecked, "name in a users label is", "names in users labels are"))
	}
	return orphaned, nil
}
