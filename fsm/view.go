package fsm

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"slices"
)

// View is whom a node knows as members of the cluster. Signed over a fresh nonce, by more than half of a roster's nodes, it tells a custodian's program what an old
// machine with an old state cannot: who belongs to the cluster now.
type View struct {
	Node    NodeID       `cbor:"1,keyasint,omitempty"` // whose view it is
	Index   uint64       `cbor:"2,keyasint,omitempty"` // of the state that it shows
	Roster  [32]byte     `cbor:"3,keyasint,omitzero"`  // hash of the roster in force
	Members []ViewMember `cbor:"4,keyasint,omitempty"`
}

// ViewMember is a member with the keys that it has now.
type ViewMember struct {
	RosterNode RosterNode `cbor:"1,keyasint,omitzero"`
	Leaving    bool       `cbor:"2,keyasint,omitempty"` // it was ordered to leave
}

// View is the state as the given node shows it to custodians.
func (s *State) View(from NodeID) View {
	v := View{Node: from, Index: s.applied}
	if r, ok := s.Roster(); ok {
		v.Roster = RosterHash(r)
	}
	for _, n := range s.nodes.Values() {
		if n.Witness {
			continue // no roster can name it
		}
		v.Members = append(v.Members, ViewMember{n.RosterNode(), n.RemovedAt != 0})
	}
	return v
}

// Stays reports whether a node of a roster is a member in this view, with the keys that the custodians signed, and was not ordered to leave.
func (v View) Stays(n RosterNode) bool {
	return slices.ContainsFunc(v.Members, func(m ViewMember) bool { return !m.Leaving && m.RosterNode.Equal(n) })
}

// ViewMessage is what a node signs with its identity key; nonce is the custodian's.
func ViewMessage(clusterID string, nonce []byte, v View) []byte {
	b := domain("view").text(clusterID).bytes(nonce).text(string(v.Node)).uint64(v.Index).bytes(v.Roster[:]).uint32(uint32(len(v.Members)))
	for _, m := range v.Members {
		b = b.node(m.RosterNode)
		if m.Leaving {
			b = b.text("leaving")
		} else {
			b = b.text("")
		}
	}
	return b
}

// Verifies reports whether a signature is of this node's identity key (ECDSA over SHA-256, ASN.1). It is for programs of custodians and no part of a command: what a
// parser accepts changes with its release.
func (n RosterNode) Verifies(message, signature []byte) bool {
	parsed, err := x509.ParsePKIXPublicKey(n.IdentityKey)
	key, ok := parsed.(*ecdsa.PublicKey)
	digest := sha256.Sum256(message)
	return err == nil && ok && ecdsa.VerifyASN1(key, digest[:], signature)
}

// Fingerprint is one SHA-256 over a node's name and both its keys, for people to compare.
func (n RosterNode) Fingerprint() Fingerprint { return sha256.Sum256(domain("node keys").node(n)) }
