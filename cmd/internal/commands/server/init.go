package server

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// InitCommand is `conclave init`.
func InitCommand() *cobra.Command {
	var settings draftFlags
	var admin, out string
	var life time.Duration
	var dev, again bool
	cmd := &cobra.Command{
		Use:   "init --out DIR",
		Short: "Initialise a cluster on its first node",
		Long: "Initialise a cluster. This creates the node's HSM token, a temporary CA that certifies the nodes until the cluster has a " +
			"master key, the gossip key, and the first administrator's certificate, which is written to DIR. If the file named in hsm.pin " +
			"does not exist, it is created with a random PIN. Then start the node. See: conclave help first-cluster\n\n" +
			"For production, choose --datacenter, --pin-file, --backup-dir, --tpm and --chat-url-file now, because a later change " +
			"needs a restart. See: conclave help production\n\n" +
			draftHelp + "\n\n" +
			"If the administrator's certificate expires before the cluster has a master key, stop the node and use --again to issue a new " +
			"one. It becomes valid when the node starts. Once there is a master key, custodians appoint administrators with: " +
			"conclave ceremony appoint",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if again {
				if _, err := config.Load(settings.path()); err != nil { // --again is for a node that has settings
					return err
				}
			}
			cfg, err := settings.load(cmd)
			if err != nil {
				return err
			}
			if out == "-" {
				if err := initToStream(cmd, cfg, dev, again, admin, life); err != nil {
					return settings.discard(err)
				}
				if settings.written {
					settings.announce(cmd, cfg)
					cmd.PrintErrf("Start the first node:\n  %s\n", settings.startCommand())
				}
				return nil
			}
			done, do := "The cluster is initialised", func() (node.Credentials, error) { return node.Found(cfg, dev, admin, life, out) }
			if again {
				done, do = "The cluster accepts the new certificate when this node starts",
					func() (node.Credentials, error) { return node.FoundAgain(cfg, admin, life, out) }
			}
			files, err := do()
			if files.MadePIN {
				cmd.PrintErrln(token.MadePIN(cfg))
			}
			if err != nil {
				return settings.discard(err)
			}
			settings.announce(cmd, cfg)
			_, _ = fmt.Fprintf(cmd.ErrOrStderr(),
				"%s. The administrator's certificate expires on %s; renew it before then with: conclave client-cert renew\nStart the first node:\n  "+
					"%s\nand talk to it:\n", done, plain.Stamp(files.Until), settings.startCommand())
			_, err = fmt.Fprint(cmd.OutOrStdout(), cli.Exports(cfg.API.Advertise, files.CA, files.Certificate, files.Key))
			return err
		},
	}
	settings.register(cmd)
	cmd.Flags().StringVar(&out, "out", "",
		"directory for the administrator's key and certificates (created with mode 0700 if missing), or - for a tar archive on stdout")
	cmd.Flags().StringVar(&admin, "admin", "admin", "name of the first administrator")
	cmd.Flags().DurationVar(&life, "ttl", 90*24*time.Hour, "lifetime of the administrator's certificate")
	cmd.Flags().BoolVar(&again, "again", false,
		"only issue a new administrator certificate for the cluster that this node initialised; works until there is a master key")
	cmd.Flags().BoolVar(&dev, "dev", false, "permanently mark the cluster as a demonstration cluster")
	_ = cmd.MarkFlagRequired("out")
	return cmd
}
