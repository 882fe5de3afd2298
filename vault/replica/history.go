package replica

import (
	"errors"
	"sync"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/rejoin"
)

// keptTrees is how many of the latest trees are remembered. Nodes that are up are within a few states of each other.
const keptTrees = 64

// treeAt is the lifecycle log's tree at an index of the log.
type treeAt struct {
	index uint64
	fsm.Tree
}

// trees are those of the latest published states. They are told apart from the journal because they rest on no file, and are there when it has a gap.
type trees struct {
	mu     sync.Mutex
	latest [keptTrees]treeAt
	count  int
}

func (t *trees) add(s *fsm.State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.latest[t.count%keptTrees] = treeAt{s.Applied(), s.Tree()}
	t.count++
}

// judge compares another node's tree with those that are remembered. The same log gives each node the same tree at the same index, and never a smaller one later.
func (t *trees) judge(other treeAt) (agrees, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, own := range t.latest[:min(t.count, keptTrees)] {
		switch {
		case own.Size == other.Size && own.Root != other.Root,
			own.Size < other.Size && own.index >= other.index,
			own.Size > other.Size && own.index <= other.index:
			return false, true
		case own.Size == other.Size:
			agrees = true // unless another one contradicts it
		}
	}
	return agrees, agrees
}

// ErrOutvoted: the lifecycle log of this node, in its state and on its disk, is not the one that the others have.
var ErrOutvoted = errors.New("a majority of the nodes has a different history of events than this node: somebody changed its " +
	"disk or theirs, or the cluster was rolled back. " +
	otherBuild + "Otherwise " + rejoin.HistoryDiffers)

// History is the index of the state, and the size and root of its tree.
func (r *Replica) History() (index, size uint64, root [32]byte) {
	s := r.State()
	tree := s.Tree()
	return s.Applied(), tree.Size, tree.Root
}

// Agrees reports whether another node's tree is of the same log as this node's: by the latest states, or, where it is further behind, by the journal. Not known if
// it is ahead, or the journal cannot tell.
func (r *Replica) Agrees(index, size uint64, root [32]byte) (agrees, known bool) {
	if agrees, known := r.trees.judge(treeAt{index, fsm.Tree{Size: size, Root: root}}); known {
		return agrees, true
	}
	now := r.State().Tree()
	switch {
	case size == 0:
		return true, true
	case size >= now.Size:
		return false, false
	}
	then, err := tlog.TreeHash(int64(size), r.cfg.Journal.Hashes())
	if err != nil {
		return false, false
	}
	// A damaged file of hashes must accuse nobody: what it says of then must lead to the root in this node's state.
	proof, err := tlog.ProveTree(int64(now.Size), int64(size), r.cfg.Journal.Hashes())
	if err != nil || tlog.CheckTree(proof, int64(now.Size), now.Root, int64(size), then) != nil {
		return false, false
	}
	return then == root, true
}

// Outvoted notes for good that a majority of the nodes has another history.
func (r *Replica) Outvoted() { r.alarm(ErrOutvoted) }
