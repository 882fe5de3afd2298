package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// dies is a node's sudden end. Its data directory is gone from there; the test keeps it, as a thief or a repair shop would.
func (c *ownCluster) dies(t *testing.T, n *member) (kept string) {
	t.Helper()
	n.signal(t, syscall.SIGKILL)
	if _, err := c.servers[n.id].Wait(stopTime); err != nil {
		t.Fatal(err)
	}
	kept = filepath.Join(n.dir, "kept")
	if err := os.Rename(n.data(), kept); err != nil {
		t.Fatal(err)
	}
	return kept
}

var fingerprintLine = regexp.MustCompile(`(?m)^  fingerprint +(\S+\n +\S+)$`)

// answered has custodians sign the request that a command wrote. They hear the fingerprint from whoever ran it.
func (c *ownCluster) answered(t *testing.T, book *manualtest.Page, asked outcome, more ...string) {
	t.Helper()
	said := fingerprintLine.FindStringSubmatch(asked.errors)
	if said == nil {
		t.Fatalf("the machine shows no fingerprint:\n%s", asked.errors)
	}
	c.both(t, book.Args("custodian answer"), append(more, "--fingerprint", said[1])...)
}

// appoint makes dora the administrator, as the page for it says.
func (c *ownCluster) appoint(t *testing.T) {
	t.Helper()
	book, file := manualtest.Excerpt(t, "recovery.md#last-administrator", "", "ceremony appoint --ceremony new"),
		filepath.Join(c.secrets, "dora")
	var made struct {
		Key string `json:"key_sha256"`
	}
	c.admin.document(t, &made, book.Args("client-cert request", "--out dora", "--out "+file)...)
	book.Line() // export: where the cluster is
	c.both(t, book.Args("ceremony appoint", "dora.csr", file+".csr", "SHA256", made.Key))
	c.admin = c.admin.with("CONCLAVE_CERT", file+".crt").with("CONCLAVE_KEY", file+".key")
	book.Line() // export: the same
	c.admin.ok(t, book.Args("client-cert list")...)
	if err := os.Remove(file + ".csr"); err != nil {
		t.Fatal(err)
	}
}

// comparison takes the runbook's commands that show how a survivor's log and the backups end. Call the result once the survivor has
// stopped, and after saveCollected.
func (c *ownCluster) comparison(t *testing.T, book *manualtest.Page, n *member) func() {
	t.Helper()
	key, list := book.Args("log-key", "/etc/conclave/node.yaml", n.config()), book.Args("log list", "/var/lib/conclave", n.data())
	verify := book.Args("backup verify")
	return func() {
		t.Helper()
		c.admin.ok(t, verify...)
		c.admin.ok(t, key...)
		if out := c.admin.ok(t, list...).out; !strings.HasPrefix(out, "INDEX") || !strings.Contains(out, "key.create") {
			t.Errorf("the end of the log of %s lacks the latest key:\n%s", n.id, out)
		}
	}
}

func (c *ownCluster) collected() string { return filepath.Join(c.admin.dir, "collected") }

// saveCollected saves a backup where the runbook looks for it.
func (c *ownCluster) saveCollected(t *testing.T) {
	t.Helper()
	if err := os.MkdirAll(c.collected(), 0o700); err != nil {
		t.Fatal(err)
	}
	c.admin.ok(t, "backup", "save", filepath.Join(c.collected(), "nightly.backup"))
}

// TestASurvivorShowsThatItIsBehindTheBackup: the only survivor was down while a key was created and saved.
func TestASurvivorShowsThatItIsBehindTheBackup(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	behind, current := c.nodes[2], c.nodes[0]
	c.stop(t, behind)
	c.admin.ok(t, "key", "create", "late", "--algorithm", c.signer())
	c.saveCollected(t)
	c.stop(t, c.nodes[1])
	c.stop(t, current)

	extent := func(args ...string) (epoch, events int) {
		t.Helper()
		said := c.admin.ok(t, args...).errors
		_, numbers, _ := strings.Cut(said, ": epoch ")
		if _, err := fmt.Sscanf(numbers, "%d, %d events", &epoch, &events); err != nil {
			t.Fatalf("%s does not say how far it reaches: %v\n%s", args, err, said)
		}
		return epoch, events
	}
	savedEpoch, saved := extent("backup", "verify", c.collected())
	for n, wantBehind := range map[*member]bool{behind: true, current: false} {
		epoch, events := extent("recover", "--config", n.config(), "--reason", "a fire", "--out", filepath.Join(c.dir, n.id+".request"))
		if epoch != savedEpoch || (events < saved) != wantBehind {
			t.Errorf("%s has epoch %d and %d events, and the backup has epoch %d and %d events", n.id, epoch, events, savedEpoch, saved)
		}
	}

	c.docs[2].Backup = map[string]string{"every": "24h", "directory": c.collected()}
	c.docs[2].write(t, behind)
	ask := []string{"recover", "--config", behind.config(), "--reason", "a fire"}
	c.admin.refuses(t, 1, "nightly.backup has a later state", append(ask, "--admin", "dora", "--guide", filepath.Join(c.dir, "guide"))...)
	ask = append(ask, "--out", filepath.Join(c.dir, "again.request"))
	c.admin.refuses(t, 1, "--lose-later-keys", ask...)
	said := c.admin.ok(t, append(ask, "--lose-later-keys")...).errors
	if !strings.Contains(strings.Join(strings.Fields(said), " "), "lost on purpose") {
		t.Errorf("the request does not name the loss:\n%s", said)
	}
}

// TestMostNodesAreLost: two nodes of three are gone. The third goes on by the word of two custodians, and two new ones join it.
func TestMostNodesAreLost(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	last := c.nodes[2]
	burned, found := c.nodes[0], c.nodes[1]
	c.saveCollected(t)
	c.dies(t, burned)
	kept := c.dies(t, found)

	g := c.guided(t, manualtest.Open(t, "recovery.md#quorum-lost"), "/etc/conclave/node.yaml", last.config())
	listsLog := c.comparison(t, g.book, last)
	g.line("sudo systemctl stop")
	g.command = g.by("operator", g.line("conclave recover"))
	c.admin.refuses(t, 1, "stop it first", g.command...)
	c.stop(t, last)
	listsLog()
	c.admin.refuses(t, 2, "--reason and --out are needed", "recover", "--config", last.config())
	g.begins()
	g.rebuilds(last, "m1", "m2")
	g.signs(7)

	if err := os.Rename(kept, found.data()); err != nil { // somebody found it, and switches it on
		t.Fatal(err)
	}
	for range 2 {
		c.admin.refuses(t, 1, "can never come back as it was", "server", "--config", found.config())
	}
	c.healthy(t)
	g.again(last)
}

// TestAllIsLost: what is left of three nodes is a backup, and a file with what was revoked since. Another machine goes on with them.
func TestAllIsLost(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	c.admin.ok(t, "key", "create", "stolen", "--algorithm", c.signer())
	c.admin.ok(t, "key", "create", "texts", "--algorithm", "aes-256-gcm")
	c.admin.ok(t, "log", "checkpoint", "--out", "first.note")
	saves, kept := c.nodes[1], filepath.Join(c.dir, "backups")
	if err := os.Mkdir(kept, 0o700); err != nil {
		t.Fatal(err)
	}
	c.docs[1].Backup = map[string]string{"every": "24h", "directory": kept}
	c.docs[1].write(t, saves)
	c.stop(t, saves)
	c.start(t, saves)
	saved := func(kind string) {
		t.Helper()
		eventually(t, time.Minute, "the "+kind, func() error {
			files, err := filepath.Glob(filepath.Join(kept, "*."+kind))
			if err == nil && len(files) == 1 {
				return os.Link(files[0], filepath.Join(c.admin.dir, "nightly."+kind))
			}
			return errors.Join(err, fmt.Errorf("%d files", len(files)))
		})
	}
	c.rehearses(t)
	move(t, filepath.Join(c.admin.dir, "monday.backup"), filepath.Join(c.dir, "monday.backup")) // it may be later than the scheduled one
	saved("backup")
	c.admin.ok(t, "key", "compromise", "stolen", "--reason", "a thief")
	saved("restrictions")
	c.admin.ok(t, "key", "rotate", "texts") // after the backup, so this version is lost
	orphan := filepath.Join(c.dir, "orphan")
	c.admin.input([]byte("text")).ok(t, "encrypt", "texts", "--in", "-", "--out", orphan)
	for _, n := range c.nodes {
		c.dies(t, n)
	}

	backup := filepath.Join(c.admin.dir, "nightly.backup")
	collected := collectBackups(t, c.admin.dir, "nightly.backup", "nightly.restrictions")
	g := c.guided(t, manualtest.Open(t, "cluster-lost.md"), "nightly.backup", backup, "collected", collected)
	c.admin.ok(t, g.by("operator", g.line("conclave backup verify"))...)
	first, flags := c.bareMachine(t, "m1")
	g.command = append(g.by("operator", onBareMachine(g.line("conclave restore"), first)), flags...)
	c.admin.refuses(t, 1, "no such file", swap(swap(g.command, backup, "absent.backup"), "m1", "mistyped")...) // leaves no settings
	move(t, filepath.Join(c.admin.dir, "alice.rehearsed"), filepath.Join(g.dir, "rehearsed.answer"))
	g.operator.runs(g.command...).sees("has signed another request")
	g.operator.must(g.operator.cmd.Signal(syscall.SIGINT))
	g.operator.ends(6)
	g.inTurn = true
	move(t, filepath.Join(c.admin.dir, "bob.rehearsed"), filepath.Join(g.people["bob"].dir, "bob.answer"))
	g.begins()
	g.rebuilds(first, "m2", "m3")
	c.savesBackups(t)
	if log := string(read(t, filepath.Join(g.dir, "recovery.log"))); !strings.Contains(log, "applied again: key.compromise of key/stolen") {
		t.Errorf("what was revoked after the backup: %s", log)
	}
	for _, n := range c.nodes {
		if settings := string(read(t, n.config())); !strings.Contains(settings, `seal: "ceremony"`) || strings.Contains(settings, kept) {
			t.Errorf("%s must have the lost seal mode, and not the lost backup directory:\n%s", n.id, settings)
		}
	}
	for _, secret := range []string{"alice.answer", "again.answer", "bob.answer", "m2.token"} {
		if _, err := os.Stat(filepath.Join(g.dir, secret)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is left behind: %v", secret, err)
		}
	}
	g.signs(8)
	c.admin.ok(t, "log", "verify", "--from", "first.note") // another machine now has its signer's name
	altered := strings.Replace(string(read(t, filepath.Join(c.admin.dir, "first.note"))), "/lifecycle-log\n", "/lifecycle-log\n1", 1)
	g.operator.must(os.WriteFile(filepath.Join(c.admin.dir, "altered.note"), []byte(altered), 0o600))
	c.admin.refuses(t, 2, "the earlier checkpoint", "log", "verify", "--from", "altered.note")
	if state := c.admin.field(t, "versions.0.state", "key", "show", "stolen"); state != "compromised" {
		t.Errorf("the stolen key is %s", state)
	}
	lost := []string{"decrypt", "texts", "--in", orphan, "--out", orphan + ".clear"}
	c.admin.refuses(t, 9, "the key has no version 2; or the version that made it was lost", lost...)
	c.admin.ok(t, "key", "rotate", "texts")
	c.admin.refuses(t, 9, "another one got its number", lost...)
	c.healthy(t)
}

// rehearses opens a backup beside the cluster, as the page for backups says. The custodians' answers stay, as ALICE.rehearsed.
func (c *ownCluster) rehearses(t *testing.T) {
	t.Helper()
	book := manualtest.Open(t, "backup.md")
	c.admin.ok(t, book.Args("backup save")...)
	c.admin.ok(t, book.Args("backup verify")...)
	c.admin.ok(t, book.Args("backup verify")...)
	spare, doc := &member{dir: filepath.Join(c.dir, "spare")}, c.docs[0]
	doc.Node = "spare"
	doc.write(t, spare)
	here := []string{"spare.yaml", spare.config()}
	ask := book.Args("restore", here...)
	c.answered(t, book, c.admin.ok(t, ask...))
	c.admin.refuses(t, 1, "waiting for the answers to it", ask...)
	var done struct {
		Keys   int   `json:"keys"`
		Opened int   `json:"versions_opened"`
		Failed []any `json:"failed"`
	}
	rehearsal := c.admin.ok(t, append(book.Args("restore", here...), "-o", "json")...)
	rehearsal.decode(t, &done)
	if said := strings.Split(strings.TrimSpace(rehearsal.errors), "\n"); !strings.HasPrefix(said[len(said)-1], "The rehearsal succeeded") {
		t.Errorf("the rehearsal does not end with its result:\n%s", rehearsal.errors)
	}
	if done.Keys < 4 || done.Opened < done.Keys || len(done.Failed) != 0 {
		t.Errorf("a rehearsal: %+v", done)
	}
	if left, err := os.ReadDir(spare.data()); err != nil || len(left) != 0 {
		t.Errorf("the rehearsal leaves %v, %v", left, err)
	}
	for _, who := range []string{"alice", "bob"} {
		if err := os.Rename(filepath.Join(c.admin.dir, who+".answer"), filepath.Join(c.admin.dir, who+".rehearsed")); err != nil {
			t.Fatal(err)
		}
	}
	earlier := read(t, filepath.Join(c.admin.dir, "request.txt"))
	if said := c.admin.ok(t, ask...).errors; !strings.Contains(said, "is now request.txt.earlier-1") ||
		string(read(t, filepath.Join(c.admin.dir, "request.txt.earlier-1"))) != string(earlier) {
		t.Errorf("the next rehearsal: %s", said)
	}
	if err := os.Remove(filepath.Join(c.admin.dir, "request.txt")); err != nil {
		t.Fatal(err)
	}
}

// asOnThePages gives things the names that they have in the manual.
func (c *ownCluster) asOnThePages(t *testing.T) {
	t.Helper()
	c.admin.dir = filepath.Join(c.dir, "desk")
	if err := os.Mkdir(c.admin.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, who := range []string{"alice", "bob"} {
		if err := os.Symlink(c.custodian(who), filepath.Join(c.admin.dir, who+".identity")); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{"payments/eu", "shop", "kept"} {
		c.admin.ok(t, "key", "create", key, "--algorithm", c.signer(), "--label", "team="+filepath.Base(key))
	}
}

// comesBack: a new epoch has begun on one node. It is unsealed, nobody of before administers it, and keys are released one by one.
func (c *ownCluster) comesBack(t *testing.T, book *manualtest.Page, former caller) {
	t.Helper()
	c.both(t, book.Args("unseal"))
	eventually(t, 30*time.Second, "a former administrator is refused", func() error { // the node first gets a certificate
		if o := former.run(t, "key", "list"); o.code != 4 || !strings.Contains(o.errors, "was revoked") {
			return fmt.Errorf("exit %d: %s", o.code, o.errors)
		}
		return nil
	})
	c.appoint(t)
	c.serving(t, 20*time.Second)
	m := file(t, []byte("a message"))
	for _, held := range []struct{ key, release string }{{"payments/eu", "payments/eu"}, {"shop", "--label"}, {"kept", "--class"}} {
		c.admin.refuses(t, 8, "conclave key release "+held.key, "sign", held.key, "--in", m)
		c.admin.ok(t, book.Args("key release "+held.release)...)
		c.admin.ok(t, "sign", held.key, "--in", m)
	}
}

// both has alice and then bob run a command that the page gives for alice.
func (c *ownCluster) both(t *testing.T, args []string, more ...string) {
	t.Helper()
	for _, who := range []string{"alice", "bob"} {
		own := append([]string{}, args...)
		for i := range own {
			own[i] = strings.ReplaceAll(own[i], "alice", who)
		}
		c.admin.ok(t, append(own, more...)...)
	}
}

// collectBackups returns a directory with a backup directory for each node, which has the named files of dir.
func collectBackups(t *testing.T, dir string, names ...string) string {
	t.Helper()
	collected := t.TempDir()
	for _, node := range []string{"m1", "m2", "m3"} {
		if err := os.Mkdir(filepath.Join(collected, node), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if err := os.Link(filepath.Join(dir, name), filepath.Join(collected, node, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return collected
}
