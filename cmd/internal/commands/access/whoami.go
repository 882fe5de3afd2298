package access

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func whoamiCommand(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show which cluster you are calling, as whom, and until when", Args: cobra.NoArgs,
		Long: `Ask the cluster who you are. The identity is written as in grants. The exit code is 4 if your credential is not accepted.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.GetSelf(cmd.Context(), &vaultpb.GetSelfRequest{})
			if err != nil {
				return err
			}
			method := "certificate"
			if e.Session {
				method = "session"
			} else if e.HasToken() {
				method = "token"
			}
			var addresses []any // the form of a list in a cli.Object
			for _, a := range e.Addresses() {
				addresses = append(addresses, a)
			}
			self := cli.Message(reply.ProtoReflect())
			return e.Print(cli.Object{
				{Name: "who", Value: reply.GetWho()},
				{Name: "cluster", Value: cli.ClusterOf(c.CACert())},
				{Name: "context", Value: e.ContextName()},
				{Name: "addresses", Value: addresses},
				{Name: "method", Value: method},
				{Name: "credential", Value: reply.GetCredential()},
				{Name: "expires_at", Value: self.Get("expires_at")},
				{Name: "factor_until", Value: self.Get("factor_until")},
			})
		}),
	}
}
