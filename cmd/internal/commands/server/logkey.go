package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/nodesocket"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// LogKeyCommand is `conclave log-key`.
func LogKeyCommand() *cobra.Command {
	var file, out string
	cmd := &cobra.Command{
		Use:   "log-key --config node.yaml --out FILE",
		Short: "Save the key that opens a node's logs away from the node",
		Long: `A node's usage log and lifecycle log are encrypted. Save their key for whoever reads archives of them (conclave usage list --data-dir DIR --log-key FILE). It stays the
same for the life of the node's token, and opens no key of the vault. Keep the file away from the node's disk.

Run this on the node's machine, as the user who runs the node. It needs the token's PIN. The node may be running.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if err := wholefile.Vacant(out); err != nil {
				return err
			}
			secret, err := nodesocket.AskLogKey(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			defer secret.Wipe()
			return secret.Save(out)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the key")
	_ = cmd.MarkFlagRequired("config")
	_ = cmd.MarkFlagRequired("out")
	return cmd
}
