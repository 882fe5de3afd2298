package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// LogKeyCommand is `conclave log-key`.
func LogKeyCommand() *cobra.Command {
	var file, out string
	cmd := &cobra.Command{
		Use:   "log-key --config node.yaml --out FILE",
		Short: "Export a node's log key, so that its logs can be read elsewhere",
		Long: `A node's usage log and lifecycle log are encrypted. Export their key for anyone who needs to read the archived logs
(conclave usage list --data-dir DIR --log-key FILE). The log key cannot decrypt any key in the vault. Do not store the file on the
node's disk. Export the key again after a rotation has made the master key post-quantum.

Run this command on the node's machine, as the user who runs the node. It needs the HSM token's PIN. The node may be running.`,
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
