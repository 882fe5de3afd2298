package server

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/transport/kind"
)

// RecoverCommand is `conclave recover`.
func RecoverCommand() *cobra.Command {
	var file, reason, out string
	var complete bool
	var answers []string
	cmd := &cobra.Command{
		Use:   "recover --config node.yaml (--reason TEXT --out REQUEST | --answer FILE …)",
		Short: "Go on with one node of a cluster that has lost most of its nodes",
		Long: `More than half of the nodes are lost for good, so no leader is elected any more. One that is left goes on alone, with everything that its disk has, if as
many custodians as the threshold sign for it. Stop its server first. Where all disks are lost: conclave restore.

  conclave recover --config n1.yaml --reason "n2 and n3 burnt" --out request.txt
  conclave custodian answer request.txt --identity alice.key --out alice.answer       # each custodian, anywhere
  conclave recover --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

It asks the other nodes first, and refuses where they live, could still elect a leader, or have later entries. What the lost nodes did after this one had heard of
them last is gone. It may have been a revocation: so keys are held until an administrator releases them (conclave key release), and custodians appoint the
administrator (conclave ceremony appoint). Only who knows that nothing was revoked then says --complete.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			if len(answers) == 0 && (reason == "" || out == "") {
				return errNothingToDo
			}
			stderr := cmd.ErrOrStderr()
			return recovery.WithSurvivor(cfg, func(s *recovery.Survivor) error {
				if len(answers) > 0 {
					begun, err := s.Recover(cmd.Context(), answers, narrate.To(stderr))
					if err == nil {
						narrate.Next(stderr, begun)
					}
					return err
				}
				request, err := s.AskCustodians(cmd.Context(), reason, complete, out, narrate.To(stderr))
				if err == nil {
					narrate.Request(stderr, request, out, "recover")
				}
				return err
			})
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration file (YAML)")
	cmd.Flags().StringVar(&reason, "reason", "", "what has happened, for the custodians and the log")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the request to the custodians")
	cmd.Flags().BoolVar(&complete, "complete", false, "nothing was revoked that this node has not heard of: hold no keys")
	listflag.LinesVar(cmd.Flags(), &answers, "answer", "`file` with a custodian's answer (repeatable)")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// errNothingToDo is bad usage of recover and restore.
var errNothingToDo = kind.New(kind.InvalidArgument, "--reason and --out are needed for a request to the custodians, or --answer with what they answered", nil)
