package custody

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/harden"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/ceremony"
)

func paperCommand(env Env) *cobra.Command {
	var phrase passphraseFlags
	var cluster string
	var check bool
	cmd := &cobra.Command{
		Use:   "paper FILE",
		Short: "Show your identity and share as words, to write down",
		Long: `Show twenty lines of eight words. From them "conclave custodian from-paper" makes your identity file again, with the share that is in force today.

The paper needs no passphrase: whoever reads it is you. Keep it in a safe. After new shares are dealt, write a new one.

The words go to the terminal only. With --batch they go to a pipe, to a printer for instance, and never to a file.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := phrase.openOne(env, args[0])
			if err != nil {
				return err
			}
			defer h.Wipe()
			switch pins := h.Pins(); {
			case len(pins) == 0:
				return badUsage("%s has no share yet: write the paper after the ceremony", args[0])
			case cluster == "" && len(pins) > 1:
				return badUsage("%s has shares of %d clusters, and a paper has one: give --cluster; conclave custodian show lists them", args[0], len(pins))
			case cluster == "":
				cluster = pins[0].ClusterID
			}
			paper, err := h.Paper(cluster)
			if err == nil && !check {
				err = showPaper(cmd, env, paper)
			}
			if err != nil || !check && !interactive(cmd) {
				return err
			}
			typed, err := readPaper(cmd, env, h.Name())
			if err != nil {
				return fmt.Errorf("the paper is not checked; do that with --check: %w", err)
			}
			if !slices.Equal(typed.Lines(), paper.Lines()) {
				return fmt.Errorf("%w: the paper is not of the newest share in %s: write a new one", ceremony.ErrPaper, args[0])
			}
			return env.PrintText(map[string]bool{"paper_is_right": true}, "The paper is right. Keep it in a safe, apart from the identity file.\n")
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "its `id`, if the identity has shares of several")
	cmd.Flags().BoolVar(&check, "check", false, "show nothing: you type a paper in, and hear whether it is right")
	phrase.register(cmd)
	return cmd
}

func showPaper(cmd *cobra.Command, env Env, paper ceremony.Paper) error {
	text := fmt.Sprintf("Conclave custodian: %s\n %s\n", paper.Name, strings.Join(paper.Lines(), "\n "))
	if scripted, _ := cmd.Flags().GetBool(batchFlag); scripted {
		if f, ok := cmd.OutOrStdout().(*os.File); ok {
			if info, err := f.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
				return badUsage("the words are your share in clear: with --batch they go to a pipe only")
			}
		}
		_, err := fmt.Fprint(cmd.OutOrStdout(), text)
		return err
	}
	if err := confirm(env)(cmd.Context(), "Whoever sees the next screen has your share. Do you have pen and paper, and is nobody watching or recording?"); err != nil {
		return err
	}
	defer terminal.Clear()
	_, err := env.Ask(cmd.Context(), text+"Write down all of it, the name too. Then press Enter")
	return err
}

// readPaper takes the lines from a person, who hears of each slip at once, or from the standard input.
func readPaper(cmd *cobra.Command, env Env, name fsm.CustodianName) (ceremony.Paper, error) {
	paper := ceremony.NewPaper(name)
	if !interactive(cmd) {
		lines := bufio.NewScanner(cmd.InOrStdin())
		for paper.Next() <= ceremony.PaperLines && lines.Scan() {
			if line := strings.TrimSpace(lines.Text()); line != "" && !strings.HasPrefix(line, "Conclave custodian:") {
				if err := paper.Add(line); err != nil {
					return paper, badUsage("%v", err)
				}
			}
		}
		if paper.Next() <= ceremony.PaperLines {
			return paper, errors.Join(badUsage("the input ends before line %d of %d", paper.Next(), ceremony.PaperLines), lines.Err())
		}
		return paper, nil
	}
	defer terminal.Clear()
	warn(env.Stderr(), "Type the paper in, line by line, to see that it is right. The first four letters of each word are enough.")
	for paper.Next() <= ceremony.PaperLines {
		line, err := env.Ask(cmd.Context(), fmt.Sprintf("Line %d", paper.Next()))
		if err != nil {
			return paper, err
		}
		if err := paper.Add(line); err != nil {
			warn(env.Stderr(), "%v.", err)
		}
	}
	return paper, nil
}

func fromPaperCommand(env Env) *cobra.Command {
	var name, out string
	var phrase passphraseFlags
	cmd := &cobra.Command{
		Use:   "from-paper --name NAME --out FILE",
		Short: "Make your identity file again from the words on paper",
		Long:  "Type in the twenty lines that \"conclave custodian paper\" showed. Each is checked at once. Scripts give them on the standard input.",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if name == "" || out == "" {
				return badUsage("--name, as the paper has it, and --out are needed")
			}
			if err := vacant(out); err != nil {
				return err
			}
			harden.Holder(env.Stderr())
			paper, err := readPaper(cmd, env, fsm.CustodianName(name))
			if err != nil {
				return err
			}
			id, err := paper.Identity()
			if err != nil {
				return badUsage("%v", err)
			}
			defer id.Wipe()
			view, err := writeIdentity(cmd, env, id, out, "", &phrase)
			if err != nil {
				return err
			}
			return env.PrintText(view, fmt.Sprintf("%s has your share. A paper does not say where the cluster is; your invitation, or a new one, does. Then prove that it works:\n\n"+
				"  conclave custodian accept %s%s --identity %[1]s\n  conclave ceremony drill --identity %[1]s\n", out, name, inviteEnding))
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "the custodian's name, as the paper has it")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the identity")
	phrase.register(cmd)
	return cmd
}
