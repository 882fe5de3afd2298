package proof

import (
	"encoding/json"
	"errors"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
)

// FormerRelease wrote exports, proofs and checkpoints in today's forms, but with another layout of events under the same version number.
const FormerRelease = "0.1"

// FormerCommit names FormerRelease in JSON output. Programs compare this value, so it stays a commit.
const FormerCommit = "f15aee9"

// ErrFormer is returned for a file of FormerRelease by a verification that was not given its Layout. It says nothing about the
// file's integrity.
var ErrFormer = errors.New("the file was written by release " + FormerRelease + ", and this command cannot use it; " +
	"conclave log verify FILE verifies it, and after conclave migrate the same events are in the output of conclave log export")

// Layout converts between leaves and events. This package only recognises the layout of FormerRelease, which no node needs to read.
type Layout struct {
	Decode func(leaf []byte) (fsm.Event, error)
	// Encode reports false for an event that the layout cannot hold.
	Encode func(fsm.Event) (leaf []byte, ok bool)
}

// isFormer reports whether a line has a record of FormerRelease, which lacks the four bytes for the length of a command. The first line
// decides for the whole file. The choice needs no protection: the signed root covers the leaves, and no leaf is valid in both layouts.
func isFormer(b []byte) bool {
	var l struct{ Data []byte }
	if json.Unmarshal(b, &l) != nil {
		return false
	}
	e, err := fsm.DecodeEvent(slices.Concat(l.Data, make([]byte, 4)))
	return err == nil && len(e.Command) == 0
}

// formerTree is the tree that FormerRelease had over the first events of a migrated log. A migration keeps every event at its leaf
// but encodes it again, so a checkpoint of that release has this root.
type formerTree struct {
	layout *Layout // nil if the log cannot have such a tree
	tree   edge
}

func (f *formerTree) add(e fsm.Event) {
	if f.layout == nil {
		return
	}
	leaf, ok := f.layout.Encode(e)
	if !ok {
		f.layout = nil
		return
	}
	f.tree.add(0, tlog.RecordHash(leaf))
}

func (f *formerTree) has(root tlog.Hash) bool { return f.layout != nil && f.tree.root() == root }
