package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
)

// RecoverCommand is `conclave recover`.
func RecoverCommand() *cobra.Command {
	var file, reason, out string
	var complete, loseLater bool
	var stopBefore uint64
	var answers []string
	var guided guideFlags
	cmd := &cobra.Command{
		Use:   "recover --config node.yaml (--reason TEXT (--guide DIR | --out REQUEST) | --answer FILE …)",
		Short: "Recover a cluster from one surviving node after it has lost its quorum",
		Long: `Use this command when more than half of the nodes are permanently lost, so that no leader can be elected. One surviving node
continues alone with the data on its disk, once a threshold of custodians have signed the request. Stop that node's server first. If
no node's disk is left, or a backup has later data, use conclave restore. Run both on a node's machine; the custodians take part
with conclave ceremony recover. To take only a wallet's private key from a backup, use conclave wallet recover.

` + guideHelp + `

  conclave recover --config n1.yaml --reason "n2 and n3 burnt" --guide recovery --admin dora --add-nodes n2,n3

Without --guide, it does one step and lists the next ones:

  conclave recover --config n1.yaml --reason "n2 and n3 burnt" --out request.txt
  conclave custodian answer request.txt --identity alice.identity --out alice.answer  # each custodian, anywhere
  conclave recover --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

The command first contacts the other nodes. It refuses if they are running, could still elect a leader, or have later entries.
It cannot ask nodes that joined while this one was down, so compare all survivors' logs first. It also refuses if a file in
backup.directory has a later state, or shows later keys. For backups that are elsewhere, see conclave help quorum-lost.

Changes that never reached this node are lost, and may include revocations. Keys are therefore held until an administrator releases
them (conclave key release), and the custodians must appoint that administrator (conclave ceremony appoint). Use --complete only if
you know that no revocation was lost.

If every node fails on the same log entry, --stop-before drops that entry and all later ones, and lists them. Give it at each step.
It implies --lose-later-keys. See conclave help entry-panics.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("stop-before") && stopBefore == 0 {
				return kind.New(kind.InvalidArgument, "--stop-before needs the index of a log entry, which is at least 1", nil)
			}
			if stopBefore != 0 && complete {
				return kind.New(kind.InvalidArgument, recovery.ErrStopIsIncomplete.Error(), nil)
			}
			g, err := guided.guide(cmd, &draftFlags{file: file}, reason, complete)
			if err != nil {
				return err
			}
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if g != nil {
				return g.Recover(cmd.Context(), cfg, stopBefore, loseLater)
			}
			if len(answers) == 0 && (reason == "" || out == "") {
				return errNothingToDo
			}
			stderr := cmd.ErrOrStderr()
			return recovery.WithSurvivor(cfg, stopBefore, func(s *recovery.Survivor) error {
				if len(answers) > 0 {
					begun, err := s.Recover(cmd.Context(), answers, narrate.To(stderr))
					if err == nil {
						narrate.Next(stderr, begun)
					}
					return err
				}
				s.LoseLater = loseLater
				request, err := s.AskCustodians(cmd.Context(), reason, complete, out, narrate.To(stderr))
				if err == nil {
					narrate.Request(stderr, request, out, suggest.Args("recover"))
				}
				return err
			})
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&reason, "reason", "", "what has happened, for the custodians and the log")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the request to the custodians")
	cmd.Flags().BoolVar(&complete, "complete", false, "declare that this node has missed no revocation, so that no keys are held")
	listflag.LinesVar(cmd.Flags(), &answers, "answer", "`file` with a custodian's answer (repeatable)")
	cmd.Flags().Uint64Var(&stopBefore, "stop-before", 0, "drop the log entry with this `index` and all later ones, and hold the keys")
	cmd.Flags().BoolVar(&loseLater, "lose-later-keys", false, loseLaterUsage)
	guided.register(cmd)
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

const loseLaterUsage = "go back although other files show later keys or changes, and tell the custodians that those are lost"

// errNothingToDo is bad usage of recover and restore.
var errNothingToDo = kind.New(kind.InvalidArgument,
	"--reason and --out are needed for a request to the custodians, or --answer with their answer files, or --guide for all steps", nil)
