package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/nodesocket"
)

// HealthCommand is `conclave health`.
func HealthCommand(env *cli.Env) *cobra.Command {
	var file, service string
	cmd := &cobra.Command{
		Use:   "health --config node.yaml",
		Short: "Ask the node on this machine whether it is well",
		Long: `Ask the server that runs with this configuration file on this machine whether it is well, over a unix socket in its data directory.

  --service node      it is up and in contact with the cluster, sealed or not (default; for supervisors)
  --service unsealed  and custodians have unsealed it; if not: exit code 7
  --service serving   and it uses keys now (for load balancers)

It also says whether the disk or the usage log is nearly full and whether the archive is behind, and shows the fingerprint of the node's keys. Custodians compare it before they sign a roster with this node (conclave ceremony roster --admit). While shares are being dealt, it shows the words of that ceremony, which custodians compare, too.

Exit codes: 0 yes, 6 no or no answer, 7 sealed.`,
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
	cmd.Flags().StringVar(&service, "service", "node", "what to ask for: node, unsealed, serving")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
