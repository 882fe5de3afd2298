package node

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

// TestANodeSwitchedToPersistentNeedsCustodians: its peers would unseal it with seal: peers, and nobody would see the change.
func TestANodeSwitchedToPersistentNeedsCustodians(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withPeers(3)
		w.stop("n3")
		w.persistent = true
		w.start("n3")
		w.staysSealed("n3", "")
		if switched, other := w.statusOf("n3").Seal, w.statusOf("n2").Seal; switched != seal.Persistent || other != seal.Peers {
			t.Errorf("the status has the modes %q and %q", switched, other)
		}
		w.stop("n3")
		w.keepsNoMaster("n3")
		w.start("n3")
		w.serving(3)
	})
}

func TestANodeReportsItsNewDatacenter(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.stop("n3")
		w.places = map[fsm.NodeID]string{"n3": "south"}
		w.start("n3")
		w.within(10*time.Second, "the state has the label", func() bool {
			n, _ := first.replica.State().Node("n3")
			return n.Datacenter == "south"
		})
		if moves := w.logged(first, "node.move", ""); len(moves) != 1 || moves[0].Detail != `datacenter="south"` {
			t.Errorf("the log has %+v", moves)
		}
	})
}
