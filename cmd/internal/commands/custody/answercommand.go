package custody

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// answerCommand needs no cluster: there may be none any more.
func answerCommand(env Env) *cobra.Command {
	var identity IdentityFlag
	var known custodian.Knowledge
	var out string
	cmd := &cobra.Command{
		Use:   "answer REQUEST --identity FILE --out FILE",
		Short: "Answer a request to recover, restore or migrate a cluster, or to rehearse a restore",
		Long: "A cluster that has lost most or all of its nodes can continue from one node if a threshold of custodians sign a request. " +
			"REQUEST is the file that \"conclave recover\", \"conclave restore\" or \"conclave migrate\" wrote on that node's machine.\n\n" +
			"This command shows the request and asks you to confirm two things that it cannot check:\n\n" +
			"  - That machine shows the same verification words. Have its operator read them to you by telephone.\n" +
			"  - The abandoned nodes are " +
			"permanently off. If they still run, two clusters sign with the same keys.\n\n" +
			"It asks a further question in two cases: your identity file knows nodes that are newer than the request's data, or you have " +
			"already signed a recovery on another node.\n\n" +
			"For a rehearsal (conclave restore --rehearse), it signs nothing and only gives your share to that machine. Such an answer cannot " +
			"start a cluster, and neither can an answer for \"conclave wallet recover\", which takes wallets' private keys from a backup.\n\n" +
			"In scripts, answer with --fingerprint, --give-up, --instead-of and, if the request requires it, --complete. The command does " +
			"not contact a cluster.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readRequest(args[0])
			if err != nil {
				return err
			}
			who, err := identity.Open(env)
			if err != nil {
				return err
			}
			if who == nil || out == "" {
				return badUsage("--identity and --out are needed")
			}
			defer who.Wipe()
			file, err := openAnswerFile(out)
			if err != nil {
				return err
			}
			known.Ask = func(question string) error { return confirm(env)(cmd.Context(), question) }
			answer, err := custodian.Answer(who, text, known, func(text string) { warn(env.Stderr(), "%s", text) })
			if err != nil {
				return err
			}
			if err := file.write(env, answer); err != nil {
				return err
			}
			warn(env.Stderr(), "Give %s to the person who sent the request.", out)
			return nil
		},
	}
	identity.Register(cmd, "the custodian's identity `file`")
	cmd.Flags().StringVar(&out, "out", "", "`file` for the answer; an earlier answer there is renamed")
	cmd.Flags().StringVar(&known.Fingerprint, "fingerprint", "",
		"verification `words` of the request, or the fingerprint that the node's machine shows (prompts if omitted)")
	registerKnowledge(cmd, &known)
	return cmd
}

// registerKnowledge adds the flags with which scripts answer the questions about a request.
func registerKnowledge(cmd *cobra.Command, known *custodian.Knowledge) {
	listflag.Var(cmd.Flags(), &known.GivenUp, "give-up",
		"the nodes that are permanently off, exactly as the request lists them (prompts if omitted)")
	cmd.Flags().StringVar(&known.InsteadOf, "instead-of", "",
		"the `node` that you signed for earlier, and that does not and will not use that answer (prompts if omitted)")
	cmd.Flags().BoolVar(&known.Complete, "complete", false, "confirm that the request includes every revocation (prompts if omitted)")
}

func readRequest(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return wholefile.ReadLimited(f, epoch.MaxFile)
}
