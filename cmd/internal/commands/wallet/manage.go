package wallet

import (
	"cmp"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/cmd/internal/rulesfile"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func listCommand(e *cli.Env) *cobra.Command {
	pages := cli.Paging{None: "there is no wallet that you may see"}
	state := cli.Column{Title: "STATE", Value: func(o cli.Object) any {
		if o.Get("locked_down") == true {
			o = o.With("lockdown", "in force") // as a key has it
		}
		if o.Get("stopped") == true {
			return "stopped"
		}
		return cli.Stopped(cli.TextOf(o.Get("state")), o)
	}}
	layout := cli.Layout{
		Brief: []cli.Column{cli.At("name"), cli.At("chain"), state, cli.At("address")},
		Wide:  cli.ColumnsOf("name", "chain", "network", "script", "hd", "state", "held", "locked_down", "backed_up", "address"),
	}
	c := access.AsApprover(e, &cobra.Command{Use: "list", Short: "List the wallets that you may see", Args: cobra.NoArgs},
		func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return cli.PrintList(cmd, e, &pages, c.ListWallets, &vaultpb.ListWalletsRequest{}, layout)
		})
	pages.Flags(c)
	return c
}

func showCommand(e *cli.Env) *cobra.Command {
	show := forApprovers(e, "show", "Show a wallet, what is left of its limits, and its pending transfers",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			reply, err := c.GetWallet(cmd.Context(), &vaultpb.GetWalletRequest{Name: name})
			return showWallet(e, reply, err)
		})
	show.Long = show.Short + ". For the state, labels and class of the wallet's key, use conclave key show."
	return show
}

func showWallet(e *cli.Env, reply *vaultpb.WalletReply, err error) error {
	if err != nil {
		return err
	}
	w := reply.GetWallet()
	chain, state := strings.Join(strings.Fields(w.GetChain()+" "+w.GetNetwork()+" "+w.GetScript()), ", "), w.GetState()
	if w.GetHd() {
		chain += fmt.Sprintf(", HD with %d addresses", w.GetRules().GetAddresses())
	}
	if w.GetLockedDown() {
		state += ", locked down"
	}
	if w.GetStopped() {
		state += ", stopped until its approvers release it"
	} else if n := w.GetRules().GetStopAfterRefusals(); n > 0 {
		state += fmt.Sprintf(", with %d of the %d refusals that stop it", w.GetRefusals(), n)
	}
	if w.GetHeld() {
		state += ", held until its approvers release it"
	}
	text := fields("name", w.GetName(), "chain", chain, "state", state, "address", w.GetAddress(),
		"period", cli.Span(w.GetRules().GetPeriod().AsDuration()).Short(), "pending", strings.Join(w.GetPendingRequests(), ", "),
		"rescue", rescueLine(w.GetRescue()))
	defer warn(e, reply.GetWarnings())
	return e.PrintText(cli.Message(w.ProtoReflect()).With("index", reply.GetIndex()), text+limitsTable(w.GetLimits()))
}

// fields lays out names and values, without the empty ones.
func fields(pairs ...string) string {
	var b strings.Builder
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			fmt.Fprintf(&b, "%-8s  %s\n", pairs[i], pairs[i+1])
		}
	}
	return b.String()
}

// limitsTable begins with an empty line, unless there are no limits.
func limitsTable(limits []*vaultpb.LimitUse) string {
	if len(limits) == 0 {
		return ""
	}
	rows := []string{"CHAIN\tASSET\tSPENT\tREMAINING\tWITHOUT APPROVAL\tTO"}
	for _, l := range limits {
		to := l.GetTo()[0]
		if more := len(l.GetTo()) - 1; more > 0 {
			to += fmt.Sprintf(" and %d more", more)
		}
		rows = append(rows, strings.Join([]string{
			chainName(l.GetChainId()), l.GetAsset(), l.GetSpent(),
			cmp.Or(l.GetRemaining(), cli.Empty), cmp.Or(l.GetWithoutApproval(), cli.Empty), to,
		}, "\t"))
	}
	return "\n" + table(rows)
}

func chainName(id uint64) string {
	if id == 0 {
		return cli.Empty
	}
	return fmt.Sprint(id)
}

// table aligns rows whose cells are separated by tabs.
func table(rows []string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, strings.Join(rows, "\n")) // a strings.Builder takes everything
	_ = w.Flush()
	return b.String()
}

func addressCommand(e *cli.Env) *cobra.Command {
	req := &vaultpb.GetWalletAddressRequest{}
	var xpub, descriptor bool
	c := ofWallet(e, "address", "Print a wallet's address, its xpub or its output descriptors",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			req.Name = name
			reply, err := c.GetWalletAddress(cmd.Context(), req)
			if err != nil {
				return err
			}
			text := reply.GetAddress()
			switch {
			case xpub && reply.GetXpub() == "":
				return cli.BadArgument("wallet "+name+" has a single key, and so no xpub", "")
			case !xpub && reply.GetAddress() == "":
				return kind.New(kind.KeyState, "wallet "+name+" has no addresses until its rules have a descriptor",
					map[string]string{kind.MetaTry: suggest.Command("conclave wallet address %s --xpub", name) +
						", which prints its key for the descriptor"})
			case descriptor && len(reply.GetDescriptors()) == 0:
				return cli.BadArgument("only a Bitcoin wallet has output descriptors", "")
			case xpub:
				text = reply.GetXpub()
			case descriptor:
				text = strings.Join(reply.GetDescriptors(), "\n")
			}
			defer warn(e, reply.GetWarnings())
			return e.PrintText(reply, text+"\n")
		})
	f := c.Flags()
	f.StringVar(&req.Path, "path", "", "`path` of an HD wallet's address, such as 0/5 (default: 0/0)")
	f.BoolVar(&xpub, "xpub", false, "print the extended public key of an HD wallet; --field electrum_key prints it in Electrum's form")
	f.BoolVar(&descriptor, "descriptor", false, "print a Bitcoin wallet's output descriptors, for receiving and then for change")
	f.BoolVar(&req.ForRescue, "for-rescue", false,
		"print it even if the wallet is compromised, deactivated or being destroyed, so that a payment to it may be lost")
	c.MarkFlagsMutuallyExclusive("path", "xpub", "descriptor")
	return c
}

func rulesCommand(e *cli.Env) *cobra.Command {
	return forApprovers(e, "rules", "Print a wallet's rules as a YAML file", func(cmd *cobra.Command, c *client.Client, name string) error {
		reply, err := c.GetWallet(cmd.Context(), &vaultpb.GetWalletRequest{Name: name})
		if err != nil {
			return err
		}
		text, err := rulesfile.Format(reply.GetWallet().GetRules())
		if err != nil {
			return err
		}
		return e.PrintText(reply.GetWallet().GetRules(), text)
	})
}

func setRulesCommand(e *cli.Env) *cobra.Command {
	req, path := &vaultpb.SetWalletRulesRequest{}, ""
	c := ofWallet(e, "set-rules", "Replace a wallet's rules", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if req.Rules, err = readRules(e, path); err != nil {
			return err
		}
		req.Name, req.RequestId = name, e.Flags.RequestID
		reply, err := c.SetWalletRules(cmd.Context(), req)
		return showWallet(e, reply, err)
	})
	c.Long = `Replace a wallet's rules. Rules that are provably tighter take effect like a revocation: when the command returns, no node
signs under the old ones. Any other change needs the wallet's approvers, and exits with code 5. Amounts that were already spent count
against the new limits.`
	c.Flags().StringVar(&path, "rules", "", "`file` with all of the new rules, in YAML or JSON; - is stdin")
	cli.Required(c, "rules")
	cli.WhyFlag(c, &req.Reason, false)
	return c
}

func releaseCommand(e *cli.Env) *cobra.Command {
	req := &vaultpb.ReleaseWalletRequest{}
	c := ofWallet(e, "release", "Let a wallet sign again after a restore, a recovery or a stop; needs its approvers",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			req.Name, req.RequestId = name, e.Flags.RequestID
			reply, err := c.ReleaseWallet(cmd.Context(), req)
			return showWallet(e, reply, err)
		})
	cli.WhyFlag(c, &req.Reason, false)
	return c
}
