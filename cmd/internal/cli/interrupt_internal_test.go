package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
)

func TestCtrlCDoesNotBlameTheCluster(t *testing.T) {
	unanswered := kind.New(kind.Unavailable, "no answer", nil)
	write := kind.New(kind.Deadline, "no answer", map[string]string{client.MetaRequestID: "r1"})
	for name, c := range map[string]struct {
		err         error
		interrupted bool
		want, not   string
	}{
		"a read":          {err: unanswered, interrupted: true, want: "any output is incomplete", not: "try:"},
		"local work":      {err: context.Canceled, interrupted: true, want: "any output is incomplete", not: "try:"},
		"a write":         {err: write, interrupted: true, want: "--request-id r1", not: "conclave status"},
		"no interruption": {err: unanswered, want: "try: conclave status", not: "incomplete"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		work := &cobra.Command{Use: "work", RunE: func(*cobra.Command, []string) error {
			if c.interrupted {
				interrupt()
			}
			return c.err
		}}
		var out strings.Builder
		code := Run(ctx, Deps{
			Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" },
			Commands: func(*Env) []*cobra.Command { return []*cobra.Command{work} },
		}, []string{"work"})
		interrupt()
		if said := out.String(); code != kind.ExitCode(c.err) || !strings.Contains(said, c.want) || strings.Contains(said, c.not) {
			t.Errorf("%s: exit code %d, and %q", name, code, said)
		}
	}
}
