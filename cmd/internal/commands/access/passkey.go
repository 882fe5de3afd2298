package access

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func passkeyCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "passkey", Short: "Manage the passkeys with which people approve in a node's console",
		Long: "Approvers add their own passkeys in the console, and each one needs approval. See conclave help passkeys.",
	}
	c.AddCommand(passkeyAddress(e), passkeyRevoke(e), &cobra.Command{
		Use: "list", Short: "List your passkeys, or all of them if you may list groups", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListPasskeys(cmd.Context(), &vaultpb.ListPasskeysRequest{})
			if err != nil {
				return err
			}
			columns := cli.ColumnsOf("id", "who", "name", "groups", "added_at")
			return e.ShowItems(cli.Message(reply.ProtoReflect()), cli.Layout{Brief: columns, Wide: columns})
		}),
	})
	return c
}

func passkeyAddress(e *cli.Env) *cobra.Command {
	req := &vaultpb.SetPasskeyAddressRequest{}
	c := &cobra.Command{
		Use: "address [URL]", Short: "Show or set the address of the console in which passkeys are used", Args: cobra.MaximumNArgs(1),
		Long: `Show or set the address of the console in which passkeys are used. Notifications of requests link to it. Its host must be a
DNS name, and browsers must trust its certificate. Changing the address revokes every passkey, and needs approval if any exist.`,
		Example: "  conclave passkey address https://vault.example.com",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 0 {
				req.Address, req.RequestId = args[0], e.Flags.RequestID
				return e.Show(c.SetPasskeyAddress(cmd.Context(), req))
			}
			reply, err := c.ListPasskeys(cmd.Context(), &vaultpb.ListPasskeysRequest{})
			if err != nil {
				return err
			}
			return e.Print(cli.Object{{Name: "address", Value: reply.GetAddress()}})
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}

func passkeyRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokePasskeysRequest{}
	c := &cobra.Command{
		Use: "revoke WHO [ID]", Short: "Revoke a person's passkeys, or one of them; their approvals stop counting", Args: cobra.RangeArgs(1, 2),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Who, req.Id, req.RequestId = args[0], strings.Join(args[1:], ""), e.Flags.RequestID
			if len(args) == 2 && req.GetId() == "" { // a script's variable is unset
				return cli.BadArgument("the passkey's id is empty: leave it out to revoke all of the person's passkeys", "")
			}
			return e.Show(c.RevokePasskeys(cmd.Context(), req))
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}
