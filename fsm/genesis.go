package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"
)

// CommitmentMessage is what a custodian signs when it commits to its entropy.
func CommitmentMessage(c CeremonyID, nonce []byte, who CustodianName, commitment []byte) []byte {
	return domain("entropy commitment").text(string(c)).bytes(nonce).text(string(who)).bytes(commitment)
}

// AcknowledgementMessage is what a custodian signs when its share verified and is stored.
func AcknowledgementMessage(c CeremonyID, who CustodianName, transcript [32]byte) []byte {
	return domain("share acknowledgement").text(string(c)).text(string(who)).bytes(transcript[:])
}

// StartGenesis opens the genesis ceremony.
type StartGenesis struct {
	ID               CeremonyID    `cbor:"1,keyasint,omitempty"`
	Nonce            []byte        `cbor:"2,keyasint,omitempty"`
	Roster           Roster        `cbor:"3,keyasint,omitzero"` // version 1, without signatures
	Dealer           NodeID        `cbor:"4,keyasint,omitempty"`
	DealerBoot       string        `cbor:"5,keyasint,omitempty"`
	DealerCommitment []byte        `cbor:"6,keyasint,omitempty"`
	TTL              time.Duration `cbor:"7,keyasint,omitempty"`
}

// What commands are about, for expire.
func (StartGenesis) purpose(*State) Purpose { return PurposeGenesis }

// apply opens the ceremony: the roster, and the dealing node's commitment to its HSM's random before any custodian
// shows anything.
func (c StartGenesis) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	started, err := x.newCeremony(c.ID, PurposeGenesis, x.entry.Actor, c.Nonce, c.TTL)
	if err != nil {
		return err
	}
	started.Phase, started.Roster = PhaseCommit, c.Roster
	started.Dealer, started.DealerBoot, started.DealerCommitment = c.Dealer, c.DealerBoot, c.DealerCommitment
	started.begin(x, fmt.Sprintf("dealer=%s threshold=%d custodians=%d", c.Dealer, c.Roster.Threshold, len(c.Roster.Custodians))+c.Roster.excused())
	return nil
}

func (c StartGenesis) check(x *execution) error {
	if x.state.master != nil {
		return refuse(CodeExists, "a master key already exists (generation %d); custodians can replace it with: conclave ceremony rotate-master",
			x.state.master.Generation)
	}
	if err := c.Roster.checkFirst(x); err != nil {
		return err
	}
	if _, ok := x.state.nodes.Get(c.Dealer); !ok {
		return refuse(CodeNotFound, "the dealing node %q is not a member", clip(string(c.Dealer)))
	}
	if err := validBoot(c.DealerBoot); err != nil {
		return err
	}
	return validSize("the dealing node's commitment", c.DealerCommitment, hashSize, hashSize)
}

func validBoot(boot string) error {
	if !isName(boot, maxShort) {
		return invalid("boot id %q is not valid", clip(boot))
	}
	return nil
}

func (r Roster) checkFirst(x *execution) error {
	if err := ValidRoster(r); err != nil {
		return err
	}
	switch {
	case r.Version != 1 || r.Previous != [32]byte{} || len(r.Signatures) > 0 || r.Dealing != "" || r.Generation != 0:
		return invalid("the genesis roster must be version 1, with no predecessor and no signatures")
	case r.ClusterID != x.state.cluster.ID:
		return invalid("the roster belongs to cluster %q, not %s", clip(r.ClusterID), x.state.cluster.ID)
	case r.Threshold < 2 && !x.state.cluster.Dev:
		// With a threshold of 1 every share is the secret itself: no knowledge is split.
		return invalid("a threshold of %d would let one custodian decrypt everything alone: use at least 2", r.Threshold)
	case len(r.Nodes) != len(x.state.Eligible()):
		return refuse(CodeConflict, "the roster has %d nodes and the cluster %d: read the nodes again", len(r.Nodes), len(x.state.Eligible()))
	}
	return cmp.Or(r.membersOnly(x), r.independent())
}

// CommitEntropy is a custodian's commitment and signature over the roster; two Ed25519 signatures that every replica verifies.
type CommitEntropy struct {
	Ceremony        CeremonyID    `cbor:"1,keyasint,omitempty"`
	Custodian       CustodianName `cbor:"2,keyasint,omitempty"`
	Commitment      []byte        `cbor:"3,keyasint,omitempty"`
	Signature       []byte        `cbor:"4,keyasint,omitempty"` // over CommitmentMessage(ceremony, nonce, custodian, commitment)
	RosterSignature []byte        `cbor:"5,keyasint,omitempty"` // over RosterMessage(roster hash); of a genesis only

	// Recipient is the custodian's post-quantum age recipient, and RecipientSignature is over RecipientMessage.
	Recipient          string `cbor:"6,keyasint,omitempty" level:"3"`
	RecipientSignature []byte `cbor:"7,keyasint,omitempty" level:"3"`
}

func (c CommitEntropy) purpose(s *State) Purpose { return s.Ceremonies().dealing(c.Ceremony) }

// apply takes a custodian's commitment and its signature over the roster. The phase ends with the last one.
func (c CommitEntropy) apply(x *execution) error {
	if c.isFromNewCustodian(x.state) {
		return c.recordNewRecipient(x)
	}
	open, err := x.inPhase(c.Ceremony, c.purpose(x.state), PhaseCommit)
	if err != nil {
		return err
	}
	if err := validSize("the commitment", c.Commitment, hashSize, hashSize); err != nil {
		return err
	}
	message := CommitmentMessage(open.ID, open.Nonce, c.Custodian, c.Commitment)
	if err := checkSignature(open.Roster, c.Custodian, message, c.Signature); err != nil {
		return err
	}
	if err := checkSignature(open.Roster, c.Custodian, RosterMessage(RosterHash(open.Roster)), c.RosterSignature); err != nil && open.Purpose == PurposeGenesis {
		return err
	}
	if err := c.checkRecipient(x.state, open); err != nil {
		return err
	}
	if i := open.commitmentOf(c.Custodian); i >= 0 {
		return c.sameAs(x, open, open.Commitments[i])
	}
	open.addCommitment(x, c)
	return nil
}

// sameAs: one who lost the answer may commit again to the same; nobody changes what others may have seen.
func (c CommitEntropy) sameAs(x *execution, open Ceremony, have EntropyCommitment) error {
	if !bytes.Equal(have.Commitment, c.Commitment) {
		return refuse(CodeConflict, "custodian %s has committed to another value", c.Custodian)
	}
	x.result.Ceremony = open.ID
	return nil
}

func (open Ceremony) addCommitment(x *execution, c CommitEntropy) {
	open.Commitments = append(slices.Clip(open.Commitments), EntropyCommitment{
		Custodian: c.Custodian, Commitment: c.Commitment, Signature: c.Signature, Recipient: c.Recipient,
	})
	if open.Purpose == PurposeGenesis { // any later roster is signed by the custodians before it
		open.Roster.Signatures = append(slices.Clip(open.Roster.Signatures), RosterSignature{Custodian: c.Custodian, Signature: c.RosterSignature})
	}
	next := PhaseCommit
	if len(open.Commitments) == len(open.Roster.Custodians) {
		next = PhaseReveal
	}
	open.note(x, string(c.Custodian), x.deed.Action, fmt.Sprintf("custodian=%s commitment=%x", c.Custodian, c.Commitment), next)
}

// RecordReveal is the dealing node's word that the custodian's value came and matches its commitment (or does not: the
// ceremony is aborted with Reason).
type RecordReveal struct {
	Ceremony  CeremonyID    `cbor:"1,keyasint,omitempty"`
	Custodian CustodianName `cbor:"2,keyasint,omitempty"`
	Matches   bool          `cbor:"3,keyasint,omitempty"`
	Reason    string        `cbor:"4,keyasint,omitempty"`
	// Boot must be the ceremony's DealerBoot: the value lives in that process only, so no other can have compared it.
	Boot string `cbor:"5,keyasint,omitempty"`
}

func (c RecordReveal) by(s *State, from NodeID) bool { return s.deals(from, c.Ceremony) }
func (c RecordReveal) purpose(s *State) Purpose      { return s.Ceremonies().dealing(c.Ceremony) }

// apply is the dealing node's word; a value that does not match its commitment ends the ceremony, because what was
// dealt then could be steered.
func (c RecordReveal) apply(x *execution) error {
	open, err := x.inPhase(c.Ceremony, c.purpose(x.state), PhaseReveal)
	if err != nil {
		return err
	}
	if err := checkDealer(open, c.Boot); err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	i := open.commitmentOf(c.Custodian)
	switch {
	case i < 0:
		return refuse(CodeNotFound, "no custodian %q in this ceremony", clip(string(c.Custodian)))
	case !c.Matches:
		open.abort(x, fmt.Sprintf("the value of custodian %s does not match its commitment: %s", c.Custodian, c.Reason))
	case open.Commitments[i].Revealed:
		x.result.Ceremony = open.ID
	default:
		open.addReveal(x, i)
	}
	return nil
}

// checkDealer: the values live in one process of one node. Another process of it has lost them and must abort.
func checkDealer(open Ceremony, boot string) error {
	if boot != open.DealerBoot {
		return refuse(CodeConflict, "process %q of node %s is not the one that started dealing: abort the ceremony and start again",
			clip(boot), open.Dealer)
	}
	return nil
}

func (open Ceremony) addReveal(x *execution, i int) {
	open.Commitments = slices.Clone(open.Commitments)
	open.Commitments[i].Revealed = true
	next := PhaseReveal
	if !slices.ContainsFunc(open.Commitments, func(e EntropyCommitment) bool { return !e.Revealed }) {
		next = PhaseDeal
	}
	open.note(x, "", x.deed.Action, "custodian="+string(open.Commitments[i].Custodian), next)
}

// PublishDeal ends the deal phase.
type PublishDeal struct {
	Ceremony CeremonyID `cbor:"1,keyasint,omitempty"`
	Deal     Deal       `cbor:"2,keyasint,omitzero"`
	Boot     string     `cbor:"3,keyasint,omitempty"` // must be the ceremony's DealerBoot
}

func (c PublishDeal) by(s *State, from NodeID) bool { return s.deals(from, c.Ceremony) }
func (c PublishDeal) purpose(s *State) Purpose      { return s.Ceremonies().dealing(c.Ceremony) }

func (c PublishDeal) apply(x *execution) error {
	if open, _ := x.state.Ceremonies().Get(c.Ceremony); len(open.CustodiansWithoutShare()) > 0 {
		return c.addLateShares(x, open)
	}
	open, err := x.inPhase(c.Ceremony, c.purpose(x.state), PhaseDeal)
	if err != nil {
		return err
	}
	if err := checkDealer(open, c.Boot); err != nil {
		return err
	}
	inForce, _ := x.state.Master()
	postQuantum := open.DealsPostQuantum(inForce)
	if err := validDeal(c.Deal, open.Roster, max(open.Roster.Generation, 1), postQuantum); err != nil {
		return err
	}
	if err := validShares(c.Deal.Shares, open.Roster, postQuantum && !open.Hybrid()); err != nil {
		return err
	}
	if err := c.Deal.continues(x.state.master, open.Purpose); err != nil {
		return err
	}
	open.Deal = &c.Deal
	open.note(x, "", x.deed.Action, fmt.Sprintf("generation=%d transcript=%x", c.Deal.Generation, c.Deal.Transcript), PhaseAcknowledge)
	return nil
}

// validDeal checks the form; whether the shares fit the commitments is for the custodians' programs to find, and to say.
func validDeal(d Deal, r Roster, generation uint32, postQuantum bool) error {
	switch {
	case d.Generation != generation:
		return invalid("the deal is for generation %d, not %d", d.Generation, generation)
	case len(d.Commitments) != int(r.Threshold) && !postQuantum:
		return invalid("a deal for a threshold of %d needs that many commitments, not %d", r.Threshold, len(d.Commitments))
	case len(d.Check) != 3:
		return invalid("a deal needs the check values of three keys, not %d", len(d.Check))
	case d.Transcript == [32]byte{}:
		return invalid("the deal has no transcript")
	}
	size, form := backupKeySize, error(nil)
	if postQuantum {
		size, form = HybridBackupKeySize, checkHashCommitments(d.Commitments, r)
	}
	if err := cmp.Or(validSize("the backup key", d.Backup, size, size), form); err != nil {
		return err
	}
	for _, p := range d.Commitments {
		if err := validSize("a commitment of the deal", p, 1, maxPoint); err != nil {
			return err
		}
	}
	for _, v := range d.Check {
		if err := validSize("a check value", v, 1, maxCheck); err != nil {
			return err
		}
	}
	return nil
}

// validShares demands one for each custodian, unless the deal may be partial.
func validShares(shares []SealedShare, r Roster, partial bool) error {
	seen := make(map[CustodianName]bool, len(shares))
	for _, s := range shares {
		if indexOfCustodian(r.Custodians, s.Custodian) < 0 || seen[s.Custodian] {
			return invalid("there is a share for %q, who is not a custodian or already has a share", clip(string(s.Custodian)))
		}
		if err := validSize("a sealed share", s.Ciphertext, 1, maxShare); err != nil {
			return err
		}
		seen[s.Custodian] = true
	}
	if len(seen) != len(r.Custodians) && !partial {
		return invalid("%d shares for %d custodians", len(seen), len(r.Custodians))
	}
	return nil
}

// AcknowledgeShare is a custodian's signed word that its share verifies and is stored. The last one puts the roster and the
// master generation in force.
type AcknowledgeShare struct {
	Ceremony  CeremonyID    `cbor:"1,keyasint,omitempty"`
	Custodian CustodianName `cbor:"2,keyasint,omitempty"`
	Signature []byte        `cbor:"3,keyasint,omitempty"` // over AcknowledgementMessage(ceremony, custodian, transcript)
}

func (c AcknowledgeShare) purpose(s *State) Purpose { return s.Ceremonies().dealing(c.Ceremony) }

// apply: the last one puts the roster and the master in force.
func (c AcknowledgeShare) apply(x *execution) error {
	open, err := x.inPhase(c.Ceremony, c.purpose(x.state), PhaseAcknowledge)
	if err != nil {
		return err
	}
	message := AcknowledgementMessage(open.ID, c.Custodian, open.Deal.Transcript)
	if err := checkSignature(open.Roster, c.Custodian, message, c.Signature); err != nil {
		return err
	}
	i := open.commitmentOf(c.Custodian)
	if open.Commitments[i].Acknowledged {
		x.result.Ceremony = open.ID
		return nil
	}
	if slices.ContainsFunc(open.CustodiansWithoutShare(), func(e EntropyCommitment) bool { return e.Custodian == c.Custodian }) {
		return refuse(CodeCeremony, "custodian %s has no share yet", c.Custodian)
	}
	open.Commitments = slices.Clone(open.Commitments)
	open.Commitments[i].Acknowledged, open.Commitments[i].Acknowledgement = true, c.Signature
	open = open.note(x, string(c.Custodian), x.deed.Action, "custodian="+string(c.Custodian), PhaseAcknowledge)
	if !slices.ContainsFunc(open.Commitments, func(e EntropyCommitment) bool { return !e.Acknowledged }) {
		open.putInForce(x)
	}
	return nil
}
