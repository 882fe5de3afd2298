package datadir_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/dev"
	"github.com/conclave-vault/conclave/cmd/internal/commands/doctor"
	"github.com/conclave-vault/conclave/cmd/internal/commands/server"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// TestMain keeps a conclave dev that starts by mistake from running these tests again as its nodes.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "server" {
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// machine has the layout of a dev cluster with one node, so that every command can be aimed at it.
type machine struct{ root string }

func (m machine) config() string { return filepath.Join(m.root, "n1", "node.yaml") }

func (m machine) data(name ...string) string {
	return filepath.Join(append([]string{m.root, "n1", "data"}, name...)...)
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, content, 0o600))
}

func replace(t *testing.T, path, old, with string) {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	if !bytes.Contains(content, []byte(old)) {
		t.Fatalf("%s does not contain %q", path, old)
	}
	write(t, path, bytes.Replace(content, []byte(old), []byte(with), 1))
}

// copyMembership writes the copy that a server keeps.
func (m machine) copyMembership(t *testing.T) {
	t.Helper()
	text, err := os.ReadFile(m.data("membership.json"))
	must(t, err)
	write(t, m.data("notes", "membership.json"), store.WithSum(text))
}

// configure writes a configuration with free ports.
func (m machine) configure(t *testing.T) {
	t.Helper()
	reserved, err := ports.Reserve(2)
	must(t, err)
	t.Cleanup(func() { must(t, reserved.Close()) })
	write(t, m.config(), fmt.Appendf(nil, `node: n1
data_dir: data
backup: none
api: {bind: %q}
cluster: {bind: %q}
hsm: {type: soft, pin: {file: pin}, soft: {argon2: {passes: 1, memory_kib: 64, threads: 1}}}
`, reserved.Addrs[0], reserved.Addrs[1]))
}

// initialised has a data directory of this release.
func initialised(t *testing.T) machine {
	t.Helper()
	m := machine{t.TempDir()}
	m.configure(t)
	if code, said := run(t, "init", "--config", m.config(), "--out", t.TempDir()); code != 0 {
		t.Fatalf("init: exit code %d: %s", code, said)
	}
	return m
}

// run returns the exit code and everything that the command printed. The deadline stops a server that starts by mistake.
func run(t *testing.T, args ...string) (int, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	must(t, err)
	code := cli.Run(ctx, cli.Deps{
		Stdin: strings.NewReader(""), Stdout: out, Stderr: out, Getenv: func(string) string { return "" },
		Commands: func(env *cli.Env) []*cobra.Command {
			return []*cobra.Command{
				server.InitCommand(), server.Command("test"), server.HealthCommand(env), server.RecoverCommand(), server.RestoreCommand(env),
				server.LogKeyCommand(), dev.Command(), server.HSMCommand(env), doctor.Command(env),
			}
		},
	}, args)
	must(t, out.Close())
	said, err := os.ReadFile(out.Name())
	must(t, err)
	return code, strings.Join(strings.Fields(string(said)), " ")
}

// tree describes everything below root. The time of a directory also shows a file that was created and removed again.
func tree(t *testing.T, root string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var content []byte
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		}
		all[path] = fmt.Sprintf("%v %v %x", info.Mode(), info.ModTime(), sha256.Sum256(content))
		return err
	}))
	return all
}

// refusedByEveryCommand runs each command that opens a data directory or its token.
func refusedByEveryCommand(t *testing.T, m machine, says ...string) {
	t.Helper()
	elsewhere := t.TempDir()
	out, secret := filepath.Join(elsewhere, "out"), filepath.Join(elsewhere, "secret")
	write(t, secret, []byte("quiet river lantern copper\n"))
	before := tree(t, m.root)
	for _, args := range [][]string{
		{"server"},
		{"server", "--wait"},
		{"server", "--join-token-file", secret},
		{"init", "--out", elsewhere},
		{"init", "--out", "-"},
		{"init", "--again", "--out", elsewhere},
		{"recover", "--reason", "lost", "--out", out},
		{"recover", "--answer", secret},
		{"restore", secret, "--reason", "lost", "--out", out},
		{"restore", secret, "--rehearse", "--out", out},
		{"restore", secret, "--answer", secret},
		{"log-key", "--out", out},
		{"health"},
		{"doctor"},
		{"hsm", "init", "--so-pin-file", secret},
		{"hsm", "probe"},
		{"hsm", "change-pin", "--random"},
		{"dev"},
	} {
		name, target := strings.Join(args, " "), []string{"--config", m.config()}
		if name == "dev" {
			target = []string{"--dir", m.root}
		}
		code, said := run(t, append(args, target...)...)
		if code == 0 {
			t.Errorf("%s exits 0", name)
		}
		for _, want := range says {
			if !strings.Contains(said, want) {
				t.Errorf("%s does not say %q: %s", name, want, said)
			}
		}
		for _, wrong := range []string{"damaged", "empty", "node remove", "belongs to a cluster already"} {
			if strings.Contains(strings.ReplaceAll(said, m.root, ""), wrong) {
				t.Errorf("%s says %q: %s", name, wrong, said)
			}
		}
		if diff := cmp.Diff(before, tree(t, m.root)); diff != "" {
			t.Fatalf("%s changed files (-before +after):\n%s", name, diff)
		}
	}
}

func TestADirectoryOfF15aee9IsLeftUntouched(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, machine){
		"as that release left it":                      func(*testing.T, machine) {},
		"after release 1f413370 copied its membership": func(t *testing.T, m machine) { m.copyMembership(t) },
		"without its membership":                       func(t *testing.T, m machine) { must(t, os.Remove(m.data("membership.json"))) },
	} {
		t.Run(name, func(t *testing.T) {
			m := machine{legacytest.Unpack(t)}
			m.configure(t)
			prepare(t, m)
			refusedByEveryCommand(t, m, "written by release 0.1", "intact", "conclave help migrate")
		})
	}
}

// TestDamageIsNotTakenForAnotherRelease: a node repairs these, or explains them as damage.
func TestDamageIsNotTakenForAnotherRelease(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, machine){
		"a cut membership": func(t *testing.T, m machine) { write(t, m.data("membership.json"), []byte(`{"format": 3`)) },
		"a lower format beside an intact copy": func(t *testing.T, m machine) {
			replace(t, m.data("membership.json"), `"format": 2`, `"format": 1`)
		},
		"a higher format in a copy with a wrong checksum": func(t *testing.T, m machine) {
			replace(t, m.data("notes", "membership.json"), `"format": 2`, `"format": 3`)
		},
		"a level with a wrong checksum": func(t *testing.T, m machine) {
			must(t, datadir.RecordLevel(m.data(), 1))
			replace(t, m.data("notes", "feature-level"), "1", "9")
		},
		"a lower version in a segment": func(t *testing.T, m machine) {
			write(t, m.data("log", segment.Name(0, 0)), segment.Header("conclave journal 1\n", 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := initialised(t)
			damage(t, m)
			must(t, datadir.Check(m.data()))
		})
	}
}

func TestANewerDirectoryIsLeftUntouched(t *testing.T) {
	for name, advance := range map[string]func(*testing.T, machine){
		"format": func(t *testing.T, m machine) {
			replace(t, m.data("membership.json"), `"format": 2`, `"format": 3`)
			m.copyMembership(t)
		},
		"format, with a stale copy of the membership": func(t *testing.T, m machine) {
			replace(t, m.data("membership.json"), `"format": 2`, `"format": 3`)
		},
		"format, with only the copy of the membership": func(t *testing.T, m machine) {
			write(t, m.data("membership.json"), []byte(`{"format": 10, "node": {"name": "n1"}}`))
			m.copyMembership(t)
			must(t, os.Remove(m.data("membership.json")))
		},
		"feature level": func(t *testing.T, m machine) {
			write(t, m.data("notes", "feature-level"), store.WithSum(fmt.Append(nil, fsm.FeatureLevel+1)))
		},
		"lifecycle log": func(t *testing.T, m machine) {
			write(t, m.data("log", segment.Name(0, 0)), segment.Header("conclave journal 3\n", 0))
		},
		"usage log": func(t *testing.T, m machine) {
			write(t, m.data("usage", segment.Name(7, 0)), segment.Header("conclave usage 12\n", 7))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := initialised(t)
			advance(t, m)
			refusedByEveryCommand(t, m, "a newer release", "conclave help upgrade")
		})
	}
}

func TestAFormat1DirectoryIsLeftUntouched(t *testing.T) {
	for name, format := range map[string]string{"numbered": `"format": 1,`, "unnumbered": ""} {
		t.Run(name, func(t *testing.T) {
			m := initialised(t)
			replace(t, m.data("membership.json"), `"format": 2,`, format)
			must(t, os.RemoveAll(m.data("notes")))
			refusedByEveryCommand(t, m, "format 1", "unreleased build", "conclave backup")
		})
	}
}
