package cluster

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func nodeCanRestart(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "can-restart NODE", Short: "Check that a node can restart without an outage or custodians", Args: cobra.ExactArgs(1),
		Long: `Check that the cluster keeps its quorum without the node, that the other nodes will unseal it again,
and that it does not hold the only restart key of a node that is down.
A voter does not count if it is behind the leader, or has a failing HSM or a stalled disk. A node whose own HSM or disk is sick may
restart whenever the others can do without it, with a warning if it may stay sealed.
The answer holds only for this moment, and does not stop anyone else from restarting another node. Restart one node at a time. See:
conclave help upgrade.

Exit codes: 0 yes, 3 there is no such node, 6 the quorum would be lost, no node answers, or the feature level is too low for this
release, 7 a node would stay sealed.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			reply, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
			if err != nil {
				return err
			}
			if err := advice.CanRestart(reply, args[0]); err != nil {
				return err
			}
			if caveat := advice.RestartCaveat(reply, args[0]); caveat != "" {
				e.Say("warning: %s", caveat)
			}
			return e.PrintText(cli.Object{{Name: "node", Value: args[0]}, {Name: "can_restart", Value: true}}, "node "+args[0]+" can restart now\n")
		}),
	}
}
