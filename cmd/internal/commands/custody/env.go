package custody

import (
	"context"
	"crypto"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/internal/quote"
)

// Env is what the command line gives these commands.
type Env interface {
	// Dial returns a connection to the cluster, as the flags and the environment say.
	Dial(ctx context.Context) (grpc.ClientConnInterface, error)
	// DialAs is Dial as a custodian, whose signing key the cluster knows: no certificate is needed.
	// follows says whether all who take part follow the rosters of a cluster: then they believe signatures, and no connection.
	DialAs(ctx context.Context, custodian string, key crypto.Signer, follows func(clusterID string) bool) (grpc.ClientConnInterface, error)
	// Print writes v to stdout in the format that the user chose.
	Print(v any) error
	// PrintText writes text for people, or v in the format that the user chose.
	PrintText(v any, text string) error
	// Stderr is where progress and warnings go.
	Stderr() io.Writer
	// Prompt asks on the terminal without echo, until ctx ends. What was typed before the question is no answer. The caller wipes it.
	Prompt(ctx context.Context, question string) ([]byte, error)
	// Ask is Prompt for an answer that may be seen.
	Ask(ctx context.Context, question string) (string, error)
}

// batch is an Env that asks nobody once the flag --batch is given.
type batch struct {
	Env
	on bool
}

const batchFlag = "batch"

// withBatch gives a command, and those below it, that flag.
func withBatch(env Env, cmd *cobra.Command) Env {
	b := &batch{Env: env}
	cmd.PersistentFlags().BoolVar(&b.on, batchFlag, false, "never prompt: take answers from flags, and fail if one is missing")
	return b
}

// Prompt implements Env.
func (b *batch) Prompt(ctx context.Context, question string) ([]byte, error) {
	if b.on {
		return nil, badUsage("cannot prompt for the %s with --batch: pass --passphrase-file", question)
	}
	return b.Env.Prompt(ctx, question)
}

// Ask implements Env.
func (b *batch) Ask(ctx context.Context, question string) (string, error) {
	if b.on {
		return "", badUsage("cannot prompt with --batch: %s", question)
	}
	return b.Env.Ask(ctx, question)
}

// confirm asks a person a question that only yes agrees to. What is neither yes nor no is a slip, and the question is put again.
func confirm(env Env) func(context.Context, string) error {
	return func(ctx context.Context, question string) error {
		for how := " Type yes or no"; ; how = " That was neither yes nor no; type one of these words" {
			answer, err := env.Ask(ctx, question+how)
			if err != nil {
				return err
			}
			switch strings.ToLower(strings.TrimSpace(answer)) {
			case "yes":
				return nil
			case "no":
				return custodian.SaidNo{}
			}
		}
	}
}

// confirmPersistentFlag gives a command that unseals the flag for custodian.Options.ConfirmPersistent.
func confirmPersistentFlag(cmd *cobra.Command, on *bool) {
	cmd.Flags().BoolVar(on, "confirm-persistent", false,
		"ask before you unseal a node with seal: persistent, and fail if nobody can answer")
}

// interactive reports whether a person can answer: scripts have their input somewhere else.
func interactive(cmd *cobra.Command) bool {
	f, ok := cmd.InOrStdin().(*os.File)
	scripted, _ := cmd.Flags().GetBool(batchFlag)
	return ok && !scripted && term.IsTerminal(int(f.Fd()))
}

func badUsage(format string, args ...any) error {
	return custodian.UsageError(fmt.Sprintf(format, args...))
}

// sayf writes one line of progress, whatever the arguments contain.
func sayf(env Env, format string, args ...any) {
	warn(env.Stderr(), "%s", quote.Line(fmt.Sprintf(format, args...)))
}

// each converts a list.
func each[A, B any](list []A, convert func(A) B) []B {
	var out []B
	for _, item := range list {
		out = append(out, convert(item))
	}
	return out
}
