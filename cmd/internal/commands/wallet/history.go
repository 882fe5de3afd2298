package wallet

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const inArchives = "earlier transactions may have left the nodes for the log's archives: see conclave help archive"

var historyLayout = cli.Layout{
	Brief: []cli.Column{cli.At("time"), cli.At("kind"), cli.At("nonce"), cli.At("id"), {Title: "WHAT", Value: effect}},
	Wide: append(
		cli.ColumnsOf("time", "by", "kind", "chain_id", "from", "nonce", "id", "replaces", "max_fee", "withdrawal_id", "approved", "rescue"),
		cli.Column{Title: "WHAT", Value: effect},
	),
}

// effect says what a signed transaction pays and calls.
func effect(o cli.Object) any {
	var parts []string
	payments, _ := cli.RowsOf(o.Get("payments"))
	for _, p := range payments {
		part := cli.TextOf(p.Get("amount")) + " " + cli.TextOf(p.Get("asset")) + " to " + cli.TextOf(p.Get("to"))
		if p.Get("allowance") == true {
			part = "allows " + part
		}
		if p.Get("own") == true {
			part += " (own)"
		}
		if id := cli.TextOf(p.Get("withdrawal_id")); id != "" {
			part += " for withdrawal " + id
		}
		parts = append(parts, part)
	}
	if d, is := o.Get("delegation").(cli.Object); is {
		parts = append(parts, "energy of "+cli.TextOf(d.Get("amount"))+" "+cli.TextOf(d.Get("asset"))+" for "+cli.TextOf(d.Get("to")))
	}
	if memo := cli.TextOf(o.Get("memo")); memo != "" {
		parts = append(parts, fmt.Sprintf("memo %q", memo))
	}
	if references := (cli.Look{}).Cell(o.Get("references")); references != cli.Empty {
		parts = append(parts, "reference "+references)
	}
	if id := cli.TextOf(o.Get("withdrawal_id")); id != "" {
		parts = append(parts, "withdrawal "+id)
	}
	if at, is := o.Get("expires_at").(time.Time); is {
		parts = append(parts, "expires at "+plain.Time(at))
	}
	if hash := cli.TextOf(o.Get("blockhash")); hash != "" {
		parts = append(parts, "blockhash "+hash)
	}
	change, _ := cli.RowsOf(o.Get("change"))
	for _, c := range change {
		parts = append(parts, "change of "+cli.TextOf(c.Get("amount"))+" to "+cmp.Or(cli.TextOf(c.Get("path")), cli.TextOf(c.Get("address"))))
	}
	if contract := cli.TextOf(o.Get("contract")); contract != "" {
		parts = append(parts, cli.TextOf(o.Get("method"))+" on "+contract)
	} else if method := cli.TextOf(o.Get("method")); method != "" {
		parts = append(parts, method)
	}
	if replaced := cli.TextOf(o.Get("replaces")); replaced != "" {
		parts = append(parts, fmt.Sprintf("replaces %.12s", replaced))
	}
	return strings.Join(parts, ", ")
}

func historyCommand(e *cli.Env) *cobra.Command {
	pages := cli.Paging{None: "the wallet has signed nothing"}
	var sheet *cli.Listing
	c := forApprovers(e, "history", "List everything that a wallet has signed, and its open allowances",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			if sheet.CSV() {
				return writeSheet(cmd.Context(), c, name, sheet)
			}
			// Only the first page has the allowances and says what is archived, and the list ends with the members of the last one.
			var first *vaultpb.WalletHistoryReply
			ask := func(ctx context.Context, req *vaultpb.WalletHistoryRequest, opts ...grpc.CallOption) (*vaultpb.WalletHistoryReply, error) {
				reply, err := c.WalletHistory(ctx, req, opts...)
				if err == nil {
					first = cmp.Or(first, reply)
					reply.Allowances, reply.Archived = first.GetAllowances(), first.GetArchived()
				}
				return reply, err
			}
			if err := cli.PrintList(cmd, e, &pages, ask, &vaultpb.WalletHistoryRequest{Name: name}, historyLayout); err != nil {
				return err
			}
			if first.GetArchived() != nil {
				e.Say("%s", inArchives)
			}
			if e.Structured() {
				return nil
			}
			return e.WriteText(allowancesTable(first.GetAllowances()))
		})
	c.Long = `List everything that a wallet has signed, oldest first, for reconciliation with the chain. A signature cannot be recalled, so
each transaction can still be mined until another one has used its nonce or one of its inputs. On Tron and Solana, it can be
mined until it expires. The open allowances are listed after the transactions.`
	pages.Flags(c)
	sheet = cli.NewListing(e, c, sheetColumns, sheetColumns)
	c.Flags().Lookup("csv").Usage = "print all of it as CSV, with a row for each input, payment, change and fee"
	for _, paging := range []string{"limit", "page-size", "page-token"} {
		c.MarkFlagsMutuallyExclusive("csv", paging)
	}
	return c
}

func allowancesTable(open []*vaultpb.Allowance) string {
	if len(open) == 0 {
		return ""
	}
	rows := []string{"CHAIN\tOPEN ALLOWANCE\tSPENDER\tOWNER"}
	for _, a := range open {
		amount := a.GetAmount() + " " + a.GetAsset()
		if a.GetExpired() {
			amount += " (expired)"
		} else if a.GetSwept() {
			amount += " (swept)"
		}
		rows = append(rows, chainName(a.GetChainId())+"\t"+amount+"\t"+a.GetSpender()+"\t"+a.GetOwner())
	}
	return "\n" + table(rows)
}
