package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/internal/rejoin"
)

// Raft's followers take any entries from whoever leads in a later term, and give up their own for them. That is right as long as a leader has what was committed, and raft elects no
// other. But a stolen machine of the roster can write into its files that it alone votes, and lead with a log from before a
// revocation; and one reverted disk can give a lagging node its majority.
// So a node keeps what it knows to be committed, and follows nobody who wants it replaced.

// ErrUndoes: somebody who leads wants to undo what was committed.
var ErrUndoes = errors.New("cluster: committed history differs")

// undoes says why a request must not be done; the machine that sent it leads this process no more.
func (ms *membership) undoes(command any) error {
	n := ms.node
	var lost, term uint64
	switch q := command.(type) {
	case *raft.AppendEntriesRequest:
		lost, term = ms.replaces(q.Entries), q.Term
	case *raft.InstallSnapshotRequest:
		if term = q.Term; q.LastLogIndex < ms.committed() {
			if n.logEndsIn(term) {
				return errLateSnapshot
			}
			lost = q.LastLogIndex + 1
		}
	}
	// Who was deposed sends on for a while, and raft listens to nobody of an earlier term. This comes last: what such a one lacks was committed after the term had begun here.
	if lost == 0 || term < n.term() {
		return nil
	}
	header := command.(raft.WithRPCHeader).GetRPCHeader()
	by := raft.ServerID(header.ID) // it is who it says: see raftConn
	err := fmt.Errorf("%w: node %s was elected without entries %d to %d, which node %s knows to be committed. Either the cluster was "+
		"rolled back, because some node started from an old copy of its disk, or somebody changed a node's files. Revoked keys may work "+
		"again: %s", ErrUndoes, nodeOf(by), lost, ms.committed(), n.cfg.ID, rejoin.HistoryDiffers)
	if _, known := ms.usurpers.LoadOrStore(machineIn(by), err); !known {
		n.log.Error("a leader is not followed any more", "peer", string(nodeOf(by)), "err", err)
		n.port.expel(map[machine]bool{machineIn(by): true})
	}
	return err
}

var errLateSnapshot = errors.New("cluster: the snapshot was delayed, and later entries have overtaken it")

// logEndsIn reports whether this node's last entry is of a term. That term's leader then has the whole log.
func (n *Node) logEndsIn(term uint64) bool {
	r, err := n.running()
	if err != nil {
		return false
	}
	stats, want := r.Stats(), fmt.Sprint(term)
	return stats["last_log_term"] == want || stats["last_snapshot_term"] == want
}

// committed is the last entry that this node knows to be: its state has it, or its journal has what came of it.
func (ms *membership) committed() uint64 {
	n := ms.node
	if n.behind.Load() { // the storage has less, and gets it back
		return n.cfg.Applied()
	}
	return max(n.cfg.Applied(), n.cfg.Recorded)
}

// replaces finds the first entry that is another one than the committed one here; 0: there is none.
func (ms *membership) replaces(entries []*raft.Log) uint64 {
	committed := ms.committed()
	for _, e := range entries {
		if e.Index > committed {
			return 0
		}
		var here raft.Log
		if err := ms.node.disk.logs.GetLog(e.Index, &here); err == nil && here.Term != e.Term { // what is not here any more is in the snapshot
			return e.Index
		}
	}
	return 0
}

// Usurped returns an ErrUndoes while a member remains whose leadership this process has refused; otherwise nil.
func (n *Node) Usurped() error {
	for _, s := range n.members.known() {
		if why, refused := n.members.usurpers.Load(machineIn(s.ID)); refused {
			return why.(error)
		}
	}
	return nil
}
