package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func alertsCommand(e *cli.Env) *cobra.Command {
	var critical bool
	var handled []string
	c := &cobra.Command{
		Use: "alerts", Short: "Show what needs attention, and what to do", Args: cobra.NoArgs,
		Long: `Show the alerts that you may see, from all nodes. Each says what is wrong, why it matters, and which command to run next.
This works while the cluster is sealed or has no quorum.

An alert about misuse, such as the use of a decoy key, stays until somebody acknowledges it. You never see such an alert if you caused
it yourself.

Exit codes: 0 if there are no alerts, 11 if there are any, 6 if no node responds. Notices are listed, but do not change the exit code.

` + cli.StatusCommands,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if cmd.Flags().Changed("acknowledge") {
				return acknowledge(cmd.Context(), e, c, handled)
			}
			reply, err := statusOrOutage(cmd.Context(), e, c)
			if err != nil {
				return err
			}
			reply.Alerts = slices.DeleteFunc(reply.Alerts, func(a *vaultpb.Alert) bool { return critical && a.GetSeverity() != "critical" })
			if critical {
				reply.Notices = nil
			}
			var texts []string
			if len(reply.GetAlerts()) == 0 {
				texts = []string{"no alerts\n"}
				if slices.ContainsFunc(reply.GetNodes(), advice.Sealed) {
					e.Say("note: a node is sealed now, which raises an alert if it lasts; see: conclave status")
				}
			}
			for _, a := range slices.Concat(reply.GetAlerts(), reply.GetNotices()) {
				head := a.GetSeverity() + ": " + a.GetName()
				if a.GetNode() != "" {
					head += ", node " + a.GetNode()
				}
				if a.GetSince() != nil {
					head += ", since " + plain.Date(a.GetSince().AsTime())
				}
				texts = append(texts, fmt.Sprintf("%s\n  what: %s\n  why:  %s\n  next: %s\n", quote.Line(head), quote.Line(a.GetWhat()), quote.Line(a.GetWhy()), quote.Line(a.GetNext())))
				texts[len(texts)-1] += acknowledgeLine(a)
			}
			status := cli.Message(reply.ProtoReflect())
			listed := cli.Object{{Name: "alerts", Value: status.Get("alerts")}, {Name: "notices", Value: status.Get("notices")}}
			err = e.PrintText(listed, strings.Join(texts, "\n"))
			if err == nil && len(reply.GetAlerts()) > 0 {
				return cli.ErrAlerts
			}
			return err
		}),
	}
	c.Flags().BoolVar(&critical, "critical", false, "only critical alerts, which justify paging someone")
	listflag.Var(c.Flags(), &handled, "acknowledge", "close the event with this `id`, and list nothing; repeatable")
	c.MarkFlagsMutuallyExclusive("critical", "acknowledge")
	return c
}

// alertsLine is for the status; empty if there is no alert.
func alertsLine(alerts []*vaultpb.Alert) string {
	if len(alerts) == 0 {
		return ""
	}
	var names []string
	for _, a := range alerts {
		if name := quote.Line(a.GetName()); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return "alerts: " + strings.Join(names, ", ") + "; see: conclave alerts"
}
