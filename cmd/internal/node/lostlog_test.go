package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/replica"
)

// images copies what raft keeps on each node now.
func (w *world) images() map[fsm.NodeID]*cluster.Storage {
	w.t.Helper()
	older := map[fsm.NodeID]*cluster.Storage{}
	for _, id := range w.ids() {
		var err error
		older[id], err = clustertest.CopyStorage(w.storage[id])
		w.must(err)
	}
	return older
}

// TestALostLogUndoesNoSuspension: of the nodes that had acknowledged a suspension one is away and the other has lost its raft.db, or got an older one. With
// the third, which had not, it must not make a majority.
func TestALostLogUndoesNoSuspension(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "victim", hsm.Ed25519)
		older := w.images()
		w.isolate("n3")
		_, err := w.change(w.ctx(), first, request(), "victim", fsm.ActionSuspend)
		w.must(err)
		for _, id := range w.ids() {
			w.kill(id)
		}
		w.heal()
		w.storage["n2"] = clustertest.NewStorage()
		n2, n3 := w.restart("n2"), w.restart("n3")
		w.never(10*time.Second, "a leader without the suspension", func() bool { return n2.cluster.IsLeader() || n3.cluster.IsLeader() })
		w.kill("n2")
		w.storage["n2"] = older["n2"]
		n2 = w.restart("n2")
		w.never(10*time.Second, "a leader with an older raft.db", func() bool { return n2.cluster.IsLeader() || n3.cluster.IsLeader() })
		if err := n2.vault.Seal.Ready(); err == nil || w.statusOf("n2").Error == "" {
			t.Errorf("n2 is ready: %v; its status says %q", err, w.statusOf("n2").Error)
		}
		w.restart("n1")
		w.serving(3)
		w.unseal(w.ids()...)
		for _, p := range w.live() {
			if w.signs(p, "victim") {
				t.Errorf("%s signs with the suspended key", p.id)
			}
		}
	})
}

// TestAPoorerClusterIsNotServed: two of three nodes come back from images that are older in everything, so they know of no suspension. The third's own log
// does, and the third neither serves with them nor forgets it.
func TestAPoorerClusterIsNotServed(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "victim", hsm.Ed25519)
		older := w.images()
		_, err := w.change(w.ctx(), first, request(), "victim", fsm.ActionSuspend)
		w.must(err)
		for _, id := range w.ids() {
			w.kill(id)
			w.storage[id] = older[id]
			if id != "n1" {
				w.must(os.RemoveAll(w.logFolder(id)))
				w.must(os.RemoveAll(filepath.Join(w.config(id).DataDir, datadir.NotesDir)))
			}
		}
		for _, id := range []fsm.NodeID{"n2", "n3", "n1"} {
			w.restart(id)
		}
		w.leader("n2", "n3")
		w.unseal("n2", "n3")
		w.within(time.Minute, "n1 notices", func() bool { return errors.Is(w.node("n1").vault.Seal.Ready(), replica.ErrPoorer) })
		if w.signs(w.node("n1"), "victim") {
			t.Error("the node that knows of the suspension signs")
		}
		w.within(time.Minute, "n1 is sure", func() bool { return w.node("n1").replica.Differs() != nil })
		w.kill("n1") // whose log the audit would find to be another
	})
}
