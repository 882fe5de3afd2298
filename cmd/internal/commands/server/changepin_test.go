package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/kind"
)

// TestChangePINOfARunningNode goes through the socket, since the node has the token open, and what the token refuses comes back as that.
func TestChangePINOfARunningNode(t *testing.T) {
	file, dataDir := configured(t, t.TempDir())
	path, pinFile := filepath.Join(dataDir, token.SoftFile), filepath.Join(filepath.Dir(file), "pin")
	first, second := "a pin of some length", "another one of some length"
	write := func(path, text string) string {
		t.Helper()
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write(pinFile, first)
	tok, err := soft.Create(path, []byte(first), cheap)
	if err != nil {
		t.Fatal(err)
	}
	defer tok.Close()
	l, err := nodesocket.Listen(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	h := nodesocket.New(l, new(transport.Health), "", nil)
	h.ServePIN(tok, slog.New(slog.DiscardHandler))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- h.Run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	changePIN := func(args ...string) error {
		root := cli.Root(cli.Deps{
			Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard, Getenv: func(string) string { return "" },
			Commands: func(env *cli.Env) []*cobra.Command { return []*cobra.Command{HSMCommand(env)} },
		})
		root.SetArgs(append([]string{"hsm", "change-pin", "--config", file}, args...))
		return root.ExecuteContext(t.Context())
	}
	next := write(filepath.Join(t.TempDir(), "next"), second)
	if err := changePIN("--new-pin-file", next); err != nil {
		t.Fatal(err)
	}
	if err := tok.ChangePIN(t.Context(), []byte(second), []byte(second)); err != nil {
		t.Errorf("the token has not the new PIN: %v", err)
	}
	if text, err := os.ReadFile(pinFile); err != nil || string(text) != second+"\n" {
		t.Errorf("the file holds %q, %v", text, err)
	}
	if err := changePIN("--new-pin-file", write(next, "too short")); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("a short one: %v", err)
	}
	write(pinFile, first)
	if err := changePIN("--random"); !errors.Is(err, hsm.ErrPIN) || !strings.Contains(err.Error(), file) {
		t.Errorf("without the present one: %v", err)
	}

	client, end, err := nodesocket.Running(t.Context(), config.Config{DataDir: dataDir})
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	if err := client.ChangePIN(t.Context(), []byte(second), []byte("x")); !errors.Is(err, hsm.ErrInput) {
		t.Errorf("what no token takes: %v", err)
	}
	if err := tok.Close(); err != nil {
		t.Fatal(err)
	}
	if err := client.ChangePIN(t.Context(), []byte(second), []byte(first)); err == nil || errors.Is(err, hsm.ErrPIN) || errors.Is(err, hsm.ErrInput) {
		t.Errorf("a node that is ending says that nothing was changed: %v", err)
	}
}
