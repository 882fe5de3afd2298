package custody

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// drillsView is the answer of "ceremony drill".
type drillsView struct {
	Drills []drillView `json:"drills"`
}

type drillView struct {
	Custodian string `json:"custodian"`
	Last      string `json:"last"`
	Due       string `json:"due"`
}

// Columns implements what tables ask of an answer.
func (drillsView) Columns() map[string][]string {
	return map[string][]string{"drills": {"custodian", "last", "due"}}
}

func drillCommand(env Env) *cobra.Command {
	var f identityFlags
	cmd := &cobra.Command{
		Use:   "drill --identity FILE…",
		Short: "Prove that you have your share, without revealing it",
		Long: "Prove that your identity file opens, and has the current share. No share leaves your machine, and nobody else has to be " +
			"there.\n\nRun a drill every 180 days with your long-term copy of the file, or \"conclave status\" reports you as overdue. " +
			"Giving your share to a sealed node also counts as a drill.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, holders []*custodian.Holder) error {
				drills, err := custodian.Drill(cmd.Context(), api, holders, custodian.Options{}, progress(env))
				if err != nil {
					return err
				}
				return env.Print(drillsView{each(drills, func(d *vaultpb.CustodianDrill) drillView {
					return drillView{d.GetCustodian(), custodian.Stamp(d.GetAt()), custodian.Stamp(d.GetDue())}
				})})
			})
		},
	}
	f.register(cmd)
	return cmd
}

func forgetCommand(env Env) *cobra.Command {
	var f memberFlags
	var sure bool
	var aborted string
	cmd := &cobra.Command{
		Use:   "forget --identity FILE…",
		Short: "Delete your old shares once no backup needs them",
		Long: "After change-custodians or rotate-master, your identity file keeps the old share as well as the new one, because older " +
			"backups open only with old shares.\n\n" +
			"While enough old shares exist, those backups can be opened, including keys that have since been destroyed. Each old share that is " +
			"kept could also be combined with the share of a former custodian. " +
			"Delete your old shares once a restore of a newer backup has been rehearsed, which checks all the new shares.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(f.files) == 0 {
				return badUsage("--identity is needed")
			}
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, holders []*custodian.Holder) error {
				o := f.options(env)
				o.Ceremony = aborted
				dropped, err := custodian.Forget(cmd.Context(), api, holders, sure, o, progress(env))
				if err != nil {
					return err
				}
				if dropped == 0 {
					return env.PrintText(map[string]int{"shares_dropped": 0}, "There is no old share to drop.\n")
				}
				return env.PrintText(map[string]int{"shares_dropped": dropped},
					fmt.Sprintf("The old shares are gone from %s. Copies still have them: replace those.\n", strings.Join(f.files, " and ")))
			})
		},
	}
	cmd.Flags().StringVar(&aborted, "ceremony", "",
		"delete only the share from the aborted ceremony with this `id`; do not use after a restore, when newer backups may need it")
	cmd.Flags().BoolVar(&sure, "backups-replaced", false,
		"confirm that a restore of a later backup was rehearsed and no earlier one is needed (prompts if omitted)")
	f.register(cmd)
	return cmd
}
