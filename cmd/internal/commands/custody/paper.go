package custody

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func paperCommand(env Env) *cobra.Command {
	var phrase passphraseFlags
	var cluster string
	var check bool
	cmd := &cobra.Command{
		Use:   "paper FILE",
		Short: "Show your identity and share as words, to write down",
		Long: "Show twenty lines of eight words. \"conclave custodian from-paper\" can recreate your identity file from them, with your " +
			"current share.\n\nThe paper has no passphrase, so anyone who reads it can act as you. Keep it in a safe, and write a new one " +
			"after new shares are dealt.\n\n" +
			"The words are written only to the terminal or, with --batch, to a pipe (for example to a printer). They are never " +
			"written to a file.",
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
				return badUsage("%s has shares of %d clusters, but a paper holds only one: give --cluster; conclave custodian show lists them",
					args[0], len(pins))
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
				return fmt.Errorf("the paper has not been verified; verify it with --check: %w", err)
			}
			if !slices.Equal(typed.Lines(), paper.Lines()) {
				return fmt.Errorf("%w: the paper does not hold the newest share in %s: write a new one", ceremony.ErrPaper, args[0])
			}
			return env.PrintText(map[string]bool{"paper_is_right": true}, "The paper is right. Keep it in a safe, apart from the identity file.\n")
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "`id` of the cluster, if the identity has shares of several")
	cmd.Flags().BoolVar(&check, "check", false, "verify a paper copy by typing it in, instead of showing the words")
	phrase.register(cmd)
	return cmd
}

func showPaper(cmd *cobra.Command, env Env, paper ceremony.Paper) error {
	text := fmt.Sprintf("Conclave custodian: %s\n %s\n", paper.Name, strings.Join(paper.Lines(), "\n "))
	if scripted, _ := cmd.Flags().GetBool(batchFlag); scripted {
		if f, ok := cmd.OutOrStdout().(*os.File); ok {
			if info, err := f.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
				return badUsage("the words are your unencrypted share: with --batch they can only be written to a pipe")
			}
		}
		_, err := fmt.Fprint(cmd.OutOrStdout(), text)
		return err
	}
	if err := confirm(env)(cmd.Context(), "Anyone who sees the next screen has your share. Do you have pen and paper, and is nobody "+
		"watching or recording?"); err != nil {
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
	warn(env.Stderr(), "Type in the words from the paper, line by line, to check them. The first four letters of each word are enough.")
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
		Short: "Recreate your identity file from the words on paper",
		Long: "Type in the twenty lines that \"conclave custodian paper\" showed. Each line is checked as you enter it. Scripts can pass " +
			"them on standard input.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if name == "" || out == "" {
				return badUsage("--name (as written on the paper) and --out are needed")
			}
			if err := cmp.Or(vacant(out), phrase.checkChoice(cmd)); err != nil {
				return err
			}
			harden.Holder(env.Stderr())
			paper, err := readPaper(cmd, env, fsm.CustodianName(name))
			if err != nil {
				return err
			}
			id, err := custodian.FromPaper(paper)
			if err != nil {
				return badUsage("%v", err)
			}
			defer id.Wipe()
			view, err := writeIdentity(cmd, env, id, out, "", &phrase)
			if err != nil {
				return err
			}
			return env.PrintText(view, fmt.Sprintf("%s has your share. The paper has no addresses of nodes, so add them from "+
				"your invitation or a new one. Then check that the share works:\n\n  %s\n  %s\n", out,
				suggest.Command("conclave custodian accept %s%s --identity %s", name, custodian.InviteEnding, out),
				suggest.Command("conclave ceremony drill --identity %s", out)))
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "the custodian's name, as written on the paper")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the identity")
	phrase.registerNew(cmd)
	return cmd
}
