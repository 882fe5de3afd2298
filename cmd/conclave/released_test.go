package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// corpusAddrs are the API and cluster addresses of the node that wrote a corpus.
var corpusAddrs = []string{"127.0.0.1:27443", "127.0.0.1:27444"}

// A corpus is a directory that testdata/write-corpus.sh filled with a released program. See testdata/README.md.
// Certificates in a corpus expire, so the tests use none of its clients. Its custodians appoint a new administrator.
func TestWhatAReleaseStoredOpens(t *testing.T) {
	reserveCorpusAddrs(t)
	all := releases.Upgradable()
	if testing.Short() { // or every release would lengthen the quick run
		all = all[len(all)-1:]
	}
	for _, release := range all {
		for name, test := range map[string]func(*shell, releases.Release){
			"logs": logsVerify, "custodian files": custodianFilesOpen, "data directory": dataDirectoryServes, "backup": backupRestores,
		} {
			t.Run(release.Number+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(unpack(t, release.Corpus()), release)
			})
		}
	}
}

// reserveCorpusAddrs keeps other tests away from these addresses, because a restore calls them to see that the old node is off.
func reserveCorpusAddrs(t *testing.T) {
	eventually(t, fmt.Sprint(corpusAddrs, " are free"), func() bool {
		r, err := ports.Keep(corpusAddrs)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(r.Addrs, corpusAddrs) {
			_ = r.Close()
			return false
		}
		t.Cleanup(func() { _ = r.Close() })
		return true
	})
}

// unpack copies a corpus, and gives its files the private modes that git does not keep.
func unpack(t *testing.T, corpus string) *shell {
	dir, err := os.MkdirTemp("", "corpus") // t.TempDir is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &shell{t: t, dir: dir, env: []string{"CONCLAVE_CACERT=ca.crt"}}
	s.check(os.CopyFS(s.dir, os.DirFS(filepath.Join("testdata", corpus))))
	s.check(filepath.WalkDir(s.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return os.Chmod(path, 0o600)
	}))
	if out, err := exec.Command("tar", "-xzf", s.path("n1.tar.gz"), "--no-same-owner", "-C", s.dir).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	return s
}

func (s *shell) path(name string) string { return filepath.Join(s.dir, name) }

func (s *shell) read(name string) []byte {
	s.t.Helper()
	data, err := os.ReadFile(s.path(name))
	s.check(err)
	return data
}

// glob returns the names of the files that match, of which there must be some.
func (s *shell) glob(pattern string) []string {
	s.t.Helper()
	names, err := fs.Glob(os.DirFS(s.dir), pattern)
	if err != nil || len(names) == 0 {
		s.t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return names
}

// prints runs a command whose output must contain each of some texts.
func (s *shell) prints(line string, texts ...string) {
	s.t.Helper()
	out := s.run(line)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.t.Errorf("conclave %s does not print %s:\n%s", line, text, out)
		}
	}
}

func logsVerify(s *shell, release releases.Release) {
	// A checkpoint is a signed note: origin, size, root.
	root := `"root":"` + strings.Split(string(s.read("log/later.checkpoint")), "\n")[2] + `"`
	archive, key := s.glob("archive/n1-*")[0], " --log-key log/n1.log-key"
	s.prints("log verify log/export.jsonl --from log/earlier.checkpoint -o json", root)
	s.prints("log verify log/export.jsonl --from log/later.checkpoint --keys log/nodes.keys -o json", root)
	s.prints("log verify log/data.proof -o json", root, `"key":"data"`)
	s.prints("log verify -o json --data-dir "+archive+key, `"ok":true`)
	s.prints("usage verify -o json --data-dir data --node n1 --log log/export.jsonl"+key, `"missing":0`)
	for _, dir := range []string{"data", archive} {
		s.prints("usage list -o json --data-dir "+dir+key, `"key.encrypt"`, `"key.sign"`, `"key.datakey"`, `/administrator/admin"`)
	}
	if release.Level >= 2 {
		s.prints("usage list -o json --data-dir data --action encrypt"+key, `"count":5`)
	}
}

func custodianFilesOpen(s *shell, _ releases.Release) {
	card := strings.TrimSpace(string(s.read("custodians/alice.identity.pub")))
	for _, file := range []string{"alice.identity", "alice.identity.pub", "without-share.identity"} {
		s.prints("custodian show -o json custodians/"+file, card)
	}
	s.run("ceremony verify-minutes --batch custodians/minutes.json --identity custodians/alice.identity")
	// This compares the share in a file that has a passphrase with the backup's commitments.
	s.run("backup verify cluster.backup --identity custodians/carol.identity --passphrase-file custodians/passphrase")
}

// dataDirectoryServes starts a node on the old token, snapshot, raft log, lifecycle log and usage log.
func dataDirectoryServes(s *shell, release releases.Release) {
	s.configure("data")
	if release.Level >= 4 {
		s.dropArchivedUses()
	}
	if release.Level >= 7 {
		s.wantRetirementInterrupted()
	}
	s.serve(release)
	s.prints("log verify --from log/later.checkpoint -o json", `"ok":true`)
	if release.Level >= 7 {
		s.retirementContinues()
		s.callsHoldOrders()
		s.level7Works()
	}
	if release.Level >= 6 {
		s.level6Works()
	}
	if release.Level >= 5 {
		s.signOffsStand()
		s.prints("key dependants inherited --field items.0.callers.0.count", "1") // only the removed node's summary has it
		s.level5Works()
	}
	if release.Level >= 4 {
		s.callersAreRemembered()
		s.prints("key show held -o json", `"destruction_held_for":"asked"`)
		s.level4Works()
	}
	s.keysWork()
	if release.Level >= 3 {
		s.level3Works()
	}
	if release.Level >= 2 {
		s.level2Works()
	}
}

var fingerprintLine = regexp.MustCompile(`([0-9a-f]{4}-){7}[0-9a-f]{4}`)

// backupRestores also applies the increment and the file of restrictions beside the backup.
func backupRestores(s *shell, release releases.Release) {
	s.configure("restored")
	stdout, stderr, code := s.try("restore cluster.backup --config n1.yaml --reason test --complete --out request", nil)
	fingerprint := fingerprintLine.FindAllString(stdout+stderr, 2)
	if code != 0 || len(fingerprint) != 2 {
		s.t.Fatalf("asking for a restore: exit code %d\n%s%s", code, stdout, stderr)
	}
	for _, name := range []string{"alice", "bob"} {
		s.run(fmt.Sprintf("custodian answer request --batch --identity custodians/%s.identity --out %[1]s.answer "+
			"--complete --give-up n1 --fingerprint %s", name, strings.Join(fingerprint, "-")))
	}
	stdout, stderr, code = s.try("restore cluster.backup --config n1.yaml --answer alice.answer --answer bob.answer", nil)
	if namesRaise := strings.Contains(stdout+stderr, "conclave level raise 7"); code != 0 || namesRaise != (release.Level < fsm.ServingLevel) {
		s.t.Fatalf("restoring: exit code %d\n%s%s", code, stdout, stderr)
	}
	s.serve(release)
	s.keysWork()
	if release.Level >= 7 {
		s.level7Works()
	}
	if release.Level >= 6 {
		s.wantRestoredSetting("webhooks[chat].proxy", `"http://127.0.0.1:27445"`)
		s.level6Works()
	}
	if release.Level >= 5 {
		s.wantRestoredSetting("archive.every", "30s")
		s.level5Works()
	}
	if release.Level >= 4 {
		s.level4Works()
	}
	if release.Level >= 3 {
		s.releaseWallets(level3Wallets)
		s.level3Works()
	}
	if release.Level >= 2 {
		s.releaseWallets(ethereumWallets)
		s.level2Works()
	}
}

// configure writes a node's settings, and makes the second custodian's file from the share on paper.
func (s *shell) configure(dataDir string) {
	r, err := ports.Reserve(2)
	s.check(err)
	s.t.Cleanup(func() { _ = r.Close() })
	s.check(os.WriteFile(s.path("n1.yaml"), fmt.Appendf(nil, `
node: n1
data_dir: %s
api: {bind: %q}
cluster: {bind: %q}
hsm: {pin: {file: n1.pin}, soft: {argon2: {passes: 1, memory_kib: 8192, threads: 1}}}
`, dataDir, r.Addrs[0], r.Addrs[1]), 0o600))
	s.addr, s.env = r.Addrs[0], append(s.env, "CONCLAVE_ADDR="+r.Addrs[0])
	_, stderr, code := s.try("custodian from-paper --batch --name bob --out custodians/bob.identity --no-passphrase",
		s.read("custodians/bob.paper"))
	if code != 0 {
		s.t.Fatalf("reading the share on paper: %s", stderr)
	}
}

// serve starts the node, unseals it, becomes its administrator, and raises the feature level if the release's is too low.
func (s *shell) serve(release releases.Release) {
	const custodians = " --batch --identity custodians/alice.identity --identity custodians/bob.identity"
	s.start("server --config n1.yaml")
	s.run("unseal" + custodians)
	key := s.run("client-cert request --name dora --field key_sha256")
	s.run("ceremony appoint --request dora.csr --fingerprint " + key + custodians)
	s.env = append(s.env, "CONCLAVE_CERT=dora.crt", "CONCLAVE_KEY=dora.key")
	s.run("clock confirm") // the cluster has been off since the release
	if release.Level < fsm.ServingLevel {
		s.wantRefusalsUntilRaised()
	}
}

func (s *shell) wantRefusalsUntilRaised() {
	const raise = "conclave level raise 7"
	for _, line := range []string{"decrypt data made/data.datakey", "key destroy compromised", "node can-restart n1"} {
		if _, stderr, code := s.try(line, nil); code != kind.ExitUnavailable || !strings.Contains(stderr, raise) {
			s.t.Errorf("conclave %s: exit code %d before the raise\n%s", line, code, stderr)
		}
	}
	eventually(s.t, "an alert names the raise", func() bool {
		stdout, _, code := s.try("alerts -o json", nil)
		return code == kind.ExitAlerts && strings.Contains(stdout, raise)
	})
	s.prints("health --config n1.yaml --service serving", raise) // Helm's Service reaches only a node that passes this check
	if stdout := s.exits(kind.ExitError, "doctor"); !strings.Contains(stdout, raise) {
		s.t.Errorf("doctor does not name the raise:\n%s", stdout)
	}
	s.run("backup save before-raise.backup")
	s.prints("level raise 7 --field feature_level", "7")
}
