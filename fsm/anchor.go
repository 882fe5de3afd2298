package fsm

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
)

// Anchor is how far a node's usage log had come, by the node's own word. A log that lacks this head was cut off or rewritten.
type Anchor struct {
	Next     uint64   `cbor:"1,keyasint,omitempty"` // number behind the last record; 0: there is no anchor yet
	Hash     [32]byte `cbor:"2,keyasint,omitzero"`  // beside that record
	Index    uint64   `cbor:"3,keyasint,omitempty"` // of the entry that anchored it
	BrokenAt Time     `cbor:"4,keyasint,omitempty"` // when the node last said that its log lacks the anchor before; 0: never
}

// UsageHead is the durable end of a node's usage log, signed with the node's identity key. So no leader can make up the head of another node.
type UsageHead struct {
	Node NodeID   `cbor:"1,keyasint,omitempty"`
	Next uint64   `cbor:"2,keyasint,omitempty"`
	Hash [32]byte `cbor:"3,keyasint,omitzero"`
	// Broken: the log lacks the head that was anchored before. Only then may Next go back.
	Broken    bool   `cbor:"4,keyasint,omitempty"`
	Signature []byte `cbor:"5,keyasint,omitempty"` // ECDSA, ASN.1, of Digest
}

// Digest is what the node signs. It covers the node's present anchor, so a head counts once, and not after a newer one.
func (h UsageHead) Digest(s *State) [32]byte {
	n, _ := s.Node(h.Node)
	return sha256.Sum256(domain("usage head").text(s.ClusterID()).text(string(h.Node)).uint64(n.Anchor.Index).bytes(n.Anchor.Hash[:]).
		uint64(h.Next).bytes(h.Hash[:]).text(strconv.FormatBool(h.Broken)))
}

// Check says why a state would not take a head; nil if it would.
func (h UsageHead) Check(s *State) error {
	n, member := s.Node(h.Node)
	if !member {
		return refuse(CodeNotFound, "there is no node %q", clip(string(h.Node)))
	}
	if h.Next == 0 || !h.Broken && h.Next <= n.Anchor.Next {
		return refuse(CodeConflict, "the usage log of node %s is anchored with %d records, and this head has %d", n.ID, n.Anchor.Next, h.Next)
	}
	if !signedByNode(n.IdentityKey, h.Digest(s), h.Signature) {
		return refuse(CodeDenied, "node %s has not signed this head of its usage log, or signed it for a different anchor", n.ID)
	}
	return nil
}

func signedByNode(identity []byte, digest [32]byte, signature []byte) bool {
	const pointSize = 65 // the point stands at the end of a SubjectPublicKeyInfo
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), identity[max(0, len(identity)-pointSize):])
	return err == nil && ecdsa.VerifyASN1(key, digest[:], signature)
}

// AnchorUsage puts the heads of the usage logs that have changed into the lifecycle log: one event for each.
type AnchorUsage struct {
	Heads []UsageHead `cbor:"1,keyasint,omitempty"` // in the order of their nodes' names
}

// What an anchor's event has beside the numbers.
const (
	anchorHead   = "head"
	anchorBroken = "the node's usage log lacks records that were anchored before: its end was cut off or rewritten"
)

func (c AnchorUsage) apply(x *execution) error {
	if len(c.Heads) == 0 {
		return invalid("an anchor needs at least one head")
	}
	for i, h := range c.Heads {
		if i > 0 && h.Node <= c.Heads[i-1].Node {
			return invalid("an anchor must have one head per node, sorted by node name")
		}
		if err := h.Check(x.state); err != nil {
			return err
		}
	}
	for _, h := range c.Heads {
		n, _ := x.state.Node(h.Node)
		e := Event{
			Subject: nodeSubject(n.ID), SubjectID: Fingerprint(sha256.Sum256(n.IdentityKey)).String(),
			From: fmt.Sprint(n.Anchor.Next), To: fmt.Sprint(h.Next), Detail: anchorHead + "=" + hex.EncodeToString(h.Hash[:]),
		}
		n.Anchor.Next, n.Anchor.Hash, n.Anchor.Index = h.Next, h.Hash, x.index
		if h.Broken {
			n.Anchor.BrokenAt, e.Reason = x.state.now, anchorBroken
		}
		x.state.nodes.Set(n.ID, &n)
		x.emit(e)
	}
	return nil
}

// AnchoredHead is the head that an event anchors, without its signature. The event's SubjectID tells apart machines that had the same name.
func (e Event) AnchoredHead() (h UsageHead, ok bool) {
	node, isNode := cutNode(e.Subject)
	if !isNode || e.Action != ActionOf(AnchorUsage{}) {
		return h, false
	}
	hash, badHash := hex.DecodeString(e.Fields().Get(anchorHead))
	next, badNumber := strconv.ParseUint(e.To, 10, 64)
	if badHash != nil || badNumber != nil || len(hash) != len(h.Hash) || next == 0 {
		return h, false
	}
	return UsageHead{Node: node, Next: next, Hash: [32]byte(hash), Broken: e.Reason != ""}, true
}
