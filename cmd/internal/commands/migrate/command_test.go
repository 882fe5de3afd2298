package migrate_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/cmd/internal/commands/migrate"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

func run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), cli.Deps{
		Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" },
		Commands: func(env *cli.Env) []*cobra.Command {
			return []*cobra.Command{migrate.Command(env), custody.CustodianCommand(env)}
		},
	}, args)
	return code, out.String(), strings.Join(strings.Fields(errs.String()), " ")
}

func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errs := run(t, args...)
	if code != 0 {
		t.Fatalf("%q: exit code %d: %s", args, code, errs)
	}
	return out
}

func fails(t *testing.T, saying string, args ...string) {
	t.Helper()
	if code, _, errs := run(t, args...); code == 0 || !strings.Contains(errs, saying) {
		t.Errorf("%q: exit code %d, and it does not say %q: %s", args, code, saying, errs)
	}
}

// fingerprints describes every file and directory below a root.
func fingerprints(t *testing.T, root string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if all[path] = fmt.Sprint(info.Mode(), info.ModTime()); d.Type().IsRegular() {
			all[path] += fmt.Sprintf("%x", sha256.Sum256(read(t, path)))
		}
		return err
	}))
	return all
}

// machines are the kept cluster of release f15aee9, and a new node.
type machines struct{ former, next string }

func newMachines(t *testing.T) machines {
	t.Helper()
	m := machines{legacytest.Unpack(t), t.TempDir()}
	must(t, os.WriteFile(filepath.Join(m.next, "node.yaml"), read(t, filepath.Join(m.former, "n1", "node.yaml")), 0o600))
	return m
}

func (m machines) migrate(more ...string) []string {
	from, to := filepath.Join(m.former, "n1", "node.yaml"), filepath.Join(m.next, "node.yaml")
	return append([]string{"migrate", "--from", from, "--config", to}, more...)
}

func (m machines) request() string { return filepath.Join(m.next, "request.txt") }

// answer returns the flag with a custodian's answer.
func (m machines) answer(t *testing.T, who string) string {
	t.Helper()
	q, err := epoch.ParseRequest(read(t, m.request()))
	must(t, err)
	identity, out := filepath.Join(m.former, "custodians", who+".key"), filepath.Join(m.next, who+".answer")
	before := read(t, identity)
	succeeds(t, "custodian", "answer", m.request(), "--identity", identity, "--out", out,
		"--fingerprint", q.Node().Fingerprint().String(), "--give-up", "n1,n2,n3", "--complete")
	if !bytes.Equal(read(t, identity+".f15aee9"), before) {
		t.Errorf("%s has no copy of the identity file that the former program reads", who)
	}
	return "--answer=" + out
}

func TestTheKeptClusterMigrates(t *testing.T) {
	t.Parallel()
	m := newMachines(t)
	before := fingerprints(t, filepath.Join(m.former, "n1"))
	succeeds(t, m.migrate("--out", m.request())...)
	bob, carol := m.answer(t, "bob"), m.answer(t, "carol")
	fails(t, "1 of 2 custodians have answered", m.migrate(bob, bob)...)

	var done recovery.Migrated
	code, out, said := run(t, m.migrate(bob, carol, "-o", "json")...)
	if code != 0 || !strings.Contains(said, "was migrated") || !strings.Contains(said, "rotate-master") {
		t.Fatalf("exit code %d: %s", code, said)
	}
	must(t, json.Unmarshal([]byte(out), &done))
	var keys []struct{ Versions []struct{ State string } }
	must(t, json.Unmarshal(read(t, filepath.Join(m.former, "said", "keys.json")), &keys))
	living := 0
	for _, k := range keys {
		for _, v := range k.Versions {
			if !strings.HasPrefix(v.State, "destroyed") {
				living++
			}
		}
	}
	if done.Keys != len(keys) || done.Opened != living || living == 0 {
		t.Errorf("%+v, and the release printed %d keys with %d versions that are not destroyed", done, len(keys), living)
	}
	if membership, err := datadir.LoadMembership(filepath.Join(m.next, "data")); err != nil || membership.ClusterID != done.Cluster {
		t.Errorf("the new node is of cluster %q: %v", membership.ClusterID, err)
	}
	fails(t, "if you have migrated it, start it with conclave server", m.migrate(bob, carol)...)
	if diff := cmp.Diff(before, fingerprints(t, filepath.Join(m.former, "n1"))); diff != "" {
		t.Errorf("the former node was modified:\n%s", diff)
	}
}

func TestAnUnsureCustodianIsToldWhatToDo(t *testing.T) {
	t.Parallel()
	m := newMachines(t)
	succeeds(t, m.migrate("--out", m.request())...)
	request := read(t, m.request())
	q, err := epoch.ParseRequest(request)
	must(t, err)
	known := custodian.Knowledge{Fingerprint: q.Node().Fingerprint().String(), GivenUp: []string{"n1", "n2", "n3"}}
	bob, err := custodian.OpenHolder(filepath.Join(m.former, "custodians", "bob.key"), nil)
	must(t, err)
	defer bob.Wipe()
	if _, err := custodian.Answer(bob, request, known, func(string) {}); err == nil || !strings.Contains(err.Error(), "repeat step 1") {
		t.Errorf("the question does not say how to go on: %v", err)
	}
}

func TestMistakesAreNamed(t *testing.T) {
	t.Parallel()
	m := newMachines(t)
	from, out := filepath.Join(m.former, "n1", "node.yaml"), "--out="+m.request()
	fails(t, "give either --out", m.migrate()...)
	fails(t, "release 0.1", "migrate", "--from", from, "--config", from, out)
	fails(t, "not a data directory of release 0.1", "migrate", "--from", filepath.Join(m.next, "node.yaml"), "--config",
		filepath.Join(newMachines(t).next, "node.yaml"), out)

	inside := filepath.Join(m.former, "n1", "inside.yaml")
	must(t, os.WriteFile(inside, bytes.Replace(read(t, from), []byte("data_dir: data"), []byte("data_dir: data/new"), 1), 0o600))
	fails(t, "is inside it", "migrate", "--from", from, "--config", inside, out)

	must(t, os.Remove(filepath.Join(m.former, "n1", "data", "token.keystore")))
	fails(t, "add --new-ca", m.migrate(out)...)

	logs, err := filepath.Glob(filepath.Join(m.former, "n1", "data", "log", "0*"))
	if err != nil || len(logs) != 1 {
		t.Fatalf("the lifecycle log: %q, %v", logs, err)
	}
	whole := read(t, logs[0])
	must(t, os.WriteFile(logs[0], whole[:len(whole)-2000], 0o600))
	fails(t, "--skip-unapplied", m.migrate(out, "--new-ca")...)
	succeeds(t, m.migrate(out, "--new-ca", "--skip-unapplied")...)

	must(t, os.WriteFile(logs[0], whole, 0o600))
	fails(t, "for a different state", m.migrate("--new-ca", m.answer(t, "bob"))...)
}
