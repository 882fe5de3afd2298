package cluster

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func levelCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "level", Short: "Show the cluster's feature level, or raise it after an upgrade"}
	c.AddCommand(levelShow(e), levelRaise(e))
	return c
}

func levelShow(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show the current feature level and the highest that each node supports", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
			if err != nil {
				return err
			}
			nodes := []any{}
			for _, n := range reply.GetNodes() {
				nodes = append(nodes, cli.Object{
					{Name: "id", Value: n.GetId()}, {Name: "understands", Value: n.GetUnderstands()},
					{Name: "version", Value: n.GetVersion()}, {Name: "error", Value: n.GetError()},
				})
			}
			return e.Print(cli.Object{{Name: "feature_level", Value: reply.GetFeatureLevel()}, {Name: "nodes", Value: nodes}})
		}),
	}
}

func levelRaise(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "raise [LEVEL]", Short: "Raise the feature level once every node runs a release that supports it",
		Long: `Upgrade all nodes, and then raise the feature level to enable the new protections and features.

Without LEVEL the cluster goes to the next level, or stays where it is if there is no newer one. If its level is too low to serve
applications, it goes to the first level that does. If the command is interrupted, repeat it.

Every node must respond and support the level. This cannot be undone: an older release cannot read what the new level writes.

The command names the versions whose sign-offs a raise has withdrawn, for as long as they are kept, and those whose destruction
it has postponed. It also names the HMAC keys that a built-in class may have rotated.`,
		Args: cobra.MaximumNArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req := &vaultpb.RaiseFeatureLevelRequest{RequestId: e.Flags.RequestID}
			if len(args) == 1 {
				level, err := strconv.ParseUint(args[0], 10, 32)
				if err != nil || level == 0 {
					return cli.BadArgument(fmt.Sprintf("%q is not a feature level", args[0]), "conclave level show")
				}
				req.Level = uint32(level)
			} else {
				status, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
				if err != nil {
					return err
				}
				if req.Level = nextLevel(status); req.GetLevel() == status.GetFeatureLevel() {
					e.Say("the cluster is already at feature level %d, the newest", req.GetLevel())
				}
			}
			reply, err := c.RaiseFeatureLevel(cmd.Context(), req)
			if err != nil {
				return err
			}
			if reply.GetFeatureLevel() < fsm.ServingLevel {
				e.Say("warning: nodes of this release serve no application below feature level %d; run: %s", fsm.ServingLevel,
					suggest.Command("conclave level raise %d", fsm.ServingLevel))
			}
			sayPostponed(e, reply)
			sayRotatedMACKeys(e, reply)
			return printRaise(cmd.Context(), e, c, reply)
		}),
	}
}

// sayPostponed explains the list of postponed destructions in the reply to a raise.
func sayPostponed(e *cli.Env, reply *vaultpb.RaiseFeatureLevelReply) {
	if len(reply.GetPostponed()) > 0 {
		e.Say("destructions that were ordered before the raise to level %d wait their whole period again from that raise",
			fsm.ServingLevel)
		e.Say("a call may not hold them: conclave key show KEY says whether it does, and has each date")
		e.Say("to stop one, run: conclave key cancel-destroy KEY --version N")
	}
}

// sayRotatedMACKeys explains the list of rotated HMAC keys in the reply to a raise.
func sayRotatedMACKeys(e *cli.Env, reply *vaultpb.RaiseFeatureLevelReply) {
	all := int(reply.GetRotatedMacKeyCount())
	if all == 0 {
		return
	}
	e.Say("built-in classes no longer rotate HMAC keys, but those in rotated_mac_keys have rotated already")
	e.Say("a search by MAC misses the values that their other versions made; to repair that, see: conclave help stable-macs")
	if unlisted := all - len(reply.GetRotatedMacKeys()); unlisted > 0 {
		e.Say("%d of these keys are not listed; have an administrator run: %s", unlisted,
			suggest.Command("conclave level raise %d", reply.GetFeatureLevel()))
	}
}

// nextLevel is the lowest level above the cluster's at which it serves, if this program or any node knows of one. It does not ask whether
// all nodes do: the cluster checks that, and its refusal names the node to upgrade.
func nextLevel(s *vaultpb.StatusReply) uint32 {
	newest := uint32(fsm.FeatureLevel)
	for _, n := range s.GetNodes() {
		newest = max(newest, n.GetUnderstands())
	}
	return min(max(s.GetFeatureLevel()+1, fsm.ServingLevel), max(newest, s.GetFeatureLevel()))
}
