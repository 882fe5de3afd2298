package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// The command neutralises nothing itself, like one whose author forgot a field.
func TestACarelessCommandCannotSteerTheTerminal(t *testing.T) {
	const hostile, shown = "a\x1b[2J\u202eb", "a\ufffd[2J\ufffdb"
	careless := func(env *cli.Env) []*cobra.Command {
		return []*cobra.Command{{Use: "careless", RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := fmt.Fprintln(env.Stderr(), hostile); err != nil {
				return err
			}
			cmd.PrintErrln(hostile)
			return env.Print(map[string]string{hostile: "name", "value": hostile})
		}}}
	}
	for flags, want := range map[string]string{
		"":               shown + " ",
		"--color always": shown + " ",
		"-o json":        `"value":"a\u001b[2J` + "\u202eb",
		"--field value":  hostile,
	} {
		var stdout, stderr strings.Builder
		deps := cli.Deps{Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }, Commands: careless}
		if code := cli.Run(t.Context(), deps, strings.Fields("careless "+flags)); code != 0 {
			t.Fatalf("%q: exit code %d: %s", flags, code, &stderr)
		}
		if !strings.Contains(stdout.String(), want) || stderr.String() != shown+"\n"+shown+"\n" {
			t.Errorf("%q: stdout %q, stderr %q", flags, &stdout, &stderr)
		}
	}
}
