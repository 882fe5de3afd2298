package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func statusCommand(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the cluster and its nodes", Args: cobra.NoArgs,
		Long: "Show the cluster and its nodes, with warnings.\n\n" + cli.StatusCommands,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			showsDigests := e.Structured() || e.Look().Wide
			reply, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: !showsDigests})
			if err != nil {
				return err
			}
			noticed := append(advice.Notices(reply), advice.NoticeLines(reply.GetNotices())...)
			warnings := advice.Warnings(reply, time.Now())
			for _, w := range warnings {
				e.Say("warning: %s", w)
			}
			if e.Structured() {
				o, err := cli.DocumentOf(reply)
				if err != nil {
					return err
				}
				list := []any{} // as in every document
				for _, w := range warnings {
					list = append(list, w)
				}
				notices := []any{}
				for _, notice := range noticed {
					notices = append(notices, notice)
				}
				o = o.Without("notices") // the status lists them as sentences
				return e.Print(o.With("raisable_to", advice.RaisableTo(reply)).With("notices", notices).With("warnings", list))
			}
			for _, notice := range noticed {
				e.Say("%s", notice)
			}
			if line := alertsLine(reply.GetAlerts()); line != "" {
				e.Say("%s", line)
			}
			if age := advice.BackupAge(reply.GetNodes(), time.Now()); age != "" {
				e.Say("%s", age)
			}
			for _, n := range reply.GetNodes() {
				n.Standing = advice.StandingWithFitness(n)
			}
			reply.Notices = nil                                      // they were said above
			reply.ReplicaComparison, reply.ComparingSince = nil, nil // a difference is among the warnings, and doctor shows the rest
			return e.Print(reply)
		}),
	}
}

func sealCommand(e *cli.Env) *cobra.Command {
	req := &vaultpb.SealRequest{}
	c := &cobra.Command{
		Use: "seal", Short: "Seal every node: no key is used until custodians unseal", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if err := e.Confirm(cmd.Context(), "Every node of the cluster at "+strings.Join(e.Addresses(), ", ")+
				" will stop using its keys until custodians unseal it."); err != nil {
				return err
			}
			req.RequestId = e.Flags.RequestID
			reply, err := c.Seal(cmd.Context(), req)
			if err != nil {
				return err
			}
			e.Say("the cluster is sealed; custodians open it with: conclave unseal --identity FILE")
			if !e.Structured() {
				return nil
			}
			return e.Print(reply)
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.AsksFirst(c)
	return c
}

func nodeCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "node", Short: "List, drain and remove nodes, and create join tokens",
		Long: `List, drain and remove nodes, and create join tokens. After a new node has joined, the custodians admit it with
conclave ceremony roster --admit.`,
	}
	c.AddCommand(nodeToken(e), nodeList(e), nodeCanRestart(e))
	for _, o := range nodeOrders {
		c.AddCommand(nodeChange(e, o))
	}
	return c
}

func nodeList(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes of the cluster", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListNodes(cmd.Context(), &vaultpb.ListNodesRequest{})
			if err != nil {
				return err
			}
			// Status asks the nodes. The list only knows what was ordered of them.
			now, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
			if err != nil {
				return err
			}
			for _, n := range reply.GetItems() {
				if i := slices.IndexFunc(now.GetNodes(), func(s *vaultpb.NodeStatus) bool { return s.GetId() == n.GetId() }); i >= 0 {
					n.Standing = now.GetNodes()[i].GetStanding()
				}
			}
			convened := len(reply.GetRosterGone()) > 0 || slices.ContainsFunc(reply.GetItems(), (*vaultpb.Node).GetInRoster)
			for _, remark := range advice.RosterRemarks(reply.GetItems(), reply.GetRosterGone(), convened) {
				e.Say("%s", remark)
			}
			return e.ShowItems(cli.Object{{Name: "items", Value: cli.Message(reply.ProtoReflect()).Get("items")}, {Name: "next_page_token", Value: ""}},
				cli.Layout{
					Brief: []cli.Column{cli.As("node", "id"), cli.As("address", "addr"), cli.At("datacenter"), cli.At("standing"), cli.At("voter"), cli.As("roster", "in_roster"), cli.As("joined", "joined_at")},
					Wide:  cli.ColumnsOf("id", "addr", "cluster_addr", "datacenter", "hsm", "voter", "in_roster", "standing", "gossip", "joined_at", "fingerprint"),
				})
		}),
	}
}

func nodeToken(e *cli.Env) *cobra.Command {
	var out string
	req := &vaultpb.CreateJoinTokenRequest{}
	c := &cobra.Command{
		Use: "token NAME…", Short: "Create a one-time join token for each new node", Args: cobra.ArbitraryArgs,
		Long: "Create a one-time join token for each new node, and print one token per line. On each node's machine, run conclave join and " +
			"paste its token.",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 1 {
				if req.GetNode() != "" || out != "" || e.Flags.RequestID != "" {
					return cli.BadArgument("--node, --out and --request-id are for exactly one node", "conclave node token NAME NAME")
				}
				return severalTokens(e, cmd, c, req, args)
			}
			if req.GetNode() == "" && len(args) == 1 {
				req.Node = args[0]
			} else if req.GetNode() == "" || len(args) == 1 {
				return cli.BadArgument("exactly one node name is needed", "conclave node token NAME")
			}
			if out != "" { // before a token is made that nobody would see
				if err := cli.NotWritten(out, wholefile.Vacant(out)); err != nil {
					return err
				}
			}
			req.RequestId = e.Flags.RequestID
			reply, err := c.CreateJoinToken(cmd.Context(), req)
			if err != nil {
				return err
			}
			return handOver(e, cmd, reply, out)
		}),
	}
	c.Flags().StringVar(&req.Node, "node", "", "name of the node, as an alternative to the argument")
	c.Flags().BoolVar(&req.Witness, "witness", false, "create the token for a witness (a node configured with witness: true)")
	c.Flags().Var(cli.Period{Into: &req.Ttl}, "ttl", "lifetime of the token (15m if omitted, at most 24h)")
	c.Flags().StringVar(&out, "out", "", "write the token to this new `file`, readable only by its owner, instead of stdout")
	return c
}

// severalTokens creates all tokens before it prints any. After a failure, those that nobody has seen expire unused.
func severalTokens(e *cli.Env, cmd *cobra.Command, c *client.Client, like *vaultpb.CreateJoinTokenRequest, nodes []string) error {
	var replies []*vaultpb.CreateJoinTokenReply
	var items []any // any: the element type of a list in cli.Object
	for i, node := range nodes {
		if slices.Contains(nodes[:i], node) {
			return cli.BadArgument(fmt.Sprintf("node %q is named twice", node), "")
		}
		req := &vaultpb.CreateJoinTokenRequest{Node: node, Ttl: like.GetTtl(), Witness: like.GetWitness()}
		reply, err := c.CreateJoinToken(cmd.Context(), req)
		if err != nil {
			return err
		}
		replies, items = append(replies, reply), append(items, cli.Message(reply.ProtoReflect()))
	}
	if e.Structured() {
		return e.Print(cli.Object{{Name: "items", Value: items}})
	}
	for _, reply := range replies {
		if err := handOver(e, cmd, reply, ""); err != nil {
			return err
		}
	}
	return nil
}

// handOver gives the token to a file or to stdout, never both.
func handOver(e *cli.Env, cmd *cobra.Command, reply *vaultpb.CreateJoinTokenReply, out string) error {
	o := cli.Message(reply.ProtoReflect())
	if out != "" {
		if err := cli.CreateFile(cmd.Context(), out, []byte(reply.GetToken()+"\n"), 0o600); err != nil {
			return err
		}
		o = o.Without("token").With("out", out)
		e.Say("token written to %s", out)
	}
	e.Say("node %s can join with it once, until %s", reply.GetNode(), plain.Stamp(reply.GetExpiresAt().AsTime()))
	switch {
	case e.Structured():
		return e.Print(o)
	case out == "":
		return e.WriteText(reply.GetToken() + "\n")
	}
	return nil
}

// nodeOrder is a command about a node by its name.
type nodeOrder struct {
	use, short, long string
	action           vaultpb.NodeAction
	done             string // what is said when it is in force
	reason           bool   // whether it takes one
	ask              string // what is confirmed on a terminal; empty: nothing
}

var nodeOrders = []nodeOrder{
	{
		use: "drain", short: "Take a node out of service, so that it stops using keys",
		long: "Take a node out of service. When the command returns, the node has stopped using keys, even if it is paused or " +
			"partitioned. If the node is unreachable, the command waits until its serving lease has expired. The node still replicates and " +
			"votes. Undo this with: conclave node undrain",
		action: vaultpb.NodeAction_NODE_ACTION_DRAIN, reason: true,
		done: "node %s no longer uses keys; undo it with: conclave node undrain NODE",
	}, {
		use: "undrain", short: "Return a drained node to service", action: vaultpb.NodeAction_NODE_ACTION_UNDRAIN,
		done: "node %s serves again as soon as it holds a lease: conclave status",
	}, {
		use: "remove", short: "Drain a node and remove it from the cluster",
		long: "Drain a node and remove it from the cluster. When the command returns, the node no longer uses keys, votes or is a member. " +
			"Remove a permanently lost node in the same way. This cannot be undone: the node can only join again as a new machine (conclave " +
			"help machine-replaced).\n\n" +
			"While a key is being destroyed, every node must confirm that it has erased the key, so start the node and wait. If the node is " +
			"permanently lost, use --without-receipts. The key's record then says that it was destroyed except on that node.\n\n" +
			"More than half of the nodes in the custodians' roster must remain. Otherwise, the custodians must first sign a roster without " +
			"the node (conclave ceremony roster --leave-out).\n\n" +
			"The removal completes only when a majority of the remaining voters responds. Until then, the quorum depends on the node " +
			"that is leaving. The command therefore refuses such a removal, and changes nothing, unless you pass --force or " +
			"--stolen. As in conclave node can-restart, a voter does not count if it is behind the leader, or has a failing HSM or a " +
			"stalled disk.\n\n" +
			"With --stolen, the command waits for neither receipts nor a new roster, " +
			"and reports what an attacker who has the machine may know.",
		action: vaultpb.NodeAction_NODE_ACTION_REMOVE, reason: true,
		ask:  "Node %s will be removed from the cluster permanently: it can only join again as a new machine.",
		done: "node %s is no longer a member; you can erase its data directory once you have copied its usage log (usage/) elsewhere",
	},
}

func nodeChange(e *cli.Env, o nodeOrder) *cobra.Command {
	req := &vaultpb.ChangeNodeRequest{Action: o.action}
	c := cli.NameArg(e, cli.NodeNames, o.use, o.short, func(cmd *cobra.Command, c *client.Client, name string) error {
		req.Node, req.RequestId = name, e.Flags.RequestID
		change := func() (*vaultpb.ChangeNodeReply, error) { return c.ChangeNode(cmd.Context(), req) }
		if o.action == vaultpb.NodeAction_NODE_ACTION_REMOVE {
			r := removal{req: req}
			if err := r.check(cmd.Context(), e, c); err != nil {
				return err
			}
			r.warnOfBoundDisks(cmd.Context(), e, c)
			change = func() (*vaultpb.ChangeNodeReply, error) { return r.send(cmd.Context(), c) }
		}
		if o.ask != "" {
			question := fmt.Sprintf(o.ask, name)
			if req.GetStolen() && !req.GetKeepTokens() {
				question += " " + tokensEnd
			}
			if err := e.Confirm(cmd.Context(), question); err != nil {
				return err
			}
		}
		reply, err := change()
		if req.GetStolen() && (err == nil || kind.Of(err) == kind.BarrierPending) {
			tellTheft(cmd.Context(), e, c, name)
			if !req.GetKeepTokens() {
				e.Say(tokensEnd)
			}
			credentials.OfferAWSRevocation(cmd.Context(), e, c, name)
		}
		if err != nil {
			return err
		}
		if !req.GetStolen() { // whose disk nobody here can erase
			e.Say("%s", suggest.Fill(fmt.Sprintf(o.done, reply.GetNode()), "NODE", reply.GetNode()))
		}
		if o.action == vaultpb.NodeAction_NODE_ACTION_REMOVE {
			tellLack(cmd.Context(), e, c)
		}
		return e.Print(reply)
	})
	c.Long = o.long
	if o.reason {
		c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	}
	if o.ask != "" {
		e.AsksFirst(c)
	}
	if o.action == vaultpb.NodeAction_NODE_ACTION_REMOVE {
		c.Flags().Bool("if-safe", false, "refuse unless a majority of the remaining voters responds and is fit, as the command does by default")
		c.Flags().BoolVar(&req.Force, "force", false, "remove the node even if the cluster may lose its quorum without it")
		c.MarkFlagsMutuallyExclusive("if-safe", "force")
		c.Flags().BoolVar(&req.Stolen, "stolen", false, "remove the node immediately because an attacker may have the machine; needs --reason")
		c.Flags().BoolVar(&req.KeepTokens, "keep-tokens", false,
			"with --stolen: do not revoke API tokens, because the machine was off and the attacker cannot have read any requests")
		c.Flags().BoolVar(&req.WithoutReceipts, "without-receipts", false,
			"remove a permanently lost node even if it has not confirmed erasing destroyed keys; needs --reason")
	}
	return c
}

// tellLack says what a cluster may lack since a node left.
func tellLack(ctx context.Context, e *cli.Env, c *client.Client) {
	s, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil || s.GetDev() {
		return
	}
	voters, saves := 0, false
	for _, n := range s.GetNodes() {
		if n.GetVoter() {
			voters++
		}
		saves = saves || n.GetBackup() != nil
	}
	if voters == 2 {
		e.Say("warning: two nodes are left, and if one of them stops, so does the cluster: add another node (conclave node token)")
	}
	if !saves {
		e.Say("warning: no node saves scheduled backups; see conclave help backup")
	}
}

const tokensEnd = "API tokens are revoked too, unless they are bound to a client's key: their programs need new ones (conclave token list)."

// theftNames is how many keys are named to who has to rotate them all.
const theftNames = 20

// tellTheft says what whoever has a machine may know, and what is to be done about it.
func tellTheft(ctx context.Context, e *cli.Env, c *client.Client, node string) {
	for _, line := range []string{
		"Anyone who has the machine of node " + node + " may know:",
		"  - from its disk alone: the names and addresses of the nodes",
		"  - with its HSM token and PIN too: the names and states of all keys, the encrypted keys, its logs, and the cluster's gossip key",
		"  - if it was unsealed when it was taken: the master key; and every key could be used there until the node was removed",
		"They may also have obtained certificates that let another machine impersonate a node. " +
			"The cluster replaces its CA automatically while it is unsealed.",
		"Distribute the new CA certificate to every client, and remove the old one: conclave client-cert authority --out ca.crt",
		"The master key must be rotated, and so must every key that could be used (conclave key rotate NAME):",
	} {
		e.Say("%s", line)
	}
	keys, err := c.ListKeys(ctx, &vaultpb.ListKeysRequest{PageSize: theftNames})
	if err != nil {
		e.Say("  they cannot be listed now (%v); try: conclave key list", err)
		return
	}
	var names []string
	for _, k := range keys.GetItems() {
		names = append(names, k.GetName())
	}
	switch {
	case len(names) == 0:
		names = []string{"there are none"}
	case keys.GetNextPageToken() != "":
		names = append(names, fmt.Sprintf("and more than these %d: conclave key list", theftNames))
	}
	e.Say("  %s", strings.Join(names, ", "))
}

func clockCommand(e *cli.Env) *cobra.Command {
	req := &vaultpb.ConfirmClockRequest{}
	confirm := &cobra.Command{
		Use: "confirm", Short: "Confirm that the nodes' clocks are right", Args: cobra.NoArgs,
		Long: `Confirm that the nodes' clocks are right, after all of them have jumped, or after the whole cluster was off for more than a
day.

Until you confirm, the cluster runs no scheduled actions, because a wrong clock could destroy keys years too early (conclave status
reports this state). If the clocks are wrong, correct them instead, and the cluster resumes automatically. The clock of this machine
must be right too.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			now := time.Now()
			if err := e.Confirm(cmd.Context(), "You confirm that the time is "+now.UTC().Format(time.RFC1123)+
				". Everything that is due by then will happen immediately, including the deactivation and destruction of keys."); err != nil {
				return err
			}
			req.RequestId, req.Time = e.Flags.RequestID, timestamppb.New(now)
			return e.Show(c.ConfirmClock(cmd.Context(), req))
		}),
	}
	confirm.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.AsksFirst(confirm)
	c := &cobra.Command{Use: "clock", Short: "Confirm the time, after the clocks of all nodes have jumped"}
	c.AddCommand(confirm)
	return c
}

// actionsCommand prints the table that the cluster decides by; it needs no cluster.
func actionsCommand(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "actions", Short: "List all actions and who may perform them", Args: cobra.NoArgs,
		Long: `List all actions and who may perform them. The lifecycle log and the usage logs use the same names.

  MAY        who may perform it; - if it results from something else
  DOES       what it does (this and the following columns need -o wide)
  RESTRICTS  it can remove access, and returns when that is in force everywhere
  SEALED     it works in a sealed cluster
  APPROVAL   its name in a class's approval rules`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var all []any
			for d := range fsm.Deeds() {
				all = append(all, cli.Object{
					{Name: "action", Value: string(d.Action)}, {Name: "may", Value: d.Who.String()}, {Name: "restricts", Value: d.Has(fsm.Restricts)}, {Name: "sealed", Value: !d.Has(fsm.NeedsMaster)}, {Name: "approval", Value: d.Approval},
					{Name: "does", Value: d.Does},
				})
			}
			return e.ShowItems(cli.Object{{Name: "items", Value: all}}, cli.Layout{Brief: cli.ColumnsOf("action", "may"), Wide: cli.ColumnsOf("action", "may", "restricts", "sealed", "approval", "does")})
		},
	}
}

// versionCommand says what was built, from what the Go tool stamped into the binary.
func versionCommand(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show version and build information", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return e.Print(cli.Build()) },
	}
}
