package fsm

import (
	"cmp"
	"slices"
)

// A master key is post-quantum if an attacker who can compute discrete logarithms still cannot learn it. The commitments to such a key are
// hashes, and its shares and backups are encrypted with a hybrid of a classical and a post-quantum algorithm. The cryptography is in
// vault/custody/ceremony. This file has the rules that every replica enforces.

// Sizes in bytes.
const (
	mlkemKeySize = 1184 // an ML-KEM-768 encapsulation key
	// HybridBackupKeySize is the size of an MLKEM1024-P384 public key.
	HybridBackupKeySize = 1568 + backupKeySize
	// SecretCommitmentSize is the size of the commitment to the shared secret, which is a SHA-384 hash. ShareCommitmentSize is the size of
	// the commitment to one share: a SHA-384 hash, followed by the Ed25519 key that verifies drills of that share.
	SecretCommitmentSize = 48
	ShareCommitmentSize  = 48 + signingKeySize
	maxHybridRecipient   = 2048 // a post-quantum age recipient (age1pq…) has 1959 characters
	maxNodeSignature     = 80   // an ECDSA signature on P-256, in DER encoding
)

// HybridKey is a node's ML-KEM-768 public key. It is used together with the node's classical exchange key, for hybrid encryption. The node
// signs it with its identity key, so rosters do not need to list it.
type HybridKey struct {
	Key       []byte `cbor:"1,keyasint,omitempty"`
	Signature []byte `cbor:"2,keyasint,omitempty"` // the node's signature over HybridKeyMessage
}

// HybridKeyMessage is what a node signs to publish its ML-KEM key.
func HybridKeyMessage(n RosterNode, key []byte) []byte {
	return domain("hybrid key").node(n).bytes(key)
}

// SignedBy reports whether the key is well formed, and signed by the given node.
func (h HybridKey) SignedBy(n RosterNode) bool {
	return len(h.Key) == mlkemKeySize && len(h.Signature) <= maxNodeSignature && n.Verifies(HybridKeyMessage(n, h.Key), h.Signature)
}

func (n Node) checkHybridKey() error {
	if len(n.Hybrid.Key)+len(n.Hybrid.Signature) > 0 && !n.Hybrid.SignedBy(n.RosterNode()) {
		return invalid("the post-quantum key of node %s is malformed, or not signed with the node's identity key", n.ID)
	}
	return nil
}

// PublishHybridKey records a node's ML-KEM key.
type PublishHybridKey struct {
	Node NodeID    `cbor:"1,keyasint,omitempty"`
	Key  HybridKey `cbor:"2,keyasint,omitzero"`
}

func (c PublishHybridKey) by(_ *State, from NodeID) bool { return c.Node == from }

// apply stores the node's ML-KEM key without emitting an event. No event is needed, because this key grants no right. It also decrypts
// nothing without the node's exchange key, which the custodians have signed.
func (c PublishHybridKey) apply(x *execution) error {
	n, known := x.state.Node(c.Node)
	if !known {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	n.Hybrid = c.Key
	if err := cmp.Or(validSize("the node's post-quantum key", c.Key.Key, mlkemKeySize, mlkemKeySize), n.checkHybridKey()); err != nil {
		return err
	}
	x.state.nodes.Set(n.ID, &n)
	return nil
}

// IsPostQuantum reports whether the master key resists an attacker who can compute discrete logarithms.
func (m Master) IsPostQuantum() bool { return len(m.Backup) == HybridBackupKeySize }

// IsPostQuantum reports whether the deal distributes the shares of a post-quantum master key.
func (d Deal) IsPostQuantum() bool { return Master{Backup: d.Backup}.IsPostQuantum() }

// Hybrid reports whether every custodian of the next roster has published a post-quantum recipient (a public key to which their share can
// be encrypted). A new master key is post-quantum if and only if they all have. Otherwise it is classical, so that a custodian with an
// older program can still take part.
func (c Ceremony) Hybrid() bool {
	return len(c.Commitments) == len(c.Roster.Custodians) &&
		!slices.ContainsFunc(c.Commitments, func(e EntropyCommitment) bool { return e.Recipient == "" })
}

// DealsPostQuantum reports whether the shares that a ceremony distributes must be those of a post-quantum master key. A ceremony that only
// changes the custodians keeps the current master key, so its shares are post-quantum exactly if that key is.
func (c Ceremony) DealsPostQuantum(inForce Master) bool {
	if c.Purpose == PurposeCustodians {
		return inForce.IsPostQuantum()
	}
	return c.Hybrid()
}

// RecipientMessage returns the message that a custodian signs to publish their post-quantum recipient. The recipient is published
// separately because it does not fit on the custodian's card, which has their other public keys.
func RecipientMessage(c CeremonyID, nonce []byte, who CustodianName, recipient string) []byte {
	return domain("hybrid recipient").text(string(c)).bytes(nonce).text(string(who)).text(recipient)
}

// checkRecipient verifies the post-quantum recipient that a custodian has sent. If the current master key is post-quantum, the custodian
// must send a recipient. Otherwise the ceremony could replace that key with a classical master key.
func (c CommitEntropy) checkRecipient(s *State, open Ceremony) error {
	if m, _ := s.Master(); c.Recipient == "" && m.IsPostQuantum() {
		return refuse(CodeUnsupported, "the master key is post-quantum, and the program of custodian %s is too old for that: upgrade it",
			clip(string(c.Custodian)))
	} else if c.Recipient == "" {
		return nil
	}
	return cmp.Or(validText("a custodian's post-quantum recipient", c.Recipient, maxHybridRecipient),
		checkSignature(open.Roster, c.Custodian, RecipientMessage(open.ID, open.Nonce, c.Custodian, c.Recipient), c.RecipientSignature))
}

// A share of a post-quantum master key can be encrypted only after its custodian has published a recipient. But a change of custodians has
// no phase in which every custodian sends a message before the shares are dealt. The deal is therefore first published without the shares
// of new custodians, and the dealing node adds each missing share when its custodian has published a recipient. In this way no custodian
// has to run their command a second time.

// knownRecipient returns the post-quantum recipient of a custodian in the current roster, or "" for anyone else.
func (s *State) knownRecipient(who Custodian) string {
	roster, _ := s.Roster()
	if i := slices.IndexFunc(roster.Custodians, who.Equal); i >= 0 && i < len(s.master.Recipients) {
		return s.master.Recipients[i]
	}
	return ""
}

// isFromNewCustodian reports whether the command publishes the recipient of a new custodian. That is the command's meaning when the
// ceremony is a change of custodians and the master key is post-quantum.
func (c CommitEntropy) isFromNewCustodian(s *State) bool {
	m, _ := s.Master()
	return c.purpose(s) == PurposeCustodians && m.IsPostQuantum()
}

func (c CommitEntropy) recordNewRecipient(x *execution) error {
	open, err := x.inPhase(c.Ceremony, PurposeCustodians, PhaseAcknowledge)
	if err != nil {
		return err
	}
	if err := c.checkRecipient(x.state, open); err != nil {
		return err
	}
	x.result.Ceremony = open.ID
	if i := open.commitmentOf(c.Custodian); open.Commitments[i].Recipient == "" {
		open.Commitments = slices.Clone(open.Commitments)
		open.Commitments[i].Recipient = c.Recipient
		open.note(x, string(c.Custodian), x.deed.Action, "custodian="+string(c.Custodian), PhaseAcknowledge)
	}
	return nil
}

// CustodiansWithoutShare lists the custodians whose shares have not been added to the published deal yet.
func (c Ceremony) CustodiansWithoutShare() (all []EntropyCommitment) {
	if c.Phase != PhaseAcknowledge || c.Deal == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Commitments), func(e EntropyCommitment) bool {
		return slices.ContainsFunc(c.Deal.Shares, func(s SealedShare) bool { return s.Custodian == e.Custodian })
	})
}

// addLateShares adds the shares of new custodians to a published deal, and leaves the rest of the deal unchanged.
func (c PublishDeal) addLateShares(x *execution, open Ceremony) error {
	if err := checkDealer(open, c.Boot); err != nil {
		return err
	}
	deal := *open.Deal
	deal.Shares = slices.Concat(deal.Shares, c.Deal.Shares)
	if c.Deal.Transcript != deal.Transcript || len(c.Deal.Shares) == 0 {
		return invalid("these are not further shares of the published deal")
	}
	if err := validShares(deal.Shares, open.Roster, true); err != nil {
		return err
	}
	open.Deal = &deal
	open.note(x, "", x.deed.Action, "custodian="+string(c.Deal.Shares[0].Custodian), PhaseAcknowledge)
	return nil
}

// checkHashCommitments checks the commitments of a post-quantum deal: first a commitment to the secret, and then one for each share.
func checkHashCommitments(commitments [][]byte, r Roster) error {
	if len(commitments) != 1+len(r.Custodians) {
		return invalid("a post-quantum deal for %d custodians needs one commitment more, not %d", len(r.Custodians), len(commitments))
	}
	err := validSize("the commitment to the secret", commitments[0], SecretCommitmentSize, SecretCommitmentSize)
	for _, c := range commitments[1:] {
		err = cmp.Or(err, validSize("the commitment to a share", c, ShareCommitmentSize, ShareCommitmentSize))
	}
	return err
}

// notePostQuantum fills in the fields that only a post-quantum master key has: since when the cluster has had such a key, and the
// custodians' recipients. c is the ceremony that puts m in force, and before is the previous record of the master key, or nil.
func (m *Master) notePostQuantum(c Ceremony, before *Master) {
	if !m.IsPostQuantum() {
		return
	}
	if m.PostQuantumSince = m.Since; before != nil && before.IsPostQuantum() {
		m.PostQuantumSince = before.PostQuantumSince
	}
	for _, who := range c.Roster.Custodians {
		m.Recipients = append(m.Recipients, c.Commitments[c.commitmentOf(who.Name)].Recipient)
	}
}
