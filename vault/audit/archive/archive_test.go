package archive_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node has real logs, and an archive in a real folder.
type node struct {
	testing.TB
	*archive.Archiver
	cfg       archive.Config
	dir, root string
	trust     proof.Trust
	tree      fsm.Frontier
	epoch     uint32
	uses      uint64
	sent      uint64
	stopUsage func()
}

func newNode(t testing.TB) *node {
	n := &node{TB: t, dir: t.TempDir(), root: t.TempDir(), sent: math.MaxUint64}
	identity, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	signer, err := proof.NewSigner(proof.KeyName("c1", "n1"), identity)
	must(t, err)
	public, err := proof.NewKey(proof.KeyName("c1", "n1"), identity.Public())
	must(t, err)
	n.trust.Keys = proof.Keys{public}
	n.cfg = archive.Config{
		Node: "n1", Store: archive.Directory(n.root), Timeout: time.Minute, Scarce: func() bool { return false }, Progress: filepath.Join(n.dir, "archive.json"),
		Key: datakey.New([datakey.Size]byte{1}), Deposit: filepath.Join(n.dir, "log-key.sealed"), Logger: slog.New(slog.DiscardHandler),
		Sent: func() (uint64, string) { return n.sent, "siem" },
		Head: func() (h archive.Head, err error) {
			h.Checkpoint, h.Epoch = proof.Checkpoint{Cluster: "c1", Size: n.tree.Size(), Root: n.tree.Root()}, n.epoch
			h.Note, err = h.Sign(signer)
			return h, err
		},
	}
	must(t, os.WriteFile(n.cfg.Deposit, []byte("sealed"), 0o600))
	n.newLogs()
	return n
}

// newLogs begins both logs from nothing.
func (n *node) newLogs() {
	if n.stopUsage != nil {
		n.stopUsage()
	}
	must(n, os.RemoveAll(filepath.Join(n.dir, "usage")))
	log, err := usage.Open(usage.Config{Dir: filepath.Join(n.dir, "usage"), Key: n.cfg.Key, Node: "n1", Boot: "b", MaxBytes: usage.MinMaxBytes, Now: time.Now, Logger: n.cfg.Logger, Sync: func(*os.File) error { return nil }})
	must(n, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- log.Run(ctx) }()
	n.stopUsage = sync.OnceFunc(func() { cancel(); <-done })
	n.Cleanup(n.stopUsage)
	j, err := journal.Open(n.TempDir(), n.cfg.Key)
	must(n, err)
	n.Cleanup(func() { must(n, j.Close()) })
	n.cfg.Usage, n.cfg.Journal, n.tree, n.uses = log, j, fsm.Frontier{}, 0
	n.restart()
}

func (n *node) restart() { n.Archiver = archive.New(n.cfg) }

// work writes three uses and three events.
func (n *node) work() {
	for range 3 {
		_, err := n.cfg.Usage.Append(n.Context(), &usage.Entry{Time: time.Now(), KeyID: "payments", Action: "key.sign", Outcome: usage.Done})
		must(n, err)
		n.uses++
		data := fsm.Event{Leaf: n.tree.Size(), Index: uint64(n.epoch) + 1, Action: "key.create", Subject: "key/payments"}.Encode()
		must(n, n.cfg.Journal.Append(n.tree.Size(), data))
		n.tree.AppendHash(tlog.RecordHash(data))
	}
}

// round wants an error with these words; none if they are empty.
func (n *node) round(words string) {
	n.Helper()
	more, err := n.Round(n.Context())
	for more && err == nil {
		more, err = n.Round(n.Context())
	}
	if _, said := n.Status(); (err == nil) != (words == "") || !strings.Contains(fmt.Sprint(said), words) {
		n.Fatalf("got %v, status %v; want %q", err, said, words)
	}
}

func (n *node) archived(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(n.root, "n1-*", pattern))
	must(n, err)
	return paths
}

func (n *node) keeps(files int) {
	n.Helper()
	if closed, err := n.cfg.Usage.Closed(); err != nil || len(closed) != files {
		n.Fatalf("%d closed files on the node, want %d: %v", len(closed), files, err)
	}
}

func (n *node) verify(dir string) (proof.Report, error) {
	events, err := archive.OpenEvents(dir, n.cfg.Key)
	must(n, err)
	return events.Verify("", n.trust)
}

// whole: the archive alone has all that was ever written.
func (n *node) whole() {
	n.Helper()
	dir := n.archived("")[0]
	s, err := usage.Walk(filepath.Join(dir, "usage"), n.cfg.Key, nil)
	if err != nil || s.First != 0 || s.Uses != n.uses {
		n.Fatalf("%+v, want %d uses: %v", s, n.uses, err)
	}
	if r, err := n.verify(dir); err != nil || r.Events != n.tree.Size() {
		n.Fatalf("%+v, want %d events: %v", r, n.tree.Size(), err)
	}
	if len(n.archived("usage/log-key.*.sealed")) == 0 || len(n.archived("log*/log-key.*.sealed")) == 0 {
		n.Fatal("the sealed log key is missing")
	}
}

func TestAQuietNodeWritesNothing(t *testing.T) {
	n := newNode(t)
	n.work()
	n.round("")
	before := len(n.archived("*/*"))
	n.restart()
	n.round("")
	n.whole()
	if complete, _ := n.Status(); complete.IsZero() || len(n.archived("*/*")) != before {
		t.Errorf("complete at %v; files: %q", complete, n.archived("*/*"))
	}
	for _, path := range n.archived("*/*") {
		if b, err := os.ReadFile(path); err != nil || bytes.Contains(b, []byte("payments")) || bytes.Contains(b, []byte("c1/node")) {
			t.Errorf("%s is in clear: %v", path, err)
		}
	}
}

func TestAnArchiveGrowsWhileItIsRead(t *testing.T) {
	n := newNode(t)
	n.work()
	n.round("")
	events, err := archive.OpenEvents(n.archived("")[0], n.cfg.Key)
	must(t, err)
	n.work()
	n.round("")
	var export bytes.Buffer
	must(t, events.Export(&export))
	if r, err := proof.Verify(&export, "", n.trust); err != nil || r.Events != 3 {
		t.Errorf("the export has %d events, want the 3 that the archive had when it was opened: %v", r.Events, err)
	}
}

func TestWhatHoldsAFile(t *testing.T) {
	n := newNode(t)
	n.cfg.Keep = time.Hour
	n.restart()
	for range 20 { // more than one round takes
		n.work()
		must(t, n.cfg.Usage.Rotate(t.Context()))
	}
	n.round("")
	n.whole()
	n.keeps(20)

	closed, err := n.cfg.Usage.Closed()
	must(t, err)
	for _, c := range closed[:3] {
		must(t, os.Chtimes(c.Path, time.Time{}, time.Now().Add(-2*time.Hour)))
	}
	n.sent = closed[1].End - 1
	n.round("until the receiver siem has them")
	n.keeps(19)
	n.sent = math.MaxUint64
	n.round("")
	n.keeps(17)

	n.cfg.Scarce = func() bool { return true }
	n.restart()
	must(t, os.Rename(n.cfg.Deposit, n.cfg.Deposit+".away"))
	n.round("sealed to the custodians")
	n.keeps(17)

	// The archive has lost one file and changed another since it confirmed them.
	must(t, os.Rename(n.cfg.Deposit+".away", n.cfg.Deposit))
	files := n.archived("usage/*.seg")
	must(t, errors.Join(os.Remove(files[5]), os.Truncate(files[6], 100), os.Remove(n.archived("usage/*.sealed")[0])))
	n.round("")
	n.keeps(0)
	n.whole()
}

// TestADeadReceiverCostsNoRecord: what the archive has leaves before the log is full, whoever has not been sent it.
func TestADeadReceiverCostsNoRecord(t *testing.T) {
	n := newNode(t)
	n.sent = 0
	for range 5 {
		n.work()
		must(t, n.cfg.Usage.Rotate(t.Context()))
	}
	n.round("")
	n.keeps(5)
	closed, err := n.cfg.Usage.Closed()
	must(t, err)
	for _, c := range closed[:3] {
		must(t, os.Truncate(c.Path, usage.MinMaxBytes/5))
	}
	n.round("")
	n.keeps(4) // less than half

	n.cfg.Scarce = func() bool { return true }
	n.restart()
	for _, c := range closed[1:4] {
		must(t, errors.Join(os.Truncate(c.Path, c.Size), os.Chtimes(c.Path, time.Time{}, time.Now().Add(-2*time.Minute))))
	}
	n.round("")
	n.keeps(1) // a receiver that works has not had the time for it
}

// TestALostLogKeyIsFoundAndWrittenAgain, though no file leaves the node.
func TestALostLogKeyIsFoundAndWrittenAgain(t *testing.T) {
	n := newNode(t)
	n.cfg.Keep = time.Hour
	n.restart()
	n.work()
	n.round("")
	for _, path := range n.archived("*/*.sealed") {
		must(t, os.Remove(path))
	}
	if _, err := n.verify(n.archived("")[0]); !errors.As(err, new(*proof.Finding)) {
		t.Errorf("an archive that custodians cannot open: %v", err)
	}
	n.round("")
	n.whole()
}

func TestAKeyWithoutTheSecondSecretFindsNoForgery(t *testing.T) {
	n := newNode(t)
	n.work()
	must(t, n.cfg.Usage.Rotate(t.Context())) // records are encrypted when they are written
	n.cfg.Key.Extend([datakey.Size]byte{2}, true)
	n.work()
	n.round("")
	n.whole()

	old, dir := datakey.New([datakey.Size]byte{1}), n.archived("")[0]
	events, err := archive.OpenEvents(dir, old)
	must(t, err)
	read := 0
	listing := events.Each(0, func(uint64, []byte) bool { read++; return true })
	_, verifying := events.Verify("", n.trust)
	_, uses := usage.Walk(filepath.Join(dir, "usage"), old, nil)
	for _, err := range []error{listing, verifying, uses} {
		if !errors.Is(err, datakey.ErrIncomplete) || errors.As(err, new(*proof.Finding)) || errors.As(err, new(*usage.Damage)) {
			t.Errorf("got %v", err)
		}
	}
	var opened uint64
	_, uses = usage.Walk(filepath.Join(dir, "usage"), old, func(e usage.Entry) error { opened = e.Sequence + 1; return nil })
	if page, err := usage.ReadDir(filepath.Join(dir, "usage"), old, usage.Query{Limit: 1000}, opened); err != nil || len(page.Entries) == 0 {
		t.Errorf("%d uses are listed before %v: %v", len(page.Entries), uses, err)
	}
	if read != 3 {
		t.Errorf("%d events were read, want the 3 earlier ones", read)
	}
}

func TestAnAbsentArchive(t *testing.T) {
	n := newNode(t)
	n.work()
	must(t, os.Remove(n.root))
	n.round("make or mount")
	n.keeps(1)
	must(t, os.Mkdir(n.root, 0o700))
	n.round("")

	n.work()
	must(t, errors.Join(os.Rename(n.root, n.root+".away"), os.Mkdir(n.root, 0o700))) // an empty mount point
	n.restart()
	n.round("a file that it had")
	n.keeps(1)
	if files := n.archived(""); len(files) > 0 {
		t.Errorf("written into the mount point: %q", files)
	}
	must(t, os.Remove(n.cfg.Progress))
	n.round("")
	if r, err := n.verify(n.archived("")[0]); err != nil || r.Events != 6 {
		t.Errorf("the new archive: %+v, %v", r, err)
	}
}

func TestADirectoryThatHangs(t *testing.T) {
	dir := t.TempDir()
	store := archive.Directory(dir)
	ctx, cancel := context.WithCancel(t.Context())
	release := make(chan struct{})
	defer close(release)
	err := stall.Write(ctx, dir, func(*stall.Progress) error { // stands for a call to a mount that does not answer
		cancel()
		<-release
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if _, err := store.Get(t.Context(), "a/b"); !errors.Is(err, stall.ErrHung) {
		t.Error(err)
	}
	if err := store.Put(t.Context(), "a/b", nil); !errors.Is(err, stall.ErrHung) {
		t.Error(err)
	}
}

func TestPrograms(t *testing.T) {
	const write, read = `mkdir -p "${0%/*}" && cat >"$0"`, `cat "$0"`
	for _, c := range []struct{ name, write, read, want string }{
		{"fails", "echo https://secret@store >&2; exit 3", read, "exit status 3"},
		{"is full", "cat >/dev/full", read, "exit status 1"},
		{"hangs", "sleep 600 & wait", read, "no answer within"},
		{"keeps nothing", "cat >/dev/null", read, "cannot be read back"},
		{"keeps a part", `mkdir -p "${0%/*}" && head -c 40 >"$0"`, read, "other bytes came back"},
		{"reads nothing", write, "true", "other bytes came back"},
		{"reads without an end", write, "cat /dev/zero", "cannot be read back"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			use := func(write, read string) {
				at := filepath.Join(n.root, archive.NameMark)
				n.cfg.Store = archive.Program{Write: []string{"sh", "-c", write, at}, Read: []string{"sh", "-c", read, at}}
				n.restart()
			}
			if c.name == "hangs" {
				n.cfg.Timeout = 200 * time.Millisecond
			}
			use(c.write, c.read)
			n.work()
			n.round(c.want)
			n.keeps(1)
			if _, said := n.Status(); strings.Contains(said.Error(), "secret") {
				t.Errorf("the status quotes the program: %v", said)
			}
			n.cfg.Timeout = time.Minute
			use(write, read)
			n.round("")
			n.keeps(0)
			n.whole()
		})
	}
}

// mortal ends the round as a kill would, before or after a call of the store.
type mortal struct {
	archive.Store
	left int
}

func (m *mortal) step() {
	if m.left--; m.left < 0 {
		panic(m)
	}
}

func (m *mortal) Put(ctx context.Context, name string, b []byte) error {
	m.step()
	defer m.step()
	return m.Store.Put(ctx, name, b)
}

func (m *mortal) Get(ctx context.Context, name string) ([]byte, error) {
	m.step()
	return m.Store.Get(ctx, name)
}

func TestACrashAtEveryStep(t *testing.T) {
	t.Parallel()
	for steps, died := 0, true; died; steps++ {
		n := newNode(t)
		store := n.cfg.Store
		n.work()
		n.cfg.Store = &mortal{store, steps}
		n.restart()
		func() {
			defer func() { _, died = recover().(*mortal) }()
			n.round("")
		}()
		n.cfg.Store = store
		n.restart()
		n.work()
		n.round("")
		n.keeps(0)
		n.whole()
		if !died && steps < 20 {
			t.Fatalf("a round has only %d steps", steps)
		}
	}
}

func TestAnotherHistoryOverwritesNothing(t *testing.T) {
	n := newNode(t)
	n.work()
	n.work()
	n.round("")
	n.epoch = 2
	n.newLogs()
	n.work()
	n.round("")
	for dir, events := range map[string]uint64{n.archived("")[0]: 3, n.archived("log")[0]: 6, n.archived("log-epoch-2")[0]: 3} {
		if r, err := n.verify(dir); err != nil || r.Events != events {
			t.Errorf("%s: %+v, %v", dir, r, err)
		}
	}
	if files := n.archived("usage/00000000000000000000.*.seg"); len(files) != 2 || archive.CheckFiles(n.archived("usage")[0]) != nil {
		t.Errorf("of two usage logs the archive has %q", files)
	}
}

func TestEventsOfAnotherTreeStayOut(t *testing.T) {
	n := newNode(t)
	must(t, n.cfg.Journal.Append(0, []byte("what the state never had")))
	n.tree.AppendHash(tlog.Hash{})
	n.work()
	n.round("lifecycle log is whole")
	if files := n.archived("log/0*"); len(files) > 0 {
		t.Errorf("archived: %q", files)
	}
}

func TestVerifyFindsEveryFileThatChanged(t *testing.T) {
	n := newNode(t)
	for range 3 {
		n.work()
		n.round("")
	}
	for _, path := range n.archived("log/*") {
		b, err := os.ReadFile(path)
		must(t, err)
		changes := []func() error{func() error { return os.WriteFile(path, b[:len(b)-1], 0o600) }}
		if filepath.Ext(path) == segment.Suffix {
			changes = append(changes, func() error { return os.Remove(path) })
		}
		for _, change := range changes {
			must(t, change())
			if _, err := n.verify(n.archived("")[0]); !errors.As(err, new(*proof.Finding)) {
				t.Errorf("%s: %v", path, err)
			}
		}
		must(t, os.WriteFile(path, b, 0o600))
	}
	n.whole()
}

// FuzzFiles: no bytes in an archive's folder or in the progress file end the program.
func FuzzFiles(f *testing.F) {
	f.Add([]byte(`{"uses":null}`))
	f.Add(segment.Append(segment.Header("conclave journal 2\n", 0), segment.Record{Data: make([]byte, 60)}))
	f.Fuzz(func(t *testing.T, b []byte) {
		dir, key := t.TempDir(), datakey.New([datakey.Size]byte{})
		path := filepath.Join(dir, segment.Name(0, 0))
		must(t, os.WriteFile(path, b, 0o600))
		archive.New(archive.Config{Key: key, Progress: path})
		if events, err := archive.OpenEvents(dir, key); err == nil && events.Each(0, func(uint64, []byte) bool { return true }) == nil {
			t.Error("a record that nobody sealed was read")
		}
	})
}
