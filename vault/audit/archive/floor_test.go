package archive_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

func (n *node) event(e fsm.Event) {
	e.Leaf = n.tree.Size()
	must(n, n.cfg.Journal.Append(e.Leaf, e.Encode()))
	n.tree.Append(e.Encode())
}

func (n *node) readBack(limit, want uint64) {
	n.Helper()
	if got := n.ReadBack(limit); got != want {
		n.Fatalf("events before %d may leave, want %d", got, want)
	}
}

func TestEventsAreReadBackBeforeTheyLeave(t *testing.T) {
	n := newNode(t)
	n.work()
	n.round("")
	n.readBack(math.MaxUint64, 0) // it is off

	n.cfg.KeepEvents = time.Hour
	n.restart()
	for range 2 {
		n.round("")
		n.work()
	}
	n.event(fsm.Event{Time: fsm.TimeOf(time.Now())})
	n.round("")
	n.readBack(math.MaxUint64, 6) // the last file has a young event
	n.readBack(5, 3)

	files := n.archived("log/*.seg")
	must(t, os.Remove(files[0]))
	must(t, os.Truncate(files[1], 40))
	n.restart()
	n.readBack(math.MaxUint64, 0)
	must(t, os.Rename(n.root, n.root+".away"))
	n.round("does not return")
	n.readBack(math.MaxUint64, 0)
	must(t, os.Rename(n.root+".away", n.root))
	n.round("")
	n.readBack(math.MaxUint64, 6)
	n.whole()
	if now := n.archived("log/*.seg"); len(now) != len(files) {
		t.Errorf("%q became %q", files, now)
	}

	must(t, os.Remove(n.cfg.Deposit)) // nobody could open the archive
	n.restart()
	n.round("")
	n.readBack(math.MaxUint64, 0)
}

func TestAnArchiveBeginsAtTheFloor(t *testing.T) {
	n := newNode(t)
	n.work()
	early, err := n.cfg.Head()
	must(t, err)
	n.round("")
	n.work()
	n.event(fsm.Event{})
	floor, head := n.tree, n.cfg.Head
	must(t, n.cfg.Journal.Raise(7, floor.Hashes()))
	n.cfg.Head = func() (archive.Head, error) { h, err := head(); h.Floor = 7; return h, err }
	n.restart()
	n.work()
	n.round("")
	dir := n.archived("")[0]
	if _, err := n.verify(dir); err == nil || !strings.Contains(err.Error(), "taken out") {
		t.Errorf("no event allows the floor: %v", err)
	}
	n.event(fsm.Event{Action: "log.floor", To: "7", Detail: "epoch=1"})
	for range 9 {
		n.work()
	}
	n.round("")
	if r, err := n.verify(dir); err != nil || r.First != 7 || r.Events != 31 {
		t.Errorf("%+v, %v", r, err)
	}
	if r, err := n.verify(n.archived("log")[0]); err != nil || r.First != 0 || r.Events != 3 {
		t.Errorf("the folder before: %+v, %v", r, err)
	}
	events, err := archive.OpenEvents(dir, n.cfg.Key)
	must(t, err)
	if _, err := events.Verify(early.Note, n.trust); !errors.Is(err, proof.ErrArchived) {
		t.Errorf("an earlier checkpoint: %v", err)
	}
	var file bytes.Buffer
	must(t, events.Prove(&file, "payments"))
	if _, err := proof.Verify(bytes.NewReader(file.Bytes()), "", n.trust); err == nil {
		t.Error("a proof without a count passes for a whole one")
	}
	n.trust.Uncounted = true
	if r, err := proof.Verify(&file, "", n.trust); err != nil || r.Events != 30 || !r.Uncounted {
		t.Errorf("%+v, %v", r, err)
	}
	if events.Prove(&file, "other") == nil {
		t.Error("a proof of nothing")
	}
}

// TestALostArchiveHasNoReceipts: what the node has may be the only copy again.
func TestALostArchiveHasNoReceipts(t *testing.T) {
	n := newNode(t)
	n.cfg.KeepEvents = time.Hour
	n.restart()
	n.work()
	n.round("")
	n.readBack(math.MaxUint64, 3)
	must(t, os.Rename(n.root, n.root+".away"))
	n.round("does not return")
	n.readBack(math.MaxUint64, 0)
	must(t, os.Rename(n.root+".away", n.root))
	n.round("")
	n.readBack(math.MaxUint64, 3)
}
