package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/guard"
)

// answering is a health socket in a data directory, whose node is as alive and ready say.
func answering(t *testing.T, dataDir string, alive, ready error) {
	t.Helper()
	l, err := nodesocket.Listen(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	h := nodesocket.New(l, &transport.Health{Alive: func(context.Context) error { return alive }, Ready: func() error { return ready }, Logger: slog.New(slog.DiscardHandler)}, "5f3a-0001", func(context.Context) string { return "nobody leads" })
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- h.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// configured writes a configuration file whose data directory exists.
func configured(t *testing.T, dir string) (file, dataDir string) {
	t.Helper()
	file, dataDir = filepath.Join(dir, "node.yaml"), filepath.Join(dir, "data")
	text := "node: n1\ndata_dir: data\nbackup: none\napi: {bind: \"127.0.0.1:1\"}\ncluster: {bind: \"127.0.0.1:2\"}\nhsm: {pin: {file: pin}}\n"
	if err := errors.Join(os.MkdirAll(dataDir, 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return file, dataDir
}

func runHealth(t *testing.T, args ...string) (printed string, err error) {
	t.Helper()
	var out strings.Builder
	root := cli.Root(cli.Deps{
		Stdin: strings.NewReader(""), Stdout: &out, Stderr: io.Discard, Getenv: func(string) string { return "" },
		Commands: func(env *cli.Env) []*cobra.Command { return []*cobra.Command{HealthCommand(env)} },
	})
	root.SetArgs(append([]string{"health", "-o", "json"}, args...))
	err = root.ExecuteContext(t.Context())
	return out.String(), err
}

// TestHealthCommand: what supervisors see, exit codes included.
func TestHealthCommand(t *testing.T) {
	for _, c := range []struct {
		name         string
		alive, ready error
		service      string
		code         int
		says         string
	}{
		{"well", nil, nil, "serving", 0, ""},
		{"sealed and well", nil, hsm.ErrSealed, "node", 0, "node n1 is sealed; nobody leads"},
		{"without a lease and well", nil, guard.ErrNoLease, "node", 0, "node n1 holds no serving lease: nobody leads"},
		{"without a lease and unsealed", nil, guard.ErrNoLease, "unsealed", 0, "node n1 holds no serving lease: nobody leads"},
		{"a witness", nil, fmt.Errorf("%w: node n1 is a witness", guard.ErrNoLease), "node", 0, "node n1 holds no serving lease: node n1 is a witness"},
		{"sealed", nil, hsm.ErrSealed, "unsealed", kind.ExitSealed, "is sealed"},
		{"sealed, asked for more", nil, hsm.ErrSealed, "serving", kind.ExitSealed, "is sealed"},
		{"without a lease", nil, guard.ErrNoLease, "serving", kind.ExitUnavailable, "no serving lease: nobody leads"},
		{"stuck", context.DeadlineExceeded, nil, "node", kind.ExitUnavailable, "Raft is not responding"},
		{"stuck, asked for more", cluster.ErrStopped, nil, "serving", kind.ExitUnavailable, "Raft is not responding"},
		{"unknown service", nil, nil, "raft", kind.ExitUsage, "there are: node, serving, unsealed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			file, dataDir := configured(t, t.TempDir())
			answering(t, dataDir, c.alive, c.ready)
			out, err := runHealth(t, "--config", file, "--service", c.service)
			if kind.ExitCode(err) != c.code {
				t.Errorf("exit %d, %v; want %d", kind.ExitCode(err), err, c.code)
			}
			want := fmt.Sprintf(`{"node":"n1","service":%q,"status":"SERVING","fingerprint":"5f3a-0001","trouble":%q,"disk":""}`+"\n", c.service, c.says)
			if c.code != 0 {
				want = ""
				if err == nil || !strings.Contains(err.Error(), c.says) {
					t.Errorf("it says %v, not %q", err, c.says)
				}
			}
			if out != want {
				t.Errorf("%q is printed, want %q", out, want)
			}
		})
	}
}

// TestHealthOfNobody: no server, one that was killed and left its socket, and one that never answers are all no.
func TestHealthOfNobody(t *testing.T) {
	refused := func(t *testing.T, file, says string) {
		t.Helper()
		_, err := runHealth(t, "--config", file)
		if kind.Of(err) != kind.Unavailable || !strings.Contains(err.Error(), says) {
			t.Errorf("%v: %v, want UNAVAILABLE and %q", kind.Of(err), err, says)
		}
	}
	t.Run("no server", func(t *testing.T) {
		file, _ := configured(t, t.TempDir())
		refused(t, file, "node n1 does not run here")
	})
	t.Run("a socket left behind", func(t *testing.T) {
		file, dataDir := configured(t, t.TempDir())
		l, err := nodesocket.Listen(dataDir)
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		refused(t, file, "connection refused")
		answering(t, dataDir, nil, nil) // takes its place
		if _, err := runHealth(t, "--config", file); err != nil {
			t.Error(err)
		}
	})
	t.Run("silence", func(t *testing.T) {
		if testing.Short() {
			t.Skip("waits for the time limit")
		}
		file, dataDir := configured(t, t.TempDir())
		l, err := nodesocket.Listen(dataDir)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close() // connections wait in its queue for ever
		refused(t, file, "node n1 does not answer")
	})
	t.Run("no configuration", func(t *testing.T) {
		if _, err := runHealth(t, "--config", filepath.Join(t.TempDir(), "none.yaml")); !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
	})
}

// TestHealthSocketIsPrivate: its file is its owner's, however deep the data directory lies.
func TestHealthSocketIsPrivate(t *testing.T) {
	for _, depth := range []int{0, 1, 3} {
		dir := filepath.Join(t.TempDir(), strings.Repeat(strings.Repeat("d", 100)+"/", depth))
		file, dataDir := configured(t, dir)
		answering(t, dataDir, nil, nil)
		info, err := os.Lstat(filepath.Join(dataDir, datadir.HealthFile))
		if err != nil || info.Mode() != os.ModeSocket|0o600 {
			t.Errorf("depth %d: %v, %v", depth, info.Mode(), err)
		}
		if _, err := runHealth(t, "--config", file); err != nil {
			t.Errorf("depth %d: %v", depth, err)
		}
	}
}
