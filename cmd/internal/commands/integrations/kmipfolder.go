package integrations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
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
			suggest.Command("--folder %s", has[0])+", or another NAME; to move the client, see: conclave help kmip")
	}
	return folder, nil
}

// clientActions are what a KMIP client may do in its folder.
var clientActions = []fsm.Action{
	fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt,
	fsm.ActionCreateObject, fsm.ActionUpdateObject, fsm.ActionDestroyObject, fsm.ActionRevoke,
}

// actions returns what to grant to a client in its folder. A client that was set up not to fetch stays so when it gets another certificate.
func (o onboarding) actions(ctx context.Context, e *cli.Env, c *client.Client, name string) (verbs []string, err error) {
	holds := map[fsm.Action]bool{}
	for _, action := range clientActions {
		grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Who: name}, action)
		if err != nil {
			return nil, err
		}
		holds[action] = slices.ContainsFunc(grants, func(g *vaultpb.Grant) bool { return fsm.Scope(g.GetPath()).Contains(fsm.Scope(o.folder)) })
	}
	if o.noFetch && holds[fsm.OpFetch] {
		return nil, cli.BadArgument("--no-fetch would have no effect, because an earlier grant lets "+name+" fetch its objects",
			"remove that grant first; find it with: "+suggest.Command("conclave grant list --who %s", name))
	}
	noFetch := o.noFetch || !holds[fsm.OpFetch] && (holds[fsm.OpObjectEncrypt] || holds[fsm.OpObjectDecrypt])
	var added []string
	for _, action := range clientActions {
		if action != fsm.OpFetch || !noFetch {
			verbs = append(verbs, action.Verb())
			if !holds[action] {
				added = append(added, action.Verb())
			}
		}
	}
	if len(added) > 0 && len(added) < len(verbs) {
		e.Say("warning: %s had narrower access to %s, and now also gets %s", name, o.folder, strings.Join(added, ", "))
	}
	return verbs, nil
}

// checkFetching looks at the other clients of a folder. --no-fetch keeps an object in the cluster only while it applies to every client,
// so it refuses to let a new one fetch objects that others may only use.
func (o onboarding) checkFetching(ctx context.Context, e *cli.Env, c *client.Client, name, folder string, fetches bool) error {
	fetchers, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: folder}, fsm.OpFetch)
	if err != nil {
		return err
	}
	if !fetches {
		for _, g := range fetchers {
			if g.GetWho() != name {
				e.Say("warning: %s cannot fetch objects, but %s can fetch those in %s", name, g.GetWho(), g.GetPath())
			}
		}
		return nil
	}
	mayFetch := func(who, path string) bool {
		return slices.ContainsFunc(fetchers, func(g *vaultpb.Grant) bool {
			return g.GetWho() == who && fsm.Scope(g.GetPath()).Contains(fsm.Scope(path))
		})
	}
	if o.allowFetch || mayFetch(name, folder) { // a new certificate for the same access widens nothing
		return nil
	}
	users, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: folder}, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt)
	for _, user := range users {
		if !mayFetch(user.GetWho(), user.GetPath()) {
			return cli.BadArgument(fmt.Sprintf("%s uses the objects in %s without fetching them, but this command would let %s fetch them",
				user.GetWho(), user.GetPath(), name), "--no-fetch, or another --folder; to let the objects leave the cluster, --no-fetch=false")
		}
	}
	return err
}

// warnOfNesting names other clients whose folders contain this one or lie within it, because a grant covers everything below its path.
func warnOfNesting(ctx context.Context, e *cli.Env, c *client.Client, name, folder string, verbs []string) error {
	grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: folder}, fsm.OpFetch, fsm.OpObjectDecrypt)
	gets := func(d *fsm.Deed) bool { return slices.Contains(verbs, d.Action.Verb()) }
	for _, g := range grants {
		has := (&fsm.Rule{Actions: g.GetActions()}).Names
		switch {
		case g.GetWho() == name || g.GetPath() == folder:
		case fsm.Scope(folder).Contains(fsm.Scope(g.GetPath())):
			e.Say("warning: %s can also %s the objects of %s, because %s contains %s",
				name, access(gets), g.GetWho(), folder, g.GetPath())
		default:
			e.Say("warning: %s can also %s the objects of %s, because %s contains %s",
				g.GetWho(), access(has), name, g.GetPath(), folder)
		}
	}
	return err
}

// access says what a client's grant allows it to do with objects.
func access(allows func(*fsm.Deed) bool) string {
	text := "use"
	if allows(fsm.OpFetch.Deed()) {
		text = "fetch"
	}
	if allows(fsm.ActionDestroyObject.Deed()) {
		text += " and destroy"
	}
	return text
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
