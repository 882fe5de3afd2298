package fsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// Floor is where the lifecycle log begins on the nodes. Earlier events are in archives. The zero value is leaf 0.
type Floor struct {
	Leaf     uint64     `cbor:"1,keyasint,omitempty"`
	Frontier [][32]byte `cbor:"2,keyasint,omitempty"` // of the tree of the events before Leaf
	Archives []NodeID   `cbor:"3,keyasint,omitempty"` // whose archives had the events between the floor before and this one
}

// Tree is that of the events before the floor. The floor must be a state's.
func (f Floor) Tree() Frontier {
	tree, err := NewFrontier(f.Leaf, f.Frontier)
	if err != nil {
		panic(fmt.Sprintf("fsm: the floor of the lifecycle log: %v", err)) // neither an entry nor a snapshot brings such a one
	}
	return tree
}

// MinFloorStep is the least that a floor rises. Each rise is an event: with steps of one, an idle cluster would write for ever.
const MinFloorStep = 2

// ArchiveReceipt is a node's word that its archive has given back the events between the floor and a higher one, and that they are old enough to leave.
type ArchiveReceipt struct {
	Node      NodeID `cbor:"1,keyasint,omitempty"`
	Signature []byte `cbor:"2,keyasint,omitempty"` // ECDSA, ASN.1, of RaiseFloor.Digest
}

// RaiseFloor lets the nodes drop the events before a leaf.
type RaiseFloor struct {
	Leaf     uint64           `cbor:"1,keyasint,omitempty"`
	Frontier [][32]byte       `cbor:"2,keyasint,omitempty"`
	Receipts []ArchiveReceipt `cbor:"3,keyasint,omitempty"` // in the order of their nodes' names
}

// ReceiptsNeeded is a majority of the custodians' roster, and at least two unless the cluster has one member. So no single node makes another one drop an event.
func (s *State) ReceiptsNeeded() int {
	roster, _ := s.Roster()
	return max(len(roster.Nodes)/2+1, min(2, s.nodes.Len()))
}

// Digest is what a node signs. It covers the epoch and the present floor, so a receipt counts once.
func (c RaiseFloor) Digest(s *State, by NodeID) [32]byte {
	m := domain("log floor").text(s.ClusterID()).uint32(s.cluster.Epoch).text(string(by)).uint64(s.cluster.Floor.Leaf).uint64(c.Leaf)
	for _, h := range c.Frontier {
		m = m.bytes(h[:])
	}
	return sha256.Sum256(m)
}

// Check says why a state would not count a receipt; nil if it would. Only the roster counts: whoever has a join token can make more members.
func (c RaiseFloor) Check(s *State, r ArchiveReceipt) error {
	roster, _ := s.Roster()
	i := slices.IndexFunc(roster.Nodes, func(n RosterNode) bool { return n.ID == r.Node && s.GetsShares(n) })
	if i < 0 {
		return refuse(CodeDenied, "node %q is not in the custodians' roster, or is being removed, so its archive does not count", clip(string(r.Node)))
	}
	if !signedByNode(roster.Nodes[i].IdentityKey, c.Digest(s, r.Node), r.Signature) {
		return refuse(CodeDenied, "node %s has not signed this receipt, or signed it for a different retention point", r.Node)
	}
	return nil
}

func (c RaiseFloor) by(_ *State, n NodeID) bool {
	return slices.ContainsFunc(c.Receipts, func(r ArchiveReceipt) bool { return r.Node == n })
}

// apply cannot check the frontier: the state has only the tree's end. Each signer has checked it against its own log.
func (c RaiseFloor) apply(x *execution) error {
	was, size := x.state.cluster.Floor.Leaf, x.state.tree.Size()
	if c.Leaf < was+MinFloorStep || c.Leaf > size {
		return refuse(CodeConflict, "the retention point is at leaf %d and the log has %d events, so it cannot advance to %d", was, size, c.Leaf)
	}
	if _, err := NewFrontier(c.Leaf, c.Frontier); err != nil {
		return err
	}
	next, names := Floor{Leaf: c.Leaf, Frontier: c.Frontier}, []string{}
	for i, r := range c.Receipts {
		if i > 0 && r.Node <= c.Receipts[i-1].Node {
			return invalid("a retention point needs one receipt per node, sorted by node name")
		}
		if err := c.Check(x.state, r); err != nil {
			return err
		}
		next.Archives, names = append(next.Archives, r.Node), append(names, string(r.Node))
	}
	if need := x.state.ReceiptsNeeded(); len(c.Receipts) < need {
		return refuse(CodeDenied, "events are removed from the nodes once %d archives have them, and only %d have confirmed",
			need, len(c.Receipts))
	}
	x.state.cluster.Floor = next
	x.emit(Event{
		Subject: clusterSubject, SubjectID: x.state.cluster.ID, From: fmt.Sprint(was), To: fmt.Sprint(c.Leaf),
		Detail: fmt.Sprintf("epoch=%d archives=%s", x.state.cluster.Epoch, strings.Join(names, ",")),
	})
	return nil
}

// RaisedFloor is the leaf to which an event has raised the floor, and in which epoch: the event that began that may lie below. Both are 0 for any other event.
func (e Event) RaisedFloor() (leaf uint64, epoch uint32) {
	if e.Action != ActionOf(RaiseFloor{}) {
		return 0, 0
	}
	if _, err := fmt.Sscan(e.To+" "+e.Fields().Get("epoch"), &leaf, &epoch); err != nil {
		return 0, 0
	}
	return leaf, epoch
}
