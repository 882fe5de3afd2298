package backup_test

import (
	"archive/zip"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// saved is a cluster with a key, and a backup of it.
func saved(t testing.TB) (*vaulttest.Cluster, []byte, backup.Manifest) {
	t.Helper()
	c := vaulttest.Start(t)
	if _, _, err := c.Node("n1").Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "payments/eu", Algorithm: hsm.Ed25519}); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	m, err := c.Node("n1").Backups.Save(t.Context(), c.Admin, &file)
	if err != nil {
		t.Fatal(err)
	}
	return c, file.Bytes(), m
}

func open(t testing.TB, content []byte) (*backup.File, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := backup.Open(path)
	if err == nil {
		t.Cleanup(func() { f.Close() })
	}
	return f, err
}

func mustOpen(t testing.TB, content []byte) *backup.File {
	t.Helper()
	f, err := open(t, content)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// TestRoundTrip: what custodians open is the state and the whole log of the index that the manifest names.
func TestRoundTrip(t *testing.T) {
	c, file, written := saved(t)
	state := c.Node("n1").Replica.State()
	f := mustOpen(t, file)
	m := f.Manifest()
	if diff := cmp.Diff(written, m); diff != "" {
		t.Errorf("the manifest that was written and the one that was read differ:\n%s", diff)
	}
	if m.Cluster != c.ID || m.Node != "n1" || !m.InRoster() || m.Software != "test" || m.Index == 0 || m.Log.Size == 0 {
		t.Errorf("the manifest says %+v", m)
	}
	if r := m.Roster(); r.Threshold != vaulttest.Threshold || len(r.Custodians) != 3 {
		t.Errorf("it names %d custodians, of whom %d are needed", len(r.Custodians), r.Threshold)
	}
	if len(m.Algorithms) == 0 || m.Algorithms[len(m.Algorithms)-1] != string(hsm.Ed25519) && !strings.Contains(strings.Join(m.Algorithms, " "), string(hsm.Ed25519)) {
		t.Errorf("an HSM must know %v", m.Algorithms)
	}
	content, err := f.Content(c.BackupKey())
	if err != nil {
		t.Fatal(err)
	}
	s, err := content.State()
	if err != nil {
		t.Fatal(err)
	}
	if _, found := s.Key("payments/eu"); !found || s.Digest() != m.Digest || s.Applied() > state.Applied() {
		t.Errorf("the state of index %d has not what was saved", s.Applied())
	}
	var tree fsm.Frontier
	for event, err := range content.Events() {
		if err != nil {
			t.Fatal(err)
		}
		e, err := fsm.DecodeEvent(event)
		if err != nil || e.Leaf != tree.Size() {
			t.Fatalf("event %d: %+v, %v", tree.Size(), e, err)
		}
		tree.Append(event)
	}
	if tree.Size() != s.Tree().Size || tree.Root() != s.Tree().Root {
		t.Errorf("the log has %d events, the state %d", tree.Size(), s.Tree().Size)
	}
}

// TestRestrictions: what took a right away after a backup, and nothing else, goes into a file that the same custodians open.
func TestRestrictions(t *testing.T) {
	c, _, written := saved(t)
	n := c.Node("n1")
	restricted := func() []fsm.Action {
		var file bytes.Buffer
		if _, err := n.Backups.SaveRestrictions(t.Context(), &file, written.Log.Size); err != nil {
			t.Fatal(err)
		}
		f := mustOpen(t, file.Bytes())
		if f.Manifest().Since != written.Log.Size {
			t.Errorf("it is for a backup of %d events, not %d", f.Manifest().Since, written.Log.Size)
		}
		content, err := f.Content(c.BackupKey())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := content.State(); err == nil {
			t.Error("it has a state")
		}
		actions := []fsm.Action{}
		for e, err := range content.Restrictions() {
			if err != nil || (len(e.Command) == 0) != (e.Action == fsm.ActionResume) {
				t.Fatalf("%+v, %v", e, err)
			}
			actions = append(actions, e.Action)
		}
		return actions
	}
	if got := restricted(); len(got) != 0 {
		t.Errorf("nothing was restricted, and it has %v", got)
	}
	for _, action := range []fsm.Action{fsm.ActionSuspend, fsm.ActionResume, fsm.ActionCompromise} {
		if _, _, err := n.Keys.Order(t.Context(), c.Admin, vaulttest.Request(), "payments/eu", fsm.ChangeKey{Name: "payments/eu", Action: action, Reason: "test"}); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff([]fsm.Action{fsm.ActionSuspend, fsm.ActionResume, fsm.ActionCompromise}, restricted()); diff != "" {
		t.Error(diff)
	}
	if _, err := n.Backups.SaveRestrictions(t.Context(), io.Discard, n.Replica.State().Tree().Size+1); !errors.Is(err, backup.ErrLog) {
		t.Errorf("since a backup with a longer log: %v", err)
	}
}

// TestWithoutALeader: a node that is cut off saves what it has, sealed or not, for administrators alone.
func TestWithoutALeader(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2")
	user := c.Client(fsm.RoleUser, "bob")
	c.Down("n2")
	if _, err := c.Node("n2").Backups.Save(t.Context(), user, io.Discard); !errors.Is(err, policy.ErrDenied) {
		t.Errorf("a user: %v", err)
	}
	var file bytes.Buffer
	m, err := c.Node("n2").Backups.Save(t.Context(), c.Admin, &file)
	if err != nil || m.Node != "n2" || m.Index != c.Node("n2").Replica.Applied() {
		t.Errorf("%+v, %v", m, err)
	}
	if _, _, with := saved(t); with.Alone || !mustOpen(t, file.Bytes()).Manifest().Alone {
		t.Errorf("who reads it learns that others may know more: %t, with a leader %t", mustOpen(t, file.Bytes()).Manifest().Alone, with.Alone)
	}
}

// TestNothingInClear: whoever has the file reads no name.
func TestNothingInClear(t *testing.T) {
	c, file, _ := saved(t)
	content, err := mustOpen(t, file).Content(c.BackupKey())
	if err != nil {
		t.Fatal(err)
	}
	var log []byte
	for event, err := range content.Events() {
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, event...)
	}
	for _, secret := range []string{"payments/eu", "administrator/" + vaulttest.Administrator, "key.create"} {
		if !bytes.Contains(log, []byte(secret)) {
			t.Errorf("%q is not in the log, so the search for it shows nothing", secret)
		}
		if bytes.Contains(file, []byte(secret)) {
			t.Errorf("%q stands in the file", secret)
		}
	}
	// With both quotation marks: one random id in 4096 ends in this name.
	if name := strconv.Quote(vaulttest.Administrator); bytes.Contains(file, []byte(name)) {
		t.Errorf("%s stands in the manifest", name)
	}
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	r, err := archive.Open("state.age")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if head, err := io.ReadAll(io.LimitReader(r, 21)); err != nil || string(head) != "age-encryption.org/v1" {
		t.Errorf("the state begins with %q, %v", head, err)
	}
}

// TestDamage: wherever a byte is changed, the file is refused, or the byte is one of the archive's own that nobody reads.
func TestDamage(t *testing.T) {
	c, file, written := saved(t)
	refused, tried := 0, 0
	for at := 0; at < len(file); at += 61 {
		damaged := bytes.Clone(file)
		damaged[at] ^= 0x20
		tried++
		f, err := open(t, damaged)
		if err != nil {
			refused++
			if !errors.Is(err, backup.ErrBackup) {
				t.Errorf("byte %d of %d: %v", at, len(file), err)
			}
			continue
		}
		content, err := f.Content(c.BackupKey())
		if err != nil {
			t.Fatal(err)
		}
		if s, err := content.State(); err != nil || s.Digest() != written.Digest || !cmp.Equal(f.Manifest(), written) {
			t.Errorf("byte %d of %d was changed, and it opens with another content: %v", at, len(file), err)
		}
	}
	if refused < tried*9/10 {
		t.Errorf("%d of %d damaged files were refused", refused, tried)
	}
}

func TestCut(t *testing.T) {
	_, file, _ := saved(t)
	for _, size := range []int{0, 1, 100, len(file) / 2, len(file) - 100, len(file) - 1} {
		if _, err := open(t, file[:size]); !errors.Is(err, backup.ErrBackup) {
			t.Errorf("%d of %d bytes: %v", size, len(file), err)
		}
	}
}

// TestNothingElseInTheFile: an archive may have company, and a backup may not: whoever joins two believes that he keeps both.
func TestNothingElseInTheFile(t *testing.T) {
	_, file, _ := saved(t)
	for what, with := range map[string][]byte{
		"a byte after it": append(bytes.Clone(file), 0), "a byte before it": append([]byte{0}, file...), "itself": append(bytes.Clone(file), file...),
	} {
		if _, err := open(t, with); !errors.Is(err, backup.ErrBackup) {
			t.Errorf("with %s: %v", what, err)
		}
	}
}

// TestForeignKey: the custodians of another cluster open nothing.
func TestForeignKey(t *testing.T) {
	c, file, _ := saved(t)
	secret := make(ceremony.Secret, ceremony.SecretSize)
	_, _ = rand.Read(secret) // never fails
	foreign, err := ceremony.BackupKey(secret, c.ID, 1, true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := mustOpen(t, file).Content(foreign); !errors.Is(err, backup.ErrKey) {
		t.Errorf("another master's key: %v", err)
	}
}

// TestLog: a log that is not the state's is not written as if it were.
func TestLog(t *testing.T) {
	c := vaulttest.Start(t)
	n := c.Node("n1")
	source := backup.Source{State: n.Replica.State(), Node: n.ID, Identity: n.Token.Identity(), Log: func(uint64) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield([]byte("another event"), nil) }
	}}
	if _, err := backup.Write(io.Discard, source); !errors.Is(err, backup.ErrLog) {
		t.Errorf("one foreign event for %d: %v", source.State.Tree().Size, err)
	}
	if _, err := backup.Write(io.Discard, backup.Source{State: fsm.New().State(), Node: "n1", Identity: n.Token.Identity()}); !errors.Is(err, backup.ErrNoMaster) {
		t.Errorf("a state without a master: %v", err)
	}
}

// kept is a backup from before. Until the first release UPDATE=1 may make another; then it stays, and others come beside it.
const kept = "testdata/kept.backup"

// TestKept: a backup of an older program opens.
func TestKept(t *testing.T) {
	if os.Getenv("UPDATE") != "" {
		_, file, _ := saved(t)
		if err := os.WriteFile(kept, file, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f, err := backup.Open(kept)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// FuzzOpen: no file makes Open panic, and what opens can be relied on: it names those who can read it. No cluster runs beside it, which would look like coverage.
func FuzzOpen(f *testing.F) {
	file, err := os.ReadFile(kept)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file)
	f.Add([]byte("PK\x05\x06" + strings.Repeat("\x00", 18)))
	f.Fuzz(func(t *testing.T, content []byte) {
		opened, err := open(t, content)
		if err != nil {
			return
		}
		if m := opened.Manifest(); !m.InRoster() || len(m.Roster().Custodians) < int(m.Master.Threshold) || m.Log.Size == 0 {
			t.Errorf("it opens as %+v", m)
		}
	})
}
