package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// question is what can-i and why ask.
type question struct {
	req   vaultpb.ExplainRequest
	at    string
	pairs []string
}

func (q *question) flags(e *Env, c *cobra.Command) {
	s := c.Flags()
	s.StringVar(&q.req.As, "as", "", "ask for somebody else, if you oversee the path")
	s.StringVar(&q.req.From, "from", "", "as if the call came from this IP `address`; without it yours")
	s.Var(instant{&q.at}, "at", "as if it were this RFC 3339 `time`")
	s.BoolVar(&q.req.Factor, "factor", false, "as if a second factor had been shown")
	s.StringArrayVar(&q.pairs, "context", nil, "`name=value` of the cipher's context; repeatable")
	c.ValidArgsFunction = e.completing(inTurn(actionNames, keyNames))
	e.completeFlag(c, "as", userNames)
}

func (q *question) ask(ctx context.Context, c *client.Client, args []string) (_ *vaultpb.ExplainReply, err error) {
	if q.req.At, err = parseTime("at", q.at); err != nil {
		return nil, err
	}
	if q.req.Context, err = contextOf(q.pairs); err != nil {
		return nil, err
	}
	q.req.Action, q.req.Path = args[0], strings.Join(args[1:], "")
	return c.Explain(ctx, &q.req)
}

func verdict(reply *vaultpb.ExplainReply) string {
	switch {
	case !reply.GetAllowed():
		return "no\n"
	case len(reply.GetNeeds()) > 0:
		return "yes, with " + strings.Join(reply.GetNeeds(), " and ") + "\n"
	}
	return "yes\n"
}

func canICommand(e *Env) *cobra.Command {
	var q question
	c := &cobra.Command{
		Use: "can-i ACTION [PATH]", Short: "Say whether you, or somebody, may do something; exit 4 if not", Args: cobra.RangeArgs(1, 2),
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			reply, err := q.ask(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			if err := e.PrintText(reply, verdict(reply)); err != nil || reply.GetAllowed() {
				return err
			}
			return kind.New(kind.Denied, strings.Join(reply.GetReasons()[:min(1, len(reply.GetReasons()))], ""), map[string]string{kind.MetaTry: "conclave why, with the same arguments"})
		}),
	}
	q.flags(e, c)
	return c
}

func whyCommand(e *Env) *cobra.Command {
	var q question
	c := &cobra.Command{
		Use: "why ACTION [PATH]", Short: "Explain a refusal: every role, label, grant and deny that bears on it", Args: cobra.RangeArgs(1, 2),
		Long: `Explain a refusal: every role, label, grant and deny that bears on it, the deciding one first. A key that you may not see is explained like one that is not there.

For somebody else's refusal, take who, when and from where from conclave usage list -o json:

  conclave why sign payments/api --as bob --from 10.2.0.7 --at 2030-01-31T22:10:00Z`,
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			reply, err := q.ask(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			return e.PrintText(reply, reply.GetWho()+": "+verdict(reply)+"  "+strings.Join(reply.GetReasons(), "\n  ")+"\n")
		}),
	}
	q.flags(e, c)
	return c
}

var holderTable = layout{columnsOf("who", "may", "through", "why"), columnsOf("who", "may", "through", "why")}

func whoCanCommand(e *Env) *cobra.Command {
	return &cobra.Command{
		Use: "who-can ACTION [PATH]", Short: "List everybody whom a role, a label or a grant gives an action", Args: cobra.RangeArgs(1, 2), ValidArgsFunction: e.completing(inTurn(actionNames, keyNames)),
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			reply, err := c.WhoCan(cmd.Context(), &vaultpb.WhoCanRequest{Action: args[0], Path: strings.Join(args[1:], "")})
			if err != nil {
				return err
			}
			return e.showItems(message(reply.ProtoReflect()), holderTable)
		}),
	}
}

// lastDays is how far back uses are looked at, unless somebody says otherwise.
const lastDays = "7d"

// trial is a change that is not made, but held against the uses of the last days.
type trial struct {
	dry   bool
	since string
}

func (t *trial) flags(c *cobra.Command) {
	c.Flags().BoolVar(&t.dry, "dry-run", false, "change nothing; show the uses of the last days that it would have refused")
	t.sinceFlag(c)
}

func (t *trial) sinceFlag(c *cobra.Command) {
	c.Flags().Var(instant{&t.since}, "since", "look at uses from then on: how long ago, or an RFC 3339 `time`; without it "+lastDays)
}

func (t trial) uses(ctx context.Context, e *Env, c *client.Client, req *vaultpb.ReplayUsesRequest) (_ *vaultpb.ReplayUsesReply, err error) {
	if req.Since, err = parseSince("since", cmp.Or(t.since, lastDays), time.Now()); err != nil {
		return nil, err
	}
	return replay(ctx, e, c, req)
}

var (
	sumColumns   = []column{{"WHO", who("principal")}, {"ACTION", func(o object) any { return strings.TrimPrefix(text(o.get("action")), "key.") }}, at("key"), as("from", "address"), at("count"), at("last")}
	refusedTable = layout{append(slices.Clone(sumColumns), at("refused")), append(slices.Clone(sumColumns), at("refused"))}
	usedTable    = layout{append(slices.Clone(sumColumns), at("node")), append(slices.Clone(sumColumns), at("node"))}
)

func (t trial) show(ctx context.Context, e *Env, c *client.Client, req *vaultpb.ReplayUsesRequest) error {
	reply, err := t.uses(ctx, e, c, req)
	if err != nil {
		return err
	}
	reply.UsedGrants = nil
	e.say("nothing was changed; it would have refused %d uses since %s", countOf(reply), req.GetSince().AsTime().Format(time.RFC3339))
	for _, rule := range reply.GetNeeds() {
		e.say("it needs approval by %s", fsm.Approval{Quorum: rule.GetQuorum(), Groups: rule.GetGroups()}.Quota())
	}
	if len(reply.GetItems()) == 0 && !e.structured() {
		return nil
	}
	return e.showItems(message(reply.ProtoReflect()).without("used_grants", "next_page_token"), refusedTable)
}

func countOf(uses *vaultpb.ReplayUsesReply) (n uint64) {
	for _, sum := range uses.GetItems() {
		n += sum.GetCount()
	}
	return n
}

// replay adds up all pages, the most frequent line first, and says whose uses are missing.
func replay(ctx context.Context, e *Env, c *client.Client, req *vaultpb.ReplayUsesRequest) (*vaultpb.ReplayUsesReply, error) {
	told := time.Now()
	all, err := incident.New(c, told).Uses(ctx, req, func() {
		if time.Since(told) > 5*time.Second {
			told = time.Now()
			e.say("still reading the usage logs; a later --since is faster")
		}
	})
	if err != nil {
		return nil, err
	}
	for _, m := range all.GetUnanswered() {
		e.say("warning: uses of node %s are missing: %s", m.GetNode(), m.GetError())
	}
	return all, nil
}

// sayUsers tells who would notice a change, on stderr. It is advice: it neither fails the command nor holds it up for long.
func sayUsers(ctx context.Context, e *Env, c *client.Client, t trial, patience time.Duration, req *vaultpb.ReplayUsesRequest, what string) {
	const shown = 10
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	uses, err := t.uses(ctx, e, c, req)
	switch {
	case err != nil && ctx.Err() != nil:
		e.say("the usage logs take too long to read now; conclave usage list shows who has used it")
	case err != nil && kind.Of(err) != kind.Conflict:
		e.say("who would notice is not known: %s", oneLine(err.Error()))
	case len(uses.GetItems()) > 0:
		e.say("%d uses since %s %s:", countOf(uses), req.GetSince().AsTime().Format(time.RFC3339), what)
		rows, _ := rowsOf(message(uses.ProtoReflect()).get("items"))
		for line := range strings.Lines(e.look().tableOf(sumColumns).add(rows[:min(shown, len(rows))])) {
			e.say("  %s", strings.TrimRight(line, " \n"))
		}
		if len(rows) > shown {
			e.say("  and %d more such lines", len(rows)-shown)
		}
	}
}
