package server

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm/softfile"
)

func TestProbingARunningNodePointsToDoctor(t *testing.T) {
	file := filepath.Join(t.TempDir(), "n1.yaml")
	text := "node: n1\ndata_dir: data\nbackup: none\napi: {bind: 127.0.0.1:1}\ncluster: {bind: 127.0.0.1:2}\nhsm: {pin: {file: n1.pin}}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	cfg.HSM.Soft.Argon2 = config.Argon2{Passes: 1, MemoryKiB: 64, Threads: 1}
	if _, err := token.WritePIN(cfg.HSM.PIN.File); err != nil {
		t.Fatal(err)
	}
	held, err := token.OpenOrCreate(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = held.Close() }()
	cmd := probeCommand(&cli.Env{})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"--config", file})
	err = cmd.ExecuteContext(t.Context())
	if !errors.Is(err, softfile.ErrInUse) || !strings.Contains(err.Error(), "conclave doctor") || strings.Contains(err.Error(), "starting") {
		t.Errorf("got %v, want advice for a running node", err)
	}
}
