package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const grantWords = `WHO      bob (a user), administrator/ada, auditor/eve, @GROUP, AUTHORITY/NAME or @AUTHORITY/GROUP
  ACTIONS  comma-separated actions (sign, key.rotate; see conclave actions) and roles (see conclave roles)
  PATH     a key and all keys below it (payments), class:NAME, or '*' for everything`

// ruleCommand returns the command that adds a grant or a deny rule.
func ruleCommand(e *cli.Env, deny bool) *cobra.Command {
	g, req := &vaultpb.Grant{Deny: deny}, &vaultpb.ChangeGrantsRequest{}
	var pairs []string
	var try impact.Trial
	c := &cobra.Command{
		Use:   "grant WHO ACTIONS PATH",
		Short: "Allow an identity or group to perform actions on keys",
		Args:  cobra.ExactArgs(3), ValidArgsFunction: e.Completing(inTurn(cli.UserNames, actionNames, cli.KeyNames)),
		Long: "Allow an identity or group to perform actions on keys. A grant with conditions applies only when all of them are met.\n\nTo " +
			"take a grant back, use conclave grant remove. To forbid something that another grant, a role or a label allows, use conclave " +
			"deny. See conclave help access.\n\n  " +
			grantWords + "\n\n  conclave grant @checkout sign,verify payments --from 10.1.0.0/16",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if g.Context, err = cli.SplitPairs("context", pairs); err != nil {
				return err
			}
			if err := listflag.NotEmpty(cmd.Flags(), "from"); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			if g.Actions, err = listflag.Split(args[1]); err != nil {
				return cli.BadArgument("ACTIONS: "+err.Error(), "")
			}
			g.Who, g.Path, req.Add = args[0], args[2], []*vaultpb.Grant{g}
			warnOfContext(e, g)
			return changeGrants(cmd.Context(), e, c, req, try)
		}),
	}
	factor := "only if the caller has verified a second factor"
	if deny {
		c.Use, c.Short, factor = "deny WHO ACTIONS PATH", "Forbid actions on keys, overriding any grant or role",
			"only if the caller has not verified a second factor"
		c.Long = "Forbid an identity or group to perform actions on keys, overriding anything that allows them. The deny rule is in force " +
			"on every node when the command returns. A rule with conditions applies only when all of them are met.\n\nIf you only want to take " +
			"back one grant, use conclave grant remove instead. To list and remove deny rules, use conclave grant list and conclave grant " +
			"remove.\n\n  " + grantWords
	}
	s := c.Flags()
	s.BoolVar(&g.Factor, "factor", false, factor)
	listflag.Var(s, &g.From, "from", "only from this `network`, such as 10.1.0.0/16; repeatable")
	s.StringVar(&g.Hours, "hours", "", "only during these hours, such as 'mon-fri 08:00-18:00 Europe/Berlin'")
	s.StringArrayVar(&pairs, "context", nil, "only with this `name=value` in the encryption context; repeatable")
	s.StringVar(&g.Owner, "owner", "", "who is responsible for the rule (you, if omitted)")
	s.Var(cli.Period{Into: &g.ReviewAfter}, "review-after", "time until the rule is due for review, such as 90d (1y if omitted)")
	cli.WhyFlag(c, &req.Reason, false)
	try.Flags(c)
	return c
}

// warnOfContext says where a context counts for less than it seems to.
func warnOfContext(e *cli.Env, g *vaultpb.Grant) {
	for _, pair := range g.GetContext() {
		if pair.GetValue() == "" || strings.ContainsAny(pair.GetName()+pair.GetValue(), `*,=!"' `) { // it looks like a pattern or a list
			e.Say("warning: a context must match exactly: this rule applies only when %q is %q", pair.GetName(), pair.GetValue())
		}
	}
	for _, name := range g.GetActions() {
		if len(g.GetContext()) > 0 && slices.Contains(fsm.Roles(), fsm.Role(name)) {
			e.Say("warning: within the role %s, this rule applies only to encrypt, decrypt, rewrap and datakey, and to issue with the "+
				"context %s=NAME; no other action has a context", name, fsm.TemplateContext)
		}
	}
}

// inTurn completes each argument by its own completer.
func inTurn(each ...cli.Completer) cli.Completer {
	return func(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error) {
		if len(args) >= len(each) {
			return nil, nil
		}
		return each[len(args)](ctx, c, cmd, nil, typed)
	}
}

// actionNames offers what a grant can name, after the last comma.
func actionNames(_ context.Context, _ *client.Client, _ *cobra.Command, _ []string, typed string) (names []string, _ error) {
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	for d := range fsm.Deeds() {
		if d.Grantable() && d.Action.Granted() == d.Action {
			names = append(names, cli.Described(before+strings.TrimPrefix(string(d.Action), "key."), d.Does))
		}
	}
	return names, nil
}

func changeGrants(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.ChangeGrantsRequest, try impact.Trial) error {
	if try.Dry {
		return try.Show(ctx, e, c, &vaultpb.ReplayUsesRequest{Change: &vaultpb.ReplayUsesRequest_Grants{Grants: req}})
	}
	req.RequestId = e.Flags.RequestID
	reply, err := c.ChangeGrants(ctx, req)
	if err != nil {
		for _, g := range req.GetAdd() {
			impact.Reach{Env: e, Client: c}.NearPeople(ctx, err, g.GetWho())
		}
		return err
	}
	if len(req.GetRemove()) > 0 || slices.ContainsFunc(req.GetAdd(), (*vaultpb.Grant).GetDeny) {
		e.Say("in force on every node")
	}
	var denies []string
	for _, g := range reply.GetItems() {
		if g.GetOrphaned() != "" {
			e.Say("warning: %s", g.GetOrphaned())
		}
		if g.GetDeny() {
			impact.Reach{Env: e, Client: c}.Deny(ctx, g)
			denies = append(denies, g.GetId())
		}
	}
	impact.Reach{Env: e, Client: c}.StoppedRenewals(ctx, denies)
	if len(reply.GetItems()) == 0 && !e.Structured() {
		return nil
	}
	return e.ShowItems(cli.Message(reply.ProtoReflect()), grantTable)
}

var (
	ruleColumns = []cli.Column{cli.At("id"), cli.At("who"), {Title: "MAY", Value: may}, cli.At("path")}
	grantTable  = cli.Layout{
		Brief: append(slices.Clone(ruleColumns), cli.Column{Title: "ONLY", Value: conditions}),
		Wide:  append(append(slices.Clone(ruleColumns), cli.Column{Title: "ONLY", Value: conditions}), cli.ColumnsOf("owner", "made_by", "made_at", "review_by", "reviewed_by", "orphaned", "reason")...),
	}
)

func may(o cli.Object) any {
	actions := strings.ReplaceAll(cli.Look{}.Cell(o.Get("actions")), "key.", "")
	if o.Get("deny") == true {
		return "NOT " + actions
	}
	return actions
}

func conditions(o cli.Object) any {
	var all []string
	if limit, is := o.Get(labelLimit).(string); is {
		return limit
	}
	if o.Get("factor") == true {
		all = append(all, map[bool]string{false: "with a second factor", true: "without a second factor"}[o.Get("deny") == true])
	}
	for _, name := range []string{"from", "hours"} {
		if value := (cli.Look{}).Cell(o.Get(name)); value != cli.Empty {
			all = append(all, name+" "+value)
		}
	}
	pairs, _ := o.Get("context").(cli.Object)
	for _, pair := range pairs { // one by one, because a value may have commas
		all = append(all, "context "+(cli.Look{}).Cell(cli.Object{pair}))
	}
	return strings.Join(all, "; ")
}

func grantCommand(e *cli.Env) *cobra.Command {
	c := ruleCommand(e, false)
	c.Short = "Allow actions on keys; list, remove and roll back grants"
	c.AddCommand(grantsList(e), grantsRemove(e), grantsHistory(e), grantsRollback(e))
	return c
}

func grantFilter(e *cli.Env, c *cobra.Command) *vaultpb.ListGrantsRequest {
	q := &vaultpb.ListGrantsRequest{PageSize: cli.MaxPage}
	c.Flags().StringVar(&q.Who, "who", "", "only rules for this identity, or for a group that it is known to be in")
	c.Flags().StringVar(&q.Path, "path", "", "only rules whose path contains this path or is within it")
	e.CompleteFlag(c, "who", cli.UserNames)
	e.CompleteFlag(c, "path", cli.KeyNames)
	return q
}

func grantIDs(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) (ids []string, _ error) {
	all, err := impact.AllGrants(ctx, c, &vaultpb.ListGrantsRequest{PageSize: cli.MaxPage})
	for _, g := range all.GetItems() {
		ids = append(ids, cli.Described(g.GetId(), g.GetWho()+" "+g.GetPath()))
	}
	return ids, err
}

func grantsList(e *cli.Env) *cobra.Command {
	var unused *durationpb.Duration
	var orphaned, overdue, inReview bool
	c := &cobra.Command{Use: "list", Short: "List your own grants, and those of the paths that you oversee", Args: cobra.NoArgs}
	c.Long = `List your own grants and deny rules, and those of the paths that you oversee. The list also shows the access that the label users
gives to the keys that you may see: in the table with the ID "label", and in JSON under "labels". Change that access with conclave key
update. The filters --unused, --overdue and --in-review list only grants.

The roles of administrators and auditors come with their certificates (see conclave client-cert list).
conclave who-can shows all three sources.`
	q := grantFilter(e, c)
	c.RunE = e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		all, err := impact.AllGrants(cmd.Context(), c, q)
		if err != nil {
			return err
		}
		all.Items = slices.DeleteFunc(all.Items, func(g *vaultpb.Grant) bool {
			return orphaned && g.GetOrphaned() == "" || overdue && g.GetReviewBy().AsTime().After(time.Now()) || inReview && !g.GetInReview()
		})
		table := grantTable
		if orphaned {
			table.Brief = append(slices.Clone(ruleColumns), cli.At("orphaned"))
		}
		if unused != nil {
			return showUnused(cmd.Context(), e, c, all, time.Now().Add(-unused.AsDuration()), table)
		}
		listed := cli.Message(all.ProtoReflect())
		if inReview {
			sayStandingOrders(cmd.Context(), e, c, q.GetPath())
		}
		if !overdue && !inReview {
			listed = withLabels(cmd.Context(), e, c, q, listed, orphaned)
		}
		return e.ShowItems(listed, table)
	})
	c.Flags().Var(cli.Period{Into: &unused}, "unused",
		"only grants for key use that are older than this period, such as 90d, and that are known to be unused during it")
	c.Flags().BoolVar(&orphaned, "orphaned", false, "only rules that match no identity or no key, or whose owner has left")
	c.Flags().BoolVar(&overdue, "overdue", false, "only rules whose review date has passed")
	c.Flags().BoolVar(&inReview, "in-review", false, "only rules that await a decision in a review")
	return c
}

func grantsRemove(e *cli.Env) *cobra.Command {
	req := &vaultpb.ChangeGrantsRequest{}
	var try impact.Trial
	c := &cobra.Command{
		Use:   "remove ID...",
		Short: "Remove grants or deny rules in one atomic change", Args: cobra.MinimumNArgs(1), ValidArgsFunction: e.Completing(grantIDs),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Remove = args
			return changeGrants(cmd.Context(), e, c, req, try)
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	try.Flags(c)
	return c
}

func ofGrant(c cli.Column) cli.Column {
	return cli.Column{Title: c.Title, Value: func(o cli.Object) any { g, _ := o.Get("grant").(cli.Object); return c.Value(g) }}
}

func grantsHistory(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	c := &cobra.Command{Use: "history", Short: "List the changes to grants, oldest first", Args: cobra.NoArgs}
	q := grantFilter(e, c)
	brief := []cli.Column{cli.At("index"), cli.At("time"), {Title: "BY", Value: cli.Who("actor")}, {Title: "CHANGE", Value: func(o cli.Object) any { return map[any]string{false: "added", true: "removed"}[o.Get("removed")] }}}
	for _, one := range ruleColumns {
		brief = append(brief, ofGrant(one))
	}
	c.RunE = e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		return cli.PrintList(cmd, e, &pages, c.ListGrantChanges, q, cli.Layout{Brief: brief, Wide: append(slices.Clone(brief), ofGrant(cli.Column{Title: "ONLY", Value: conditions}), cli.At("reason"))})
	})
	pages.Flags(c)
	return c
}

func grantsRollback(e *cli.Env) *cobra.Command {
	var try impact.Trial
	var reason string
	c := &cobra.Command{
		Use: "rollback INDEX --reason TEXT", Short: "Roll the grants back to an index in their history", Args: cobra.ExactArgs(1),
		Long: `Undo every change to the grants after INDEX. To list the changes, run conclave grant history. The rollback is a single new
change, and needs the usual permissions and approvals. Grants for someone who has left are not restored.`,
	}
	q := grantFilter(e, c)
	c.RunE = e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
		index, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return cli.BadArgument(fmt.Sprintf("%q is not an index", args[0]), "conclave grant history")
		}
		req, words, err := undoing(cmd.Context(), c, q, index)
		if err != nil {
			return err
		}
		if req.Reason = reason; len(words) == 0 {
			e.Say("the grants are as they were at index %d", index)
			return nil
		}
		for _, line := range words {
			e.Say("%s", line)
		}
		if !try.Dry {
			if err := e.Confirm(cmd.Context(), fmt.Sprintf("These %d changes will be made.", len(words))); err != nil {
				return err
			}
		}
		return changeGrants(cmd.Context(), e, c, req, try)
	})
	cli.WhyFlag(c, &reason, true)
	try.Flags(c)
	e.AsksFirst(c)
	return c
}

// undoing is the change that undoes all after an index, and the same for people.
func undoing(ctx context.Context, c *client.Client, q *vaultpb.ListGrantsRequest, index uint64) (req *vaultpb.ChangeGrantsRequest, words []string, err error) {
	first, last := map[string]*vaultpb.GrantChange{}, map[string]*vaultpb.GrantChange{}
	for page, err := range client.Pages(ctx, c.ListGrantChanges, q, func(q *vaultpb.ListGrantsRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return nil, nil, err
		}
		if index < page.GetCompleteAfter() {
			return nil, nil, cli.BadArgument(fmt.Sprintf("the history begins after index %d; older changes are in the lifecycle log", page.GetCompleteAfter()), "conclave log list")
		}
		for _, change := range page.GetItems() {
			if id := change.GetGrant().GetId(); change.GetIndex() > index {
				first[id], last[id] = cmp.Or(first[id], change), change
			}
		}
	}
	req = &vaultpb.ChangeGrantsRequest{}
	for _, id := range slices.Sorted(maps.Keys(first)) {
		g, verb := first[id].GetGrant(), "remove"
		switch removed := first[id].GetRemoved(); {
		case removed != last[id].GetRemoved(): // it is as it was
			continue
		case removed:
			req.Add, verb = append(req.Add, g), "add"
		default:
			req.Remove = append(req.Remove, id)
		}
		o := cli.Message(g.ProtoReflect())
		words = append(words, strings.TrimSpace(fmt.Sprintf("%s %s: %s %s %s %s", verb, id, g.GetWho(), may(o), g.GetPath(), conditions(o))))
	}
	return req, words, nil
}

func rolesCommand(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "roles", Short: "Show the roles (sets of actions) that you can use in a grant", Args: cobra.NoArgs,
		Long: `Show the roles (sets of actions) that you can use in a grant. An administrator's or auditor's certificate has its role on
every path. A key's "users" label gives the "user" role on that key.`,
		RunE: func(*cobra.Command, []string) error {
			var all []any
			var lines strings.Builder
			for _, role := range fsm.Roles() {
				var actions []string
				for d := range fsm.Deeds() {
					if role.Has(d) && d.Action.Granted() == d.Action {
						actions = append(actions, string(d.Action))
					}
				}
				all = append(all, cli.Object{{Name: "role", Value: string(role)}, {Name: "actions", Value: anyOf(actions)}})
				fmt.Fprintf(&lines, "%-16s  %s\n", role, strings.Join(actions, " "))
			}
			return e.PrintText(cli.Object{{Name: "items", Value: all}}, lines.String())
		},
	}
}

func anyOf(texts []string) []any {
	all := make([]any, len(texts))
	for i, t := range texts {
		all[i] = t
	}
	return all
}

func groupCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "group", Short: "Manage the cluster's groups, for use in grants and approvals"}
	c.AddCommand(groupChange(e, true), groupChange(e, false), &cobra.Command{
		Use: "list", Short: "List the members of all groups, and whether each can approve now", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListGroups(cmd.Context(), &vaultpb.ListGroupsRequest{})
			if err != nil {
				return err
			}
			return e.ShowItems(cli.Message(reply.ProtoReflect()), cli.Layout{Brief: cli.ColumnsOf("group", "who", "approves"), Wide: cli.ColumnsOf("group", "who", "approves", "certificate")})
		}),
	})
	return c
}

func groupChange(e *cli.Env, add bool) *cobra.Command {
	req := &vaultpb.ChangeGroupRequest{}
	c := &cobra.Command{
		Use: "remove GROUP WHO...", Short: "Remove members; their approvals stop counting", Args: cobra.MinimumNArgs(2),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if req.Name, req.RequestId = args[0], e.Flags.RequestID; add {
				req.Add = args[1:]
			} else {
				req.Remove = args[1:]
			}
			err := e.Show(c.ChangeGroup(cmd.Context(), req))
			for _, who := range req.GetRemove() {
				impact.Reach{Env: e, Client: c}.NearPeople(cmd.Context(), err, who)
			}
			if err == nil && !add {
				e.Say("removed %s", impact.Amount(len(req.GetRemove()), "person", "people"))
			}
			return err
		}),
	}
	if add {
		c.Use, c.Short = "add GROUP WHO...", "Add members to a group, creating it if necessary"
		c.Long = "Add members to a group, creating it if necessary. A member can approve with their current certificate and its renewals, " +
			"but not with a certificate that is issued to the same name later. If they have several certificates, " +
			"choose one with WHO=SERIAL."
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}

func reviewCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "review", Short: "Run access reviews, in which a reviewer signs a decision on each grant"}
	req := &vaultpb.StartReviewRequest{}
	var convert bool
	start := &cobra.Command{
		Use: "start [PATH]", Short: "Start a review of the grants within a path (see grant list --in-review)", Args: cobra.MaximumNArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Path, req.RequestId = strings.Join(args, ""), e.Flags.RequestID
			if err := reviewLabels(cmd.Context(), e, c, req, convert); err != nil {
				return err
			}
			sayStandingOrders(cmd.Context(), e, c, req.GetPath())
			return e.Show(c.StartReview(cmd.Context(), req))
		}),
	}
	start.Flags().Var(cli.Period{Into: &req.Within}, "within",
		"time allowed for the review (14d if omitted); after it, unreviewed grants are overdue but stay in force")
	start.Flags().BoolVar(&convert, "convert-labels", false,
		"first replace the names in each key's label users by grants of the role user, so that the review covers them")
	cli.WhyFlag(start, &req.Reason, false)
	c.AddCommand(start, reviewDecide(e, "confirm", "Confirm with your signature that grants are still needed"), reviewDecide(e, "revoke",
		"Remove grants, and confirm with your signature that they are not needed"))
	return c
}

func reviewDecide(e *cli.Env, verb, short string) *cobra.Command {
	req := &vaultpb.DecideReviewRequest{Revoke: verb == "revoke"}
	c := &cobra.Command{
		Use: verb + " ID...", Short: short, Args: cobra.MinimumNArgs(1), ValidArgsFunction: e.Completing(grantIDs),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Grants, req.RequestId = args, e.Flags.RequestID
			return e.Show(c.DecideReview(cmd.Context(), req))
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}
