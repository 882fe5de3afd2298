package integrations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// clientFolder returns the folder to grant to a client; asked may be empty. A client that has a folder keeps it. With a second one,
// its new objects would be refused, or would go where its replicas cannot find them.
func clientFolder(ctx context.Context, c *client.Client, name, asked string) (string, error) {
	grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Who: name}, fsm.ActionCreateObject)
	if err != nil {
		return "", err
	}
	var has []string
	for _, g := range grants {
		has = append(has, g.GetPath())
	}
	slices.Sort(has)
	if has = slices.Compact(has); asked == "" && len(has) == 1 {
		return has[0], nil
	}
	folder := cmp.Or(asked, string(policy.OwnFolder(fsm.ActorOf("", fsm.RoleUser, name))))
	if len(has) > 0 && !slices.Contains(has, folder) {
		return "", cli.BadArgument(
			fmt.Sprintf("%s already creates its objects in %s, and cannot also create them in %.80q", name, strings.Join(has, " and "), folder),
			"--folder "+has[0]+", or another NAME; to move the client, see: conclave help kmip")
	}
	return folder, nil
}

// actions returns what to grant to a client in its folder. A client that was set up not to fetch stays so when it gets another certificate.
func (o onboarding) actions(ctx context.Context, e *cli.Env, c *client.Client, name string, level uint32) (verbs []string, err error) {
	holds := map[fsm.Action]bool{}
	for _, action := range []fsm.Action{fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt} {
		grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Who: name}, action)
		if err != nil {
			return nil, err
		}
		holds[action] = slices.ContainsFunc(grants, func(g *vaultpb.Grant) bool { return fsm.Scope(g.GetPath()).Contains(fsm.Scope(o.folder)) })
	}
	if o.noFetch && holds[fsm.OpFetch] {
		e.Say("warning: an earlier grant still lets %s fetch its objects; find it with: conclave grant list --who %[1]s", name)
	}
	noFetch := o.noFetch || !holds[fsm.OpFetch] && (holds[fsm.OpObjectEncrypt] || holds[fsm.OpObjectDecrypt])
	for _, action := range []fsm.Action{
		fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt,
		fsm.ActionCreateObject, fsm.ActionUpdateObject, fsm.ActionDestroyObject, fsm.ActionRevoke,
	} {
		if action.Deed().Level() <= level && (action != fsm.OpFetch || !noFetch) {
			verbs = append(verbs, action.Verb())
		}
	}
	return verbs, nil
}

// warnOfNesting names other clients whose folders contain this one or lie within it, because a grant covers everything below its path.
func warnOfNesting(ctx context.Context, e *cli.Env, c *client.Client, name, folder string) error {
	grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: folder}, fsm.OpFetch, fsm.OpObjectDecrypt)
	for _, g := range grants {
		switch {
		case g.GetWho() == name || g.GetPath() == folder:
		case fsm.Scope(folder).Contains(fsm.Scope(g.GetPath())):
			e.Say("warning: %s can also fetch and destroy the objects of %s, because %s contains %s", name, g.GetWho(), folder, g.GetPath())
		default:
			e.Say("warning: %s can also fetch the objects of %s, because %s contains %s", g.GetWho(), name, g.GetPath(), folder)
		}
	}
	return err
}

// folderGrants lists the grants of a query that allow one of some actions on a path.
func folderGrants(ctx context.Context, c *client.Client, q *vaultpb.ListGrantsRequest, actions ...fsm.Action) ([]*vaultpb.Grant, error) {
	var found []*vaultpb.Grant
	for page, err := range client.Pages(ctx, c.ListGrants, q, func(q *vaultpb.ListGrantsRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return nil, err
		}
		for _, g := range page.GetItems() {
			rule := fsm.Rule{Actions: g.GetActions(), Scope: fsm.Scope(g.GetPath())}
			named := slices.ContainsFunc(actions, func(a fsm.Action) bool { return rule.Names(a.Deed()) })
			if _, byClass := rule.Scope.Class(); !g.GetDeny() && !byClass && rule.Scope != fsm.Everything && named {
				found = append(found, g)
			}
		}
	}
	return found, nil
}
