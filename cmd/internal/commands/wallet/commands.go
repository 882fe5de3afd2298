package wallet

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command { return []*cobra.Command{walletCommand(e)} }

func walletCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "wallet", Short: "Sign blockchain transactions under spending rules",
		Long: `A wallet is a key that signs only the transactions that its rules allow. Use conclave key to suspend, revoke or destroy it,
and grant the action sign to let someone use it. See conclave help wallets.`,
	}
	c.AddCommand(createCommand(e), importCommand(e), listCommand(e), showCommand(e), addressCommand(e))
	c.AddCommand(rulesCommand(e), setRulesCommand(e), signCommand(e), checkCommand(e), historyCommand(e), releaseCommand(e))
	c.AddCommand(rescueCommand(e), recoverCommand(e), addressListCommand(e), setAddressListCommand(e))
	return c
}

// ofWallet is a command whose argument is a wallet.
func ofWallet(e *cli.Env, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return cli.NameArg(e, walletNames, use, short, run)
}

// forApprovers is ofWallet for a command that only reads. Custodians can be a wallet's approvers, so it also takes their identity.
func forApprovers(e *cli.Env, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return access.AsApprover(e, ofWallet(e, use, short, run), func(cmd *cobra.Command, c *client.Client, args []string) error {
		return run(cmd, c, args[0])
	})
}

func walletNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) (names []string, err error) {
	page, err := c.ListWallets(ctx, &vaultpb.ListWalletsRequest{PageSize: cli.MaxPage})
	for _, w := range page.GetItems() {
		names = append(names, cli.Described(w.GetName(), w.GetChain()))
	}
	return names, err
}

func warn(e *cli.Env, warnings []string) {
	for _, w := range warnings {
		e.Say("warning: %s", w)
	}
}
