package server

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/hsm/soft"
)

// cheap makes a token whose PIN costs nothing to stretch.
var cheap = soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withToken returns the configuration file of a node that has a token and no cluster.
func withToken(t *testing.T) string {
	t.Helper()
	const pin = "quiet river lantern copper"
	file, dataDir := configured(t, t.TempDir())
	must(t, os.WriteFile(filepath.Join(filepath.Dir(file), "pin"), []byte(pin+"\n"), 0o600))
	token, err := soft.Create(datadir.TokenPath(dataDir), []byte(pin), cheap)
	must(t, err)
	must(t, token.Close())
	return file
}

func initTo(file string, out io.Writer) error {
	cmd := InitCommand()
	cmd.SetArgs([]string{"--config", file, "--out", "-"})
	cmd.SetOut(out)
	cmd.SetErr(io.Discard)
	cmd.SilenceUsage = true
	return cmd.Execute()
}

func TestInitWritesAnArchive(t *testing.T) {
	file := withToken(t)
	gone, closed := io.Pipe()
	must(t, gone.Close())
	if err := initTo(file, closed); err == nil {
		t.Fatal("a cluster was founded whose administrator has no key")
	}
	var out bytes.Buffer
	must(t, initTo(file, &out))
	files := map[string][]byte{}
	for archive := tar.NewReader(&out); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		files[h.Name], err = io.ReadAll(archive)
		if must(t, err); h.Name == "admin.key" && h.Mode != 0o600 {
			t.Errorf("the key has mode %o", h.Mode)
		}
	}
	if _, err := tls.X509KeyPair(files["admin.crt"], files["admin.key"]); err != nil || len(files["ca.crt"]) == 0 {
		t.Errorf("%d files: %v", len(files), err)
	}
	must(t, filepath.WalkDir(filepath.Dir(file), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte("PRIVATE KEY")) {
			t.Errorf("%s holds a key", path)
		}
		return err
	}))
	if out.Reset(); initTo(file, &out) == nil || out.Len() != 0 {
		t.Errorf("a second founding wrote %d bytes, or was not refused", out.Len())
	}
}

// listener calls a function when a line of the log has some words.
type listener struct {
	words string
	heard func()
}

func (l listener) Write(line []byte) (int, error) {
	if strings.Contains(string(line), l.words) {
		l.heard()
	}
	return len(line), nil
}

func TestAServerWaitsForItsCluster(t *testing.T) {
	file := withToken(t)
	token := filepath.Join(t.TempDir(), "token")
	serve := func(waiting func(stop func())) error {
		return serveUntil(t, "it waits for conclave init", waiting, "--config", file, "--wait", "--join-token-file", token)
	}
	must(t, serve(func(stop func()) { stop() }))
	if err := serve(func(func()) { _ = os.WriteFile(token, []byte("no token"), 0o600) }); err == nil || !strings.Contains(err.Error(), "join.token_file") {
		t.Errorf("it did not read the token that came: %v", err)
	}
}

func TestAPausedServerStartsWhenItsFileIsRemoved(t *testing.T) {
	file, pause := withToken(t), filepath.Join(t.TempDir(), "pause")
	must(t, os.WriteFile(pause, nil, 0o600))
	t.Setenv(pauseVariable, pause)
	must(t, serveUntil(t, "is paused", func(stop func()) { stop() }, "--config", file))
	err := serveUntil(t, "is paused", func(func()) { _ = os.Remove(pause) }, "--config", file)
	if !errors.Is(err, datadir.ErrNoCluster) {
		t.Errorf("the node did not try to start: %v", err)
	}
}

func TestAServerUndoesFSGroup(t *testing.T) {
	file, dir := configured(t, t.TempDir())
	modes := map[string]struct{ before, after fs.FileMode }{
		"restart": {0o660, 0o600}, "sub/file": {0o640, 0o600}, "ca.crt": {0o664, 0o644}, "../outside": {0o660, 0o660},
		"sub": {0o770, 0o700}, ".": {0o770, 0o700},
	}
	must(t, os.MkdirAll(filepath.Join(dir, "sub"), 0o700))
	must(t, os.Symlink("../outside", filepath.Join(dir, "link")))
	for name, mode := range modes {
		if mode.before&0o100 == 0 {
			must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		}
		must(t, os.Chmod(filepath.Join(dir, name), mode.before))
	}
	must(t, serveUntil(t, "removed the group's permissions", func(stop func()) { stop() }, "--config", file, "--wait"))
	for name, mode := range modes {
		info, err := os.Stat(filepath.Join(dir, name))
		if must(t, err); info.Mode().Perm() != mode.after {
			t.Errorf("%s has mode %o, want %o", name, info.Mode().Perm(), mode.after)
		}
	}
}

// serveUntil runs a server, and calls heard when it logs the words.
func serveUntil(t *testing.T, words string, heard func(stop func()), args ...string) error {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	cmd := Command("test")
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(listener{words, func() { heard(stop) }})
	err := cmd.ExecuteContext(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Fatalf("the server did not log %q, or did not end", words)
	}
	return err
}
