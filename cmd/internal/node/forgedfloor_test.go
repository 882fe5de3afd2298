package node

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"
	"unsafe"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// TestASnapshotErasesNothing: a stolen leader sends a state whose floor nobody has signed for. No node has an archive.
func TestASnapshotErasesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		time.Sleep(time.Second) // of the bubble's clock
		w.stop("n1")
		w.stop("n2")
		victim := w.node("n3")
		forged := *victim.replica.State()
		field := func(name string) unsafe.Pointer {
			return reflect.ValueOf(&forged).Elem().FieldByName(name).Addr().UnsafePointer()
		}
		tree := (*fsm.Frontier)(field("tree"))
		tree.Append([]byte("anything"))
		(*fsm.Cluster)(field("cluster")).Floor = fsm.Floor{Leaf: tree.Size(), Frontier: tree.Hashes()}
		var sent bytes.Buffer
		w.must(forged.WriteSnapshot(&sent))
		before := w.glob("n3", "*.seg")
		w.must(victim.replica.Restore(io.NopCloser(&sent)))
		time.Sleep(5 * time.Second) // of the bubble's clock
		aside, _ := os.ReadDir(filepath.Join(w.config("n3").DataDir, datadir.JournalDir, "evidence"))
		if now := w.glob("n3", "*.seg"); len(now)+len(aside) < len(before) {
			t.Errorf("%d segments before, %d now, %d in evidence; floor %d", len(before), len(now), len(aside), victim.journal.Floor().Leaf)
		}
	})
}
