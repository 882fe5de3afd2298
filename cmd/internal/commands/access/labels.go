package access

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxLabelled bounds the keys that a list of grants reads, so that it stays quick beside a million keys.
const maxLabelled = 20_000

// withLabels adds the access by the label users to a list of grants. In JSON it stays out of the items, because scripts pass their IDs to
// grant remove and review confirm. The grants are listed even if the keys cannot be.
func withLabels(
	ctx context.Context, e *cli.Env, c *client.Client, q *vaultpb.ListGrantsRequest, grants cli.Object, orphaned bool,
) cli.Object {
	if e.Flags.Field != "" && !strings.HasPrefix(e.Flags.Field, "labels") {
		return grants
	}
	found, err := labelled(ctx, c, q)
	if orphaned {
		var failed error
		found, failed = onlyOrphaned(ctx, e, c, found)
		err = cmp.Or(err, failed)
	}
	if err != nil {
		e.Say("warning: the access by the label users is not listed completely: %s", cli.OneLine(err.Error()))
	}
	rows := []any{} // any: as cli.Object holds lists
	if e.Structured() {
		for _, g := range found {
			row := cli.Object{{Name: "who", Value: g.GetWho()}, {Name: "key", Value: g.GetPath()}}
			if orphaned {
				row = row.With("orphaned", g.GetOrphaned())
			}
			rows = append(rows, row)
		}
		return grants.With("labels", rows).With("labels_complete", err == nil)
	}
	rows, _ = grants.Get("items").([]any)
	for _, g := range found {
		rows = append(rows, cli.Message(g.ProtoReflect()).With(labelLimit, limitOf(g, q)))
	}
	return cli.Object{{Name: "items", Value: rows}}
}

// labelLimit is the field of a table's row that says how a label differs from a grant.
const labelLimit = "label_limit"

func limitOf(g *vaultpb.Grant, q *vaultpb.ListGrantsRequest) string {
	if q.GetWho() != "" && !fsm.ShortName(q.GetWho()).Alike(fsm.Who(g.GetWho())) {
		return "this key, if in the group"
	}
	return "this key"
}

// labelled returns a rule for each name in the label users of the keys that a query chooses. After an error it returns what it has.
func labelled(ctx context.Context, c *client.Client, q *vaultpb.ListGrantsRequest) (all []*vaultpb.Grant, _ error) {
	keys := &vaultpb.ListKeysRequest{PageSize: cli.MaxPage, Labels: []string{fsm.UsersLabel}}
	scope := fsm.Everything
	if parsed, err := fsm.ParseScope(q.GetPath()); q.GetPath() != "" && err == nil { // the cluster has accepted it
		scope = parsed
	}
	class, byClass := scope.Class()
	if byClass {
		keys.Classes = []string{class}
	} else if scope != fsm.Everything {
		keys.Prefix = string(scope)
	}
	read := 0
	for page, err := range client.Pages(ctx, c.ListKeys, keys, func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return all, err
		}
		for _, k := range page.GetItems() {
			for _, user := range cli.UsersOf(k) {
				if (byClass || scope.Contains(fsm.Scope(k.GetName()))) && mayName(fsm.Who(user), q.GetWho()) {
					all = append(all, &vaultpb.Grant{Id: "label", Who: user, Actions: []string{string(fsm.RoleUser)}, Path: k.GetName()})
				}
			}
		}
		if read += len(page.GetItems()); read >= maxLabelled && page.GetNextPageToken() != "" {
			return all, fmt.Errorf("more than %d keys have it; choose some with --path, or use conclave report access", maxLabelled)
		}
	}
	return all, nil
}

// mayName reports whether a name in a label is the identity that was asked for, or a group of the same provider or external CA.
// Only that authority knows who is in the group.
func mayName(user fsm.Who, asked string) bool {
	who := fsm.ShortName(asked)
	return asked == "" || user.Alike(who) || user.IsGroup() && !who.IsGroup() && who.Authority() != "" && user.Authority() == who.Authority()
}
