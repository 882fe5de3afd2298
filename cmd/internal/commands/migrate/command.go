package migrate

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Command is `conclave migrate`.
func Command(env *cli.Env) *cobra.Command {
	var file, out string
	var answers []string
	var from source
	cmd := &cobra.Command{
		Use:   "migrate --from old.yaml --config new.yaml (--out REQUEST | --answer FILE …)",
		Short: "Move a cluster of release 0.1 to this release",
		Long: `Read the data directory of one stopped node of release 0.1, and create from it the first node of the same cluster on this
release.
A threshold of custodians must sign the request and give their shares. The former data directory is not modified.

  conclave migrate --from old/n1.yaml --config n1.yaml --out request.txt
  conclave custodian answer request.txt --identity alice.identity --out alice.answer  # each custodian, anywhere
  conclave migrate --from old/n1.yaml --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

Keys, classes, usage limits, client certificates and the lifecycle log carry over.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (out == "") == (len(answers) == 0) {
				return kind.New(kind.InvalidArgument, "give either --out, to write the request to the custodians, or --answer with their answers", nil)
			}
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			former, err := from.read(cmd.Context(), cfg, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			ca, err := from.openCA(former)
			if err != nil {
				return err
			}
			defer ca.wipe()
			stderr := cmd.ErrOrStderr()
			m := recovery.Migration{
				Config: cfg, Inheritance: former.Inheritance, Events: former.Events(), Then: ca.commands, Progress: narrate.To(stderr),
			}
			if out != "" {
				request, err := m.Request(out)
				if err == nil {
					narrate.Request(stderr, request, out, suggest.Args("migrate --from FILE"))
				}
				return err
			}
			done, begun, err := m.Finish(cmd.Context(), answers)
			if begun != nil { // also if the token then failed to close
				narrate.Migrated(stderr, begun)
			}
			if err != nil {
				return err
			}
			return env.Print(done)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&from.file, "from", "", "the former node's configuration `file`, which names its data directory and its token")
	flags.StringVar(&file, "config", "", "the new node's configuration `file`, with a data directory of its own")
	flags.StringVar(&out, "out", "", "new `file` for the request to the custodians")
	listflag.LinesVar(flags, &answers, "answer", "`file` with a custodian's answer (repeatable)")
	flags.BoolVar(&from.newCA, "new-ca", false, "migrate without the former node's token; every client then needs the new cluster's ca.crt")
	flags.BoolVar(&from.skipUnapplied, "skip-unapplied", false, "leave out the last commands of the raft log that have no recorded result")
	_ = cmd.MarkFlagRequired("from")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
