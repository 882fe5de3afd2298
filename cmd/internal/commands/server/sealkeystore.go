package server

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/transport/kind"
)

func sealKeystoreCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "seal --config node.yaml",
		Short: "Seal the embedded token's keystore to a TPM or a PKCS #11 device",
		Long: "Rewrite the node's keystore so that it opens only with both the PIN and the device in hsm.soft.sealed_by.\n" +
			"Add that setting and restart the node first. Then run this command as the user that runs the node, which keeps serving.\n" +
			"If the command is interrupted, the keystore still opens, and you can run it again.\n\n" +
			"You can move the keystore to another device later, but not back to a PIN alone.\n" +
			"If the device fails, do not restart the node: fix or replace the device, then run this command.\n" +
			"See: conclave help sealed-keystore",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if cfg.HSM.Type != config.SoftType {
				return kind.New(kind.InvalidArgument, "this node keeps its keys in a PKCS #11 token, and has no keystore to seal", nil)
			}
			if !cfg.HSM.Soft.SealedBy.IsSet() {
				return kind.New(kind.InvalidArgument, file+" names no device; set hsm.soft.sealed_by (conclave help sealed-keystore)", nil)
			}
			model, err := nodesocket.SealKeystore(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			next := "Copies of the keystore from before it was sealed still open without the device, so delete them."
			if cfg.HSM.Soft.PreviouslySealedBy.IsSet() {
				next = "Remove hsm.soft.previously_sealed_by from " + file + ". Earlier copies of the keystore still open with that device."
			}
			_, err = fmt.Fprintf(cmd.ErrOrStderr(), "The token of node %s is now: %s.\n%s\n", cfg.Node, model, next)
			return err
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration `file` (YAML)")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
