package access

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func requestRequire(e *cli.Env) *cobra.Command {
	req := &vaultpb.RequireApprovalRequest{Rule: &vaultpb.Approval{}}
	require := &cobra.Command{
		Use:   "require OPERATION QUORUM [GROUP...]",
		Short: "Require approvals for an operation; a quorum of 0 removes the rule", Args: cobra.MinimumNArgs(2),
		Long: `Require QUORUM members of the given groups to approve an operation. If you name no group, custodians approve. Weakening a
rule needs the approvals that the rule currently requires.

The rule applies to the whole cluster. To require approval only for the keys of one class, use conclave class update --approval. To
see the rules of both kinds, run conclave request rules.

Operations: ` + strings.Join(fsm.ApprovalOperations(false), ", ") + `. conclave actions -o wide shows what each covers.`,
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return fsm.ApprovalOperations(false), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			quorum, err := strconv.ParseUint(args[1], 10, 32)
			if err != nil {
				return cli.BadArgument(fmt.Sprintf("the quorum %q is not a number", args[1]), "")
			}
			req.Rule.Operation, req.Rule.Quorum, req.RequestId = args[0], uint32(quorum), e.Flags.RequestID
			for _, group := range args[2:] {
				req.Rule.Groups = append(req.Rule.Groups, strings.TrimPrefix(group, "@"))
			}
			return e.Show(c.RequireApproval(cmd.Context(), req))
		}),
	}
	cli.WhyFlag(require, &req.Reason, false)
	require.Flags().Uint32Var(&req.Rule.Passkeys, "passkeys", 0,
		"how many of the approvals may come from passkeys in a node's console; see conclave help passkeys")
	return require
}

func requestRules(e *cli.Env) *cobra.Command {
	columns := []cli.Column{cli.At("operation"), cli.At("class"), cli.At("quorum"), {Title: "OF", Value: approvingGroups}, cli.As("can approve", "approvers")}
	columns = append(columns, cli.As("by passkey", "passkeys"))
	return &cobra.Command{
		Use: "rules", Short: "List the approval rules of the cluster and its classes, and how many people can approve", Args: cobra.NoArgs,
		Long: `List the approval rules of the cluster and its classes, and how many people can approve. To change a rule of the whole cluster,
use conclave request require. To change the rule of one class, use conclave class update --approval. For the commands that are waiting
for approval, use conclave request list.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListApprovals(cmd.Context(), &vaultpb.ListApprovalsRequest{})
			if err != nil {
				return err
			}
			return e.ShowItems(cli.Message(reply.ProtoReflect()), cli.Layout{Brief: columns, Wide: columns})
		}),
	}
}

func approvingGroups(o cli.Object) any {
	if groups, _ := o.Get("groups").([]any); len(groups) > 0 {
		return groups
	}
	return fsm.CustodiansGroup
}

func requestCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "request", Short: "Approve or reject waiting commands, and set which operations need approval",
		Long: `A command that needs approval exits with code 5 and is stored as a request for 24 hours. After the approvers have signed it,
the requester executes it with conclave request wait, or by running the same command again.

conclave request list shows the waiting commands, and conclave request rules shows which operations need approval. See conclave help
approvals.`,
	}
	c.AddCommand(requestList(e), requestShow(e), requestApprove(e), requestReject(e), requestWait(e))
	c.AddCommand(requestRules(e), requestRequire(e))
	return c
}

// AsApprover is withClient for a command that custodians give too, by their identity.
func AsApprover(e *cli.Env, c *cobra.Command, run func(cmd *cobra.Command, c *client.Client, args []string) error) *cobra.Command {
	if c.RunE = e.WithClient(run); e.Deps.Custodian == nil {
		return c
	}
	open := e.Deps.Custodian(e, c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		name, key, wipe, err := open()
		if err != nil {
			return err
		} else if key == nil {
			return e.WithClient(run)(cmd, args)
		}
		defer wipe()
		conn, err := e.DialAs(cmd.Context(), name, key, func(string) bool { return false })
		if err != nil {
			return err
		}
		defer conn.(*client.Client).Close()
		return run(cmd, conn.(*client.Client), args)
	}
	return c
}

func requestIDs(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) (ids []string, _ error) {
	reply, err := c.ListRequests(ctx, &vaultpb.ListRequestsRequest{})
	for _, r := range reply.GetItems() {
		ids = append(ids, cli.Described(r.GetId(), quote.Line(actOf(r))))
	}
	return ids, err
}

func requestList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	q := &vaultpb.ListRequestsRequest{}
	acts := map[string]string{} // of the page that is being printed
	brief := []cli.Column{
		cli.At("id"), cli.At("state"), {Title: "REQUEST", Value: func(o cli.Object) any { return acts[cli.TextOf(o.Get("id"))] }},
		{Title: "BY", Value: cli.Who("requester")}, cli.As("expires", "expires_at"),
	}
	wide := cli.ColumnsOf("id", "state", "requester", "expires_at", "ended_by", "action", "words")
	c := AsApprover(e, &cobra.Command{Use: "list", Short: "List the requests that you have made or can approve; an auditor sees all", Args: cobra.NoArgs},
		func(cmd *cobra.Command, c *client.Client, _ []string) error {
			wallets := approval.NewWallets(c)
			ask := func(ctx context.Context, q *vaultpb.ListRequestsRequest, opts ...grpc.CallOption) (*vaultpb.ListRequestsReply, error) {
				page, err := c.ListRequests(ctx, q, opts...)
				for _, r := range page.GetItems() {
					if acts[r.GetId()] = actOf(r); !e.Structured() {
						acts[r.GetId()] = flagsOf(ctx, wallets, r) + acts[r.GetId()]
					}
				}
				return page, err
			}
			return cli.PrintList(cmd, e, &pages, ask, q, cli.Layout{Brief: brief, Wide: wide})
		})
	c.Flags().BoolVar(&q.All, "all", false, "include closed requests")
	pages.Flags(c)
	return c
}

func requestShow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show ID",
		Short: "Describe a request's command, and show who can approve it",
		Args:  cobra.ExactArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(requestIDs))}
	return AsApprover(e, c, func(cmd *cobra.Command, c *client.Client, args []string) error {
		reply, err := c.GetRequest(cmd.Context(), &vaultpb.GetRequestRequest{Id: args[0]})
		return showRequest(cmd.Context(), e, c, reply, err)
	})
}

func requestWait(e *cli.Env) *cobra.Command {
	return AsApprover(e, &cobra.Command{
		Use: "wait ID", Short: "Wait until your request is approved, and execute it", Args: cobra.ExactArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(requestIDs)),
		Long: `Wait until your request is approved, and execute it. It fails when the request is rejected or expires; --timeout ends the
wait sooner.

A command that returns a result to you, such as a signature, an export or a new key, is not executed here. Run it again when the
wait is over, on Tron and Solana with a rebuilt transaction.`,
	}, func(cmd *cobra.Command, c *client.Client, args []string) error {
		reply, err := awaitVerdict(cmd.Context(), e, c, args[0])
		switch r := reply.GetRequest(); {
		case err != nil, r.GetState() == fsm.RequestExecuted:
		case r.GetState() != "approved":
			return kind.New(kind.Conflict, strings.TrimSuffix(fmt.Sprintf("request %s is %s: %s", r.GetId(), r.GetState(), r.GetEndReason()), ": "), nil)
		case approval.ExpiresWithBlock(r):
			e.Say("the request is approved: build the transaction again with a fresh block, and sign that with the same withdrawal id")
		case r.GetRepeat():
			e.Say("the request is approved: run the same command again")
		default:
			reply, err = c.ExecuteRequest(cmd.Context(), &vaultpb.ExecuteRequestRequest{Id: args[0], RequestId: e.Flags.RequestID})
		}
		if err == nil && reply.GetRequest().GetAction() == string(fsm.ActionRetire) {
			return showRetirement(cmd.Context(), e, c, reply)
		}
		return showRequest(cmd.Context(), e, c, reply, err)
	})
}

// showRetirement waits until an executed request has reached every key of its folder, and shows the request with the result.
func showRetirement(ctx context.Context, e *cli.Env, c *client.Client, reply *vaultpb.RequestReply) error {
	result, err := impact.AwaitRetirement(ctx, e, c, &vaultpb.GetRetirementRequest{ApprovalRequest: reply.GetRequest().GetId()})
	if kind.Of(err) == kind.NotFound { // it was executed before the latest retirements
		return showRequest(ctx, e, c, reply, nil)
	}
	if err = showRequest(ctx, e, c, reply, err); err == nil && !e.Structured() {
		err = e.WriteText("\n" + impact.RetirementText(e, result))
	}
	return cmp.Or(err, impact.CheckNotStopped(result))
}

// awaitVerdict asks until a request waits no more. People take hours, so it outlasts a cluster that is away for a while.
func awaitVerdict(ctx context.Context, e *cli.Env, c *client.Client, id string) (*vaultpb.RequestReply, error) {
	told := ""
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 3*time.Second) {
		reply, err := c.GetRequest(ctx, &vaultpb.GetRequestRequest{Id: id})
		if away := kind.Of(err) == kind.Unavailable || kind.Of(err) == kind.Deadline; reply.GetRequest().GetState() != "waiting" && (!away || told == "") {
			return reply, err
		}
		var missing []string
		for _, q := range reply.GetRequest().GetQuorums() {
			missing = append(missing, fmt.Sprintf("%s, has %d (%s can approve)", q.GetNeeds(), len(q.GetHave()), cmp.Or(strings.Join(q.GetCan(), ", "), "nobody else")))
		}
		if now := strings.Join(missing, "; "); now != told && err == nil {
			told = now
			e.Say("waiting: it needs %s", now)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, kind.New(kind.NeedsApproval, "request "+id+" still waits",
				map[string]string{kind.MetaTry: suggest.Command("conclave request wait %s", id)})
		}
	}
}
