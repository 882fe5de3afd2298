package node

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/replica"
)

// rewrittenFSM is fed by a disk on which somebody has put one text in place of another, of the same length, throughout raft's log.
// A short text would be found in signatures and shares too.
type rewrittenFSM struct {
	raft.BatchingFSM
	from, to string
}

func (f rewrittenFSM) ApplyBatch(logs []*raft.Log) []any {
	changed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l
		c.Data = bytes.ReplaceAll(l.Data, []byte(f.from), []byte(f.to))
		changed[i] = &c
	}
	return f.BatchingFSM.ApplyBatch(changed)
}

// rewriteAll changes everything on the disk of a node that is down: raft's log, and with it the state, the lifecycle log and its tree. They fit each other.
func (w *world) rewriteAll(id fsm.NodeID, from, to string) {
	w.t.Helper()
	w.must(os.RemoveAll(w.logFolder(id))) // made anew from the log
	w.tune = func(c *cluster.Config) {
		if c.ID == cluster.NodeID(id) {
			c.FSM = rewrittenFSM{c.FSM.(raft.BatchingFSM), from, to}
		}
	}
}

func (w *world) leased() (all []fsm.NodeID) {
	for _, p := range w.live() {
		if p.cluster.Leases.Current().Valid() {
			all = append(all, p.id)
		}
	}
	return all
}

// givesNoVerdict: to verify a signature a node needs no lease, but a history that is not in doubt.
func (w *world) givesNoVerdict(id fsm.NodeID, key fsm.KeyName) {
	w.t.Helper()
	_, _, err := w.node(id).vault.Crypto.Verify(w.ctx(), w.admin, key, 0, hsm.SignInput{Message: []byte("m")}, make([]byte, 64))
	if !errors.Is(err, guard.ErrUnavailable) || !strings.Contains(err.Error(), "different histories") {
		w.t.Errorf("%s gives a verdict: %v", id, err)
	}
}

// TestARewrittenDiskGetsNoLease: nothing on the node contradicts anything else there, so only the others can tell. As a follower it is refused; as a leader it finds
// that a majority disagrees, gives nobody a lease, and does not go on leading.
func TestARewrittenDiskGetsNoLease(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "payments", hsm.Ed25519)
		w.kill("n1")
		w.rewriteAll("n1", "payments", "lie-told")
		n1 := w.restart("n1")
		w.within(time.Minute, "n1 has applied the log and says what it is", func() bool { return errors.Is(n1.replica.Differs(), replica.ErrOutvoted) })
		if _, there := n1.replica.State().Key("lie-told"); !there {
			t.Fatal("the state of n1 was not rewritten")
		}
		w.never(10*time.Second, "n1 has a lease", func() bool { return n1.cluster.Leases.Current().Valid() })
		if status := w.statusOf("n1"); !strings.Contains(status.Error, replica.ErrOutvoted.Error()) {
			t.Errorf("its status says: %q", status.Error)
		}
		w.givesNoVerdict("n1", "lie-told")
		if len(w.leased()) != 2 || !w.signs(w.leader(), "payments") {
			t.Errorf("the others do not serve: only %v have leases", w.leased())
		}

		// With n2 away it is one word against another, whoever leads.
		w.kill("n2")
		w.within(time.Minute, "n1 leads", func() bool {
			_ = w.node("n3").cluster.StepDown(w.ctx()) // it may not lead yet, or not any more
			return n1.cluster.IsLeader()
		})
		w.within(10*time.Second, "the leases of its predecessor have run out", func() bool { return len(w.leased()) == 0 })
		w.never(10*time.Second, "somebody is given a lease", func() bool { return len(w.leased()) > 0 })
		w.givesNoVerdict("n1", "lie-told")
		w.givesNoVerdict("n3", "payments")
		w.restart("n2")
		w.within(time.Minute, "n2 and n3 serve without n1", func() bool {
			return len(w.leased()) == 2 && !n1.cluster.Leases.Current().Valid() && !n1.cluster.IsLeader()
		})
		for _, id := range []fsm.NodeID{"n2", "n3"} {
			if err := w.node(id).replica.Differs(); err != nil {
				t.Errorf("%s is accused: %v", id, err)
			}
		}
		w.kill("n1") // whose log the audit would find to be another
	})
}
