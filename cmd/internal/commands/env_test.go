package commands_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// outcome is what one run of the program did.
type outcome struct {
	code           int
	stdout, stderr string
}

func run(env map[string]string, more func(*cli.Env) []*cobra.Command, args ...string) outcome {
	return runWithin(0, env, more, args...)
}

// runWithin sets what a completion may take.
func runWithin(completion time.Duration, env map[string]string, more func(*cli.Env) []*cobra.Command, args ...string) outcome {
	var stdout, stderr bytes.Buffer
	code := cli.Run(context.Background(), cli.Deps{
		Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(k string) string { return env[k] }, Commands: commands.With(more),
		CompletionTime: completion,
	}, args)
	return outcome{code, stdout.String(), stderr.String()}
}

// one makes a command of another package.
func one(do func(*cli.Env, *cobra.Command) error) func(*cli.Env) []*cobra.Command {
	return func(e *cli.Env) []*cobra.Command {
		return []*cobra.Command{{Use: "extra", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return do(e, cmd) }}}
	}
}

func TestCommandsOfOtherPackagesStandInTheSameFrame(t *testing.T) {
	fails := func(err error) func(*cli.Env) []*cobra.Command {
		return one(func(*cli.Env, *cobra.Command) error { return err })
	}
	for name, c := range map[string]struct {
		more func(*cli.Env) []*cobra.Command
		args []string
		want outcome
	}{
		"plain error": {fails(errors.New("disk full")), []string{"extra"}, outcome{1, "", "conclave: extra: disk full\n"}},
		"several lines": {fails(errors.Join(errors.New("a"), errors.New("b"))), []string{"extra"},
			outcome{1, "", "conclave: extra: a; b\n"}},
		"kind": {fails(kind.New(kind.NeedsApproval, "two officers", nil)), []string{"extra"},
			outcome{5, "", "conclave: extra: two officers\n  try: conclave request rules   (shows who approves what)\n"}},
		"hint of its own": {fails(kind.New(kind.Ceremony, "closed", map[string]string{"try": "conclave ceremony status x"})), []string{"extra"},
			outcome{1, "", "conclave: extra: closed\n  try: conclave ceremony status x\n"}},
		"usage": {fails(nil), []string{"extra", "x"},
			outcome{2, "", "conclave: extra: unknown command \"x\" for \"conclave extra\"\n  usage: conclave extra [flags]\n  try: conclave extra --help\n"}},
	} {
		if got := run(nil, c.more, c.args...); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// TestAWaitForInputEnds with the program's context, which Ctrl-C ends, and with --timeout.
func TestAWaitForInputEnds(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"interrupted": {nil, "reading the input: interrupted"},
		"timeout":     {[]string{"--timeout", "100ms"}, "--timeout expired while waiting"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		in, typing := io.Pipe()
		go func() {
			if _, err := typing.Write([]byte("half a line")); err == nil && c.args == nil { // it is being read
				interrupt()
			}
		}()
		var stderr bytes.Buffer
		code := cli.Run(ctx, cli.Deps{
			Commands: commands.With(nil),
			Stdin:    in, Stdout: io.Discard, Stderr: &stderr, Getenv: func(string) string { return "" },
		},
			append([]string{"key", "wrap-for-import", "--to", "-", "--in", "-", "--out", "-"}, c.args...))
		if code == 0 || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%s: exit code %d, %s", name, code, &stderr)
		}
		in.Close()
	}
}

func TestPrintTakesAnything(t *testing.T) {
	type step struct {
		Who   string `json:"who"`
		Index uint64 `json:"index"`
	}
	value := map[string]any{"steps": []step{{"ada", 18446744073709551615}}}
	for name, c := range map[string]struct {
		value any
		args  []string
		want  string
	}{
		"struct":       {step{"ada", 7}, []string{"-o", "json"}, `{"who":"ada","index":7}` + "\n"},
		"struct table": {step{"ada", 7}, nil, "who  ada\n"},
		"struct wide":  {step{"ada", 7}, []string{"-o", "wide"}, "who    ada\nindex  7\n"},
		"large number": {value, []string{"--field", "steps.0.index"}, "18446744073709551615\n"},
		"escape":       {step{"x\x1b[2Jy", 7}, nil, "who  x\ufffd[2Jy\n"},
		"escape json":  {step{"x\x1b[2Jy", 7}, []string{"-o", "json"}, `{"who":"x\u001b[2Jy","index":7}` + "\n"},
		"nested table": {value, nil, "\nWHO  INDEX\nada  18446744073709551615\n"},
		"list":         {[]string{"a", "b"}, []string{"-o", "json"}, `{"value":["a","b"]}` + "\n"},
		"message": {&vaultpb.CeremonyReply{Ceremony: &vaultpb.Ceremony{Id: "c", Nonce: []byte{1}}, Index: 3}, []string{"--field", "ceremony.nonce"},
			"AQ==\n"},
		"enum": {&vaultpb.ChangeKeyRequest{Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND}, []string{"--field", "action"}, "key_action_suspend\n"},
	} {
		print := one(func(e *cli.Env, cmd *cobra.Command) error { return e.Print(c.value) })
		if got := run(nil, print, append(c.args, "extra")...); got.stdout != c.want || got.code != 0 {
			t.Errorf("%s: %+v, want %q", name, got, c.want)
		}
	}
}

// environment is that of c's administrator.
func environment(t *testing.T, c *transporttest.Cluster) map[string]string {
	t.Helper()
	dir := t.TempDir()
	env := map[string]string{"CONCLAVE_ADDR": strings.Join(c.Addresses(), ",")}
	for _, name := range []string{"CONCLAVE_CACERT", "CONCLAVE_CERT", "CONCLAVE_KEY"} {
		env[name] = filepath.Join(dir, name)
	}
	transporttest.Files(t, c.AdminCertificate, env["CONCLAVE_CERT"], env["CONCLAVE_KEY"])
	if err := os.WriteFile(env["CONCLAVE_CACERT"], c.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	return env
}

func TestDialSpeaksToTheClusterOfTheEnvironment(t *testing.T) {
	c := transporttest.Start(t)
	env := environment(t, c)
	env["CONCLAVE_ADDR"] = " " + env["CONCLAVE_ADDR"] + " ,"
	ask := one(func(e *cli.Env, cmd *cobra.Command) error {
		conn, err := e.Dial(cmd.Context())
		if err != nil {
			return err
		}
		reply, err := vaultpb.NewClusterClient(conn).Status(cmd.Context(), &vaultpb.StatusRequest{})
		if err != nil {
			return err
		}
		return e.Print(reply)
	})
	if got := run(env, ask, "extra", "--field", "cluster"); got != (outcome{0, c.ID + "\n", ""}) {
		t.Errorf("%+v", got)
	}
	if got := run(nil, ask, "extra"); got.code != kind.ExitUsage || !strings.Contains(got.stderr, "CONCLAVE_ADDR") {
		t.Errorf("without an address: %+v", got)
	}
}

// TestTheCAOfAnotherCluster is named as what is wrong, whoever calls: with it no custodian's key is known either.
func TestTheCAOfAnotherCluster(t *testing.T) {
	c, other := transporttest.Start(t), transporttest.Start(t)
	env, identity := environment(t, c), filepath.Join(t.TempDir(), "alice")
	if err := errors.Join(os.WriteFile(env["CONCLAVE_CACERT"], other.CA(), 0o600), c.Custodians[0].Create(identity, nil)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"status"}, {"unseal", "--identity", identity}} {
		got := run(env, ceremonies, args...)
		if got.code != kind.ExitDenied || !strings.Contains(got.stderr, "the CA certificate belongs to another cluster") || !strings.Contains(got.stderr, "try: check CONCLAVE_CACERT") || strings.Contains(got.stderr, "does not know the key") {
			t.Errorf("%q: %+v", args, got)
		}
	}
}
