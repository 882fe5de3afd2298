package fsm

import (
	"bytes"
	"time"
)

// Custodian is a member of a roster.
type Custodian struct {
	Name       CustodianName `cbor:"1,keyasint,omitempty"`
	Recipient  string        `cbor:"2,keyasint,omitempty"` // age1…, the target of the share at rest
	SigningKey []byte        `cbor:"3,keyasint,omitempty"` // Ed25519 public key, 32 bytes
	Declared   Declaration   `cbor:"4,keyasint,omitzero"`
}

// Roster says who holds shares, how many are needed, and to which nodes' HSM keys a custodian's program may encrypt a share.
// A custodian's share number is its place in Custodians, from 1.
type Roster struct {
	Version    uint32            `cbor:"1,keyasint,omitempty"` // from 1
	ClusterID  string            `cbor:"2,keyasint,omitempty"`
	Threshold  uint32            `cbor:"3,keyasint,omitempty"`
	Custodians []Custodian       `cbor:"4,keyasint,omitempty"`
	Nodes      []RosterNode      `cbor:"5,keyasint,omitempty"`
	Previous   [32]byte          `cbor:"6,keyasint,omitzero"` // hash of the version before; zero for the genesis roster
	Signatures []RosterSignature `cbor:"7,keyasint,omitempty"`
	// Dealing is the ceremony that dealt the shares, and Generation that of their master. Both are zero while the shares are those of the genesis.
	Dealing    CeremonyID    `cbor:"8,keyasint,omitempty"`
	Generation uint32        `cbor:"9,keyasint,omitempty"`
	Restart    time.Duration `cbor:"10,keyasint,omitempty"` // see RestartWithin
	Exception  string        `cbor:"11,keyasint,omitempty"` // why its custodians were chosen in spite of a Dependence
}

// RosterNode pins a node's keys: shares are encrypted to the one, and the other signs who belongs to the cluster.
type RosterNode struct {
	ID          NodeID `cbor:"1,keyasint,omitempty"`
	ExchangeKey []byte `cbor:"2,keyasint,omitempty"`
	IdentityKey []byte `cbor:"3,keyasint,omitempty"` // SubjectPublicKeyInfo, DER
}

// Equal reports whether name and keys are the same.
func (n RosterNode) Equal(o RosterNode) bool {
	return n.ID == o.ID && bytes.Equal(n.ExchangeKey, o.ExchangeKey) && bytes.Equal(n.IdentityKey, o.IdentityKey)
}

// RosterNode is a member as a roster names it.
func (n Node) RosterNode() RosterNode {
	return RosterNode{ID: n.ID, ExchangeKey: n.ExchangeKey, IdentityKey: n.IdentityKey}
}

// RosterSignature is an Ed25519 signature over RosterMessage(hash).
type RosterSignature struct {
	Custodian CustodianName `cbor:"1,keyasint,omitempty"`
	Signature []byte        `cbor:"2,keyasint,omitempty"`
}

// Purpose of a ceremony.
type Purpose string

const (
	PurposeGenesis Purpose = "genesis"
	PurposeUnseal  Purpose = "unseal"
	PurposeRoster  Purpose = "roster" // a new roster version with the same custodians and other nodes

	PurposeAppointment Purpose = "appointment"       // a new administrator, or approvers whose certificates have expired
	PurposeCustodians  Purpose = "change-custodians" // new shares of the same master
	PurposeRotation    Purpose = "rotate-master"     // shares of a new master
)

// Phase of a ceremony.
type Phase string

const (
	PhaseCommit      Phase = "commit"      // genesis: custodians commit to entropy and sign the roster
	PhaseReveal      Phase = "reveal"      // genesis: entropy goes, sealed, to the dealing node
	PhaseDeal        Phase = "deal"        // genesis: the dealing node deals
	PhaseAcknowledge Phase = "acknowledge" // genesis: custodians verify and acknowledge their shares
	PhaseShares      Phase = "shares"      // unseal, and before new shares are dealt: shares come in
	PhaseSign        Phase = "sign"        // roster: signatures come in
	PhaseDone        Phase = "done"
	PhaseAborted     Phase = "aborted"
)

// Ceremony is a replicated object: one at a time may be open for each purpose.
type Ceremony struct {
	ID        CeremonyID `cbor:"1,keyasint,omitempty"`
	Purpose   Purpose    `cbor:"2,keyasint,omitempty"`
	Phase     Phase      `cbor:"3,keyasint,omitempty"`
	StartedBy Actor      `cbor:"4,keyasint,omitempty"`
	StartedAt Time       `cbor:"5,keyasint,omitempty"`
	// StartedIndex is the index of the entry that opened it: a node that reported an unseal later has done its part.
	StartedIndex uint64 `cbor:"6,keyasint,omitempty"`
	ExpiresAt    Time   `cbor:"7,keyasint,omitempty"`
	EndedAt      Time   `cbor:"8,keyasint,omitempty"`
	Reason       string `cbor:"9,keyasint,omitempty"`  // of an abort
	Nonce        []byte `cbor:"10,keyasint,omitempty"` // 32 bytes
	Roster       Roster `cbor:"11,keyasint,omitzero"`  // genesis and roster: the proposed one; appointment: the one whose custodians decide

	// genesis
	Dealer           NodeID              `cbor:"12,keyasint,omitempty"`
	DealerBoot       string              `cbor:"13,keyasint,omitempty"`
	DealerCommitment []byte              `cbor:"14,keyasint,omitempty"` // SHA-256 commitment of the dealing HSM's random
	Steps            []CeremonyStep      `cbor:"15,keyasint,omitempty"`
	Commitments      []EntropyCommitment `cbor:"16,keyasint,omitempty"`
	Deal             *Deal               `cbor:"17,keyasint,omitempty"`

	// unseal
	Verdicts []ShareVerdict `cbor:"18,keyasint,omitempty"`
	Unsealed []NodeID       `cbor:"19,keyasint,omitempty"` // nodes that reported an unseal in this ceremony, in order

	Appointment *Appointment `cbor:"20,keyasint,omitempty"`
	Motive      string       `cbor:"21,keyasint,omitempty"` // why new shares are dealt
	Setting     Setting      `cbor:"22,keyasint,omitzero"`
}

// CeremonyStep is one line of a ceremony's minutes.
type CeremonyStep struct {
	At     Time   `cbor:"1,keyasint,omitempty"`
	Index  uint64 `cbor:"2,keyasint,omitempty"`
	Who    string `cbor:"3,keyasint,omitempty"`
	Action string `cbor:"4,keyasint,omitempty"`
	Detail string `cbor:"5,keyasint,omitempty"`
}

// EntropyCommitment is a custodian's part of a genesis. The entropy itself is never in the log.
type EntropyCommitment struct {
	Custodian       CustodianName `cbor:"1,keyasint,omitempty"`
	Commitment      []byte        `cbor:"2,keyasint,omitempty"` // 32 bytes, see CommitmentMessage
	Signature       []byte        `cbor:"3,keyasint,omitempty"`
	Revealed        bool          `cbor:"4,keyasint,omitempty"` // the dealing node holds the value and it matches
	Acknowledged    bool          `cbor:"5,keyasint,omitempty"` // the custodian verified and stored its share
	Acknowledgement []byte        `cbor:"6,keyasint,omitempty"` // its signature for that
	// Recipient is the custodian's post-quantum age recipient; empty if their program has none, or has not sent it yet.
	Recipient string `cbor:"7,keyasint,omitempty" level:"3"`
}

// Deal is what the dealing node published. The commitments hide the secret only computationally.
type Deal struct {
	Generation  uint32        `cbor:"1,keyasint,omitempty"`
	Commitments [][]byte      `cbor:"2,keyasint,omitempty"` // Feldman's threshold points, or see checkHashCommitments
	Shares      []SealedShare `cbor:"3,keyasint,omitempty"`
	Check       [][]byte      `cbor:"4,keyasint,omitempty"` // check values of the derived keys: wrap, wrap-export, bind
	Transcript  [32]byte      `cbor:"5,keyasint,omitzero"`  // hash that every custodian recomputes
	Backup      []byte        `cbor:"6,keyasint,omitempty"` // public backup key: MLKEM1024-P384, or an uncompressed P-384 point
	Former      []byte        `cbor:"7,keyasint,omitempty"` // of a new master, until it is in force: see Rotation
	Rewrapper   []byte        `cbor:"8,keyasint,omitempty"` // of a new master: see Rotation
}

// SealedShare is a share encrypted to its custodian's age recipient.
type SealedShare struct {
	Custodian  CustodianName `cbor:"1,keyasint,omitempty"`
	Ciphertext []byte        `cbor:"2,keyasint,omitempty"`
}

// ShareVerdict is what one node found of one custodian's share.
type ShareVerdict struct {
	Custodian CustodianName `cbor:"1,keyasint,omitempty"`
	Node      NodeID        `cbor:"2,keyasint,omitempty"`
	Accepted  bool          `cbor:"3,keyasint,omitempty"`
	Reason    string        `cbor:"4,keyasint,omitempty"`
	At        Time          `cbor:"5,keyasint,omitempty"`
	Index     uint64        `cbor:"6,keyasint,omitempty"`
	// Refusals counts those of this node in this ceremony, and Refusal is the reason of the last: a good share later does not take them out of the minutes.
	Refusals uint32 `cbor:"7,keyasint,omitempty"`
	Refusal  string `cbor:"8,keyasint,omitempty"`
}

// Master is a generation in force: what a node needs to verify shares and the recovered secret.
type Master struct {
	Generation  uint32     `cbor:"1,keyasint,omitempty"`
	Threshold   uint32     `cbor:"2,keyasint,omitempty"`
	Commitments [][]byte   `cbor:"3,keyasint,omitempty"`
	Check       [][]byte   `cbor:"4,keyasint,omitempty"`
	Since       Time       `cbor:"5,keyasint,omitempty"`
	Ceremony    CeremonyID `cbor:"6,keyasint,omitempty"`
	Backup      []byte     `cbor:"7,keyasint,omitempty"`  // what backups are encrypted to; only a threshold of custodians has the other half
	Rotation    *Rotation  `cbor:"8,keyasint,omitempty"`  // nil: it is the first
	Drills      []Drill    `cbor:"9,keyasint,omitempty"`  // since the shares were dealt
	Undone      []Undone   `cbor:"10,keyasint,omitempty"` // since it was made; at most MaxCeremonies
	Copied      NodeID     `cbor:"11,keyasint,omitempty"` // a node whose copy has got this master while the node itself ran

	// Of a post-quantum master: since when no new key is wrapped under a classical one, and the custodians' recipients in the roster's order.
	PostQuantumSince Time     `cbor:"12,keyasint,omitempty" level:"3"`
	Recipients       []string `cbor:"13,keyasint,omitempty" level:"3"`

	// Stolen is the last node that could have had this master and was removed as stolen.
	Stolen NodeID `cbor:"14,keyasint,omitempty" level:"7"`
}

// Undone is a change that was aborted after its shares had been dealt. Those shares open the master all the same.
type Undone struct {
	Ceremony   CeremonyID  `cbor:"1,keyasint,omitempty"`
	Threshold  uint32      `cbor:"2,keyasint,omitempty"`
	Custodians []Custodian `cbor:"3,keyasint,omitempty"`
}

// Setting is what the minutes of a ceremony need and the state would forget: how things were when it began.
type Setting struct {
	Roster uint32   `cbor:"1,keyasint,omitempty"` // version in force; 0: none
	Check  [][]byte `cbor:"2,keyasint,omitempty"` // of the master in force
	Nodes  []Node   `cbor:"3,keyasint,omitempty"` // with names, datacenters and the names of their devices only
	// Before and After are the lifecycle log before its first event, and after the entry that ended it.
	Before Head `cbor:"4,keyasint,omitzero"`
	After  Head `cbor:"5,keyasint,omitzero"`
}

// Head is a Tree as the state keeps it.
type Head struct {
	Size uint64   `cbor:"1,keyasint,omitempty"`
	Root [32]byte `cbor:"2,keyasint,omitzero"`
}
