package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
)

// HealthCommand is `conclave health`.
func HealthCommand(env *cli.Env) *cobra.Command {
	var file, service string
	cmd := &cobra.Command{
		Use:   "health --config node.yaml",
		Short: "Check the health of the node on this machine",
		Long: `Check the health of the local server that uses this configuration file, over a Unix socket in its data directory.

  --service node      it is up and in contact with the cluster, sealed or not (default; for supervisors)
  --service unsealed  it is also unsealed; if not, the exit code is 7
  --service serving   it also serves keys now (for load balancers)

The command also reports whether the disk or the usage log is nearly full and whether the archive is behind, and shows the
fingerprint of the node's keys. Custodians compare it before they sign a roster with this node (conclave ceremony roster --admit).
While shares are being dealt, it shows the ceremony's verification words, which custodians also compare.

Exit codes: 0 healthy, 6 unhealthy or no response, 7 sealed.

` + cli.StatusCommands,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := nodesocket.CheckService(service); err != nil {
				return err
			}
			cfg, err := config.Load(file)
			if err != nil {
				return err
			}
			report, err := nodesocket.AskHealth(cmd.Context(), cfg, service)
			if err != nil {
				return err
			}
			return env.Print(report)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&service, "service", "node", "what to check: node, unsealed or serving")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
