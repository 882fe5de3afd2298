package wallet

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// rescueFlags are the plan of a rescue.
type rescueFlags struct {
	by             string
	open           time.Duration
	addresses      uint32
	budgets, calls []string
}

func rescueCommand(e *cli.Env) *cobra.Command {
	req, flags, closes := &vaultpb.SetWalletRescueRequest{}, rescueFlags{}, false
	c := ofWallet(e, "rescue", "Open all transfers to a wallet's rescue address with one approval",
		func(cmd *cobra.Command, c *client.Client, name string) (err error) {
			if !closes {
				if req.Rescue, err = flags.plan(); err != nil {
					return err
				}
			}
			req.Name, req.RequestId = name, e.Flags.RequestID
			reply, err := c.SetWalletRescue(cmd.Context(), req)
			return showWallet(e, reply, err)
		})
	c.Long = `Open a rescue of a wallet that is compromised or deactivated. It needs the wallet's approvers once, and exits with code 5 until
they agree. One identity can then sign every transfer to the rescue address, with top-ups for gas and fee bumps, until the time or the
budget is used up. Closing a rescue needs no approval. CHAIN is a chain id; leave it out if the rules have only one chain.`
	f := c.Flags()
	f.StringVar(&flags.by, "by", "", "the `identity` that signs; it also needs the permission sign")
	cli.SpanFlag(c, &flags.open, "for", "how long the rescue stays open, at most 7d")
	listflag.LinesVar(f, &flags.budgets, "budget", "`[CHAIN=]AMOUNT` of the chain's own coin for all fees and top-ups; repeatable")
	listflag.LinesVar(f, &flags.calls, "call", "`[CHAIN=]CONTRACT:DATA` of a call that withdraws, with all its data in hex; repeatable")
	f.Uint32Var(&flags.addresses, "addresses", 0, "an HD wallet's range for the rescue (default: the widest that its rules have had)")
	f.BoolVar(&closes, "close", false, "close the open rescue")
	c.MarkFlagsOneRequired("by", "close")
	c.MarkFlagsRequiredTogether("by", "for", "budget")
	for _, name := range []string{"by", "call", "addresses"} {
		c.MarkFlagsMutuallyExclusive(name, "close")
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}

func (f rescueFlags) plan() (*vaultpb.WalletRescue, error) {
	plan := &vaultpb.WalletRescue{By: f.by, Duration: durationpb.New(f.open), Addresses: f.addresses}
	for _, text := range f.budgets {
		chain, amount, err := onChain("--budget", text)
		if err != nil {
			return nil, err
		}
		plan.Budgets = append(plan.Budgets, &vaultpb.RescueBudget{ChainId: chain, Amount: amount})
	}
	for _, text := range f.calls {
		chain, call, err := onChain("--call", text)
		if err != nil {
			return nil, err
		}
		contract, inHex, _ := strings.Cut(call, ":")
		data, err := hex.DecodeString(strings.TrimPrefix(inHex, "0x"))
		if err != nil || len(data) == 0 {
			return nil, cli.BadArgument(fmt.Sprintf("--call %.80q needs a contract, a colon, and the call's data in hex", text), "")
		}
		plan.Calls = append(plan.Calls, &vaultpb.RescueCall{ChainId: chain, Contract: contract, Data: data})
	}
	return plan, nil
}

// onChain takes "CHAIN=" off the value of a flag. The chain is 0 if there is none.
func onChain(flag, text string) (chain uint64, rest string, _ error) {
	id, rest, named := strings.Cut(text, "=")
	if !named {
		return 0, text, nil
	}
	chain, err := strconv.ParseUint(id, 10, 64)
	if err != nil {
		return 0, "", cli.BadArgument(fmt.Sprintf("%s: %.80q is not a chain id", flag, id), "")
	}
	return chain, rest, nil
}

// rescueLine describes an open rescue; it is empty if there is none.
func rescueLine(r *vaultpb.WalletRescue) string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("open to %s until %s", r.GetBy(), plain.Stamp(r.GetUntil().AsTime()))
	for _, b := range r.GetBudgets() {
		if text += fmt.Sprintf("; spent %s of %s", b.GetSpent(), b.GetAmount()); b.GetChainId() != 0 {
			text += " on chain " + chainName(b.GetChainId())
		}
	}
	return text
}
