package commands_test

import (
	"crypto"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

type variables = map[string]string

func succeeds(t *testing.T, env variables, args ...string) string {
	t.Helper()
	got := run(env, nil, args...)
	if got.code != 0 {
		t.Fatalf("%q: %+v", args, got)
	}
	return strings.TrimSpace(got.stdout)
}

func TestContextsPage(t *testing.T) {
	admin, reader := environment(t, transporttest.Start(t)), variables{"HOME": t.TempDir()}
	page := manualtest.Open(t, "credentials.md#contexts")
	for strings.Contains(page.Peek(), "conclave") && !strings.Contains(page.Peek(), "client-cert issue") {
		succeeds(t, reader, page.Args("", "10.0.0.1:7443", admin["CONCLAVE_ADDR"], "ca.crt", admin["CONCLAVE_CACERT"],
			"ada.crt", admin["CONCLAVE_CERT"], "ada.key", admin["CONCLAVE_KEY"])...)
	}
	second, folder := variables{"HOME": t.TempDir()}, t.TempDir()
	succeeds(t, admin, page.Args("", "second/", folder)...)
	succeeds(t, second, page.Args("", "second/", folder)...)
	for _, laptop := range []variables{admin, second} {
		if who := succeeds(t, laptop, "whoami", "--field", "who"); who != "administrator/ada" {
			t.Errorf("a laptop is %s", who)
		}
	}
}

func TestContextsKeepTokensWithTheirCluster(t *testing.T) {
	a, b, home := environment(t, transporttest.Start(t)), environment(t, transporttest.Start(t)), t.TempDir()
	tokenA, tokenB := filepath.Join(home, "a"), filepath.Join(home, "b")
	succeeds(t, a, "token", "create", "--name", "app", "--out", tokenA)
	secretB := succeeds(t, b, "token", "create", "--name", "app", "--out", "-")
	if err := os.WriteFile(tokenB, []byte(secretB), 0o600); err != nil {
		t.Fatal(err)
	}
	succeeds(t, variables{"HOME": home}, "context", "add", "a", "--addr", a["CONCLAVE_ADDR"], "--cacert", a["CONCLAVE_CACERT"],
		"--token-file", tokenA)

	showToken := one(func(e *cli.Env, _ *cobra.Command) error {
		cfg, err := e.Config()
		e.Say("token=%q", cfg.APIToken)
		return err
	})
	for name, c := range map[string]struct {
		env  variables
		line string
		code int
		says string
	}{
		"context alone":       {nil, "whoami -o json", 0, `"method":"token"`},
		"whole environment":   {b, "whoami -o json", 0, `"context":""`},
		"another CA":          {nil, "extra --addr " + b["CONCLAVE_ADDR"] + " --cacert " + b["CONCLAVE_CACERT"], 0, `token=""`},
		"another address":     {nil, "whoami --addr " + b["CONCLAVE_ADDR"], 4, "belongs to another cluster"},
		"certificate":         {nil, "whoami --cert " + a["CONCLAVE_CERT"] + " --key " + a["CONCLAVE_KEY"], 0, "administrator/"},
		"token variable":      {variables{"CONCLAVE_TOKEN": secretB}, "whoami", 2, "was not sent"},
		"file variable":       {variables{"CONCLAVE_TOKEN_FILE": tokenB}, "whoami --context a", 2, "was not sent"},
		"token flag":          {nil, "whoami --token-file " + tokenB, 2, "was not sent"},
		"session file":        {nil, "logout --file " + tokenB, 2, "was not sent"},
		"both flags":          {variables{"CONCLAVE_TOKEN": secretB}, "whoami --context a --token-file " + tokenA, 0, "app"},
		"secret is not saved": {variables{"CONCLAVE_TOKEN": secretB}, "context add b", 2, "stores no secrets"},
	} {
		env := variables{"HOME": home}
		maps.Copy(env, c.env)
		if got := run(env, showToken, strings.Fields(c.line)...); got.code != c.code || !strings.Contains(got.stdout+got.stderr, c.says) {
			t.Errorf("%s: %+v, want exit code %d and %q", name, got, c.code, c.says)
		}
	}
}

// invited is a custodian's key that knows its cluster.
type invited struct {
	crypto.Signer
	to *transporttest.Cluster
}

func (i invited) Cluster() ([]string, []byte) { return i.to.Addresses(), i.to.CA() }

func TestContextsYieldToAnInvitation(t *testing.T) {
	current, own, home := transporttest.Start(t), transporttest.Start(t), variables{"HOME": t.TempDir()}
	succeeds(t, home, "context", "add", "a", "--addr", current.Addresses()[0], "--cacert", environment(t, current)["CONCLAVE_CACERT"])
	dial := func(e *cli.Env) []*cobra.Command {
		return []*cobra.Command{{Use: "abort", RunE: func(cmd *cobra.Command, _ []string) error {
			conn, err := e.DialAs(cmd.Context(), "alice", invited{vaulttest.NewKey(t), own}, func(string) bool { return false })
			if err != nil {
				return err
			}
			return conn.(io.Closer).Close()
		}}}
	}
	for line, want := range map[string]string{
		"abort":             own.ID + " at " + own.Addresses()[0],
		"abort --context a": current.ID + " (context a) at " + current.Addresses()[0],
	} {
		if got := run(home, dial, strings.Fields(line)...); got != (outcome{0, "", "target: cluster " + want + "\n"}) {
			t.Errorf("%s: %+v, want %s", line, got, want)
		}
	}
}
