package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// This file has the rules for a key that is moved from another vault. See "Moved keys" in DESIGN.md.

// Actions of a move.
const (
	ActionProve         Action = "key.prove"
	actionCompleteMove  Action = "key.complete-move"
	actionAllowRotation Action = "key.allow-rotation"
)

// MoveSample is the only message that an unproved version encrypts, signs or MACs. It is also the context for a derived key.
const MoveSample = "conclave move sample"

// Limits of a move, in bytes. Each moved key keeps a source, and each of its versions keeps a witness.
const (
	maxSource  = 512
	maxWitness = 256
)

// Move records where a key was moved from.
type Move struct {
	Source   string `cbor:"1,keyasint,omitempty"` // identifies the key in the other vault
	Complete bool   `cbor:"2,keyasint,omitempty"` // see CompleteMove
}

// Proof says whether a moved version was seen to agree with its source. The numbers are stored.
type Proof uint8

// The values of a Proof.
const (
	ProofNone    Proof = 0 // the version was not moved
	ProofOpen    Proof = 1
	ProofPassed  Proof = 2
	ProofFailed  Proof = 3
	ProofTrimmed Proof = 4 // the source no longer had the version, so only its number is here
)

var proofNames = map[Proof]string{ProofOpen: "open", ProofPassed: "passed", ProofFailed: "failed", ProofTrimmed: "trimmed"}

// String is the word that the API and the lifecycle log use. It is empty for ProofNone.
func (p Proof) String() string { return proofNames[p] }

// Unproved reports whether the version was moved, and has not passed its proof. No state makes such a version usable.
func (v *KeyVersion) Unproved() bool { return v.Proof != ProofNone && v.Proof != ProofPassed }

// OnTrial reports whether the key was moved and does not rotate yet, so that its source still has every version.
func (k *Key) OnTrial() bool { return k.Move != nil && k.NoRotation }

// AllowRotationCommand is the command line that ends a key's trial.
func AllowRotationCommand(name KeyName) string {
	return suggest.Command("conclave key allow-rotation %s --from-vault ADDRESS/MOUNT", name)
}

// WhyUnusable explains a refusal to use an unproved version.
func (p Proof) WhyUnusable() string {
	switch p {
	case ProofFailed:
		return "the key version gave another result than the vault that it was moved from, and can never be used"
	case ProofTrimmed:
		return "the key version was trimmed before the key was moved here, so its material is gone"
	}
	return "the key version has not been compared with the vault that it was moved from: run the move again (conclave key import --from-vault)"
}

// checkMovable refuses settings that would activate or end a moved version by themselves, and keys of special kinds.
func (c CreateKey) checkMovable(x *execution, from origin) error {
	if from.source == "" {
		return nil
	}
	if c.dated() || c.Issues != "" || c.Tang != nil || c.Wallet != nil {
		return invalid("only an ordinary key without dates of activation and deactivation can be moved from another vault")
	}
	if class := x.state.Classes().Record(c.Class); class != nil && class.OriginatorPeriod != 0 {
		return refuse(CodeConflict, "class %s does not fit key %s: %s", class.Name, c.Name, whyTrialNeedsNoPeriod(c.Name))
	}
	return nil
}

func whyTrialNeedsNoPeriod(name KeyName) string {
	return "a moved key does not rotate, so the originator period would deactivate its primary version without a successor; " +
		"keep it in a class without that period until you end its trial (" + AllowRotationCommand(name) + ")"
}

// checkSource checks the source and the number of a moved version that is to follow the version last.
func (o origin) checkSource(last Version) error {
	switch {
	case o.source == "" && o.number == 0:
		return nil
	case o.source == "" || o.number == 0:
		return invalid("a moved version needs both its source and its number there")
	case o.number > MaxVersions:
		return refuse(CodeLimit, "the version has the number %d, and a key has at most %d versions", o.number, MaxVersions)
	case o.number <= last:
		return refuse(CodeVersionConflict, "the key has version %d already: read it again", o.number)
	}
	return validText("the source", o.source, maxSource)
}

// CheckSource refuses an imported version from another source than the key's. A version that is imported by hand has the source "". It
// would take a number that the key's source may give to other material.
func (k *Key) CheckSource(source string) error {
	switch {
	case source == "" && k.OnTrial():
		return invalid("key %s was moved from another vault, and gets its next versions from there: run the move again "+
			"(conclave key import --from-vault), or end its trial (%s)", k.Name, AllowRotationCommand(k.Name))
	case source != "" && (k.Move == nil || k.Move.Source != source):
		return refuse(CodeExists, "key %s exists, and was not moved from that source: move into another folder", k.Name)
	}
	return nil
}

// withTrimmed fills the numbers before next with versions that have no material. It also returns the event's detail about them.
func (k Key) withTrimmed(x *execution, next Version) (Key, string) {
	first := Version(len(k.Versions) + 1)
	if next <= first {
		return k, ""
	}
	k.Versions = slices.Clip(k.Versions)
	for n := first; n < next; n++ {
		k.Versions = append(k.Versions, KeyVersion{
			Version: n, State: StateDestroyed, CreatedAt: x.state.now, ChangedAt: x.state.now, ChangedIndex: x.index,
			Imported: true, Proof: ProofTrimmed,
		})
	}
	return k, fmt.Sprintf(" trimmed=%d-%d", first, next-1)
}

// checkProvable returns why a version cannot be proved now, or nil.
func (k *Key) checkProvable(v *KeyVersion) error {
	switch {
	case v.Proof == ProofNone:
		return refuse(CodeState, "key %s version %d was not moved from another vault, so it needs no proof", k.Name, v.Version)
	case v.Proof != ProofOpen:
		return refuse(CodeState, "the proof of key %s version %d is recorded as %s, and is not repeated", k.Name, v.Version, v.Proof)
	case v.State != StatePreActive:
		return refuse(CodeState, "key %s version %d is %s, so it cannot be proved", k.Name, v.Version, v.State)
	case k.stopped():
		return refuse(CodeState, "key %s is suspended, and a proved version would make it usable again: "+
			"check with the person who suspended it, and resume it first (conclave key resume)", k.Name)
	}
	return nil
}

// PermitProof decides whether a version may do op on MoveSample. A lockdown, a hold and a compromised duplicate stop that like any other
// use. A class's approval of each use does not apply, because the caller chooses nothing of the input.
func (s *State) PermitProof(op Action, k *Key, v KeyVersion) Permission {
	if err := k.checkProvable(&v); err != nil {
		return denyUse(CodeState, "%s", err)
	}
	v.State, v.Proof = StateActive, ProofPassed
	p := s.Permit(op, k, v, "")
	p.Approval = false
	return p
}

// RecordProof records whether a moved version agrees with its source. No node can reach the source, so this is the caller's statement.
type RecordProof struct {
	Name    KeyName `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Passed  bool    `cbor:"3,keyasint,omitempty"`
	Witness string  `cbor:"4,keyasint,omitempty"` // see KeyVersion
}

func (c RecordProof) key() KeyName { return c.Name }

// apply activates a version that has passed. It asks for no approval, because the version's import had those of an active version.
func (c RecordProof) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	v, found := k.Version(c.Version)
	if !found {
		return refuse(CodeNotFound, "key %s has no version %d", k.Name, c.Version)
	}
	if err := cmp.Or(validText("the witness", c.Witness, maxWitness), k.checkProvable(&v)); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	v.Proof, v.Witness = ProofFailed, c.Witness
	if c.Passed {
		v.Proof = ProofPassed
		v = changed(v, ChangeKey{Action: ActionActivate}, StateActive, x.index, x.state.now)
	}
	k.Versions = slices.Clone(k.Versions)
	k.Versions[v.Version-1] = v
	if c.Passed && v.Version > k.Primary {
		k.makePrimary(x, v.Version)
	}
	x.state.setKey(k)
	x.result.KeyID, x.result.Version = k.ID, v.Version
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version,
		From: StatePreActive.String(), To: v.State.String(), Detail: "proof=" + v.Proof.String(),
	})
	return nil
}

// firstUnproved returns the first version that has material and has not passed its proof, or nil.
func (k *Key) firstUnproved() *KeyVersion {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.Unproved() && v.State < StateDestroying {
			return v
		}
	}
	return nil
}

// CompleteMove records that all versions of a moved key were proved, and that its source's minimum versions were set here. A later run of
// the move therefore leaves the versions' states alone.
type CompleteMove struct {
	Name KeyName `cbor:"1,keyasint,omitempty"`
}

func (c CompleteMove) key() KeyName { return c.Name }

func (c CompleteMove) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	x.result.KeyID = k.ID
	switch v := k.firstUnproved(); {
	case k.Move == nil:
		return refuse(CodeState, "key %s was not moved from another vault", k.Name)
	case k.Move.Complete:
		return nil
	case v != nil:
		return refuse(CodeState, "key %s version %d: %s", k.Name, v.Version, v.Proof.WhyUnusable())
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.Move = &Move{Source: k.Move.Source, Complete: true}
	x.state.setKey(k)
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID)})
	return nil
}

// AllowRotation permanently clears Key.NoRotation. A key takes no imported version after its first rotation, so the caller must state the
// last version of the key's other holder, or that they did not ask.
type AllowRotation struct {
	Name          KeyName `cbor:"1,keyasint,omitempty"`
	SourceVersion Version `cbor:"2,keyasint,omitempty"`
	SourceGone    bool    `cbor:"3,keyasint,omitempty"`
}

func (c AllowRotation) key() KeyName { return c.Name }

func (c AllowRotation) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if err := cmp.Or(k.changeable(), c.check(&k)); err != nil {
		return err
	}
	x.result.KeyID = k.ID
	if !k.NoRotation {
		return nil
	}
	if err := x.demand(k.Class, x.deed.Action); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.NoRotation = false
	x.state.setKey(k)
	detail := fmt.Sprintf("source_version=%d", c.SourceVersion)
	if c.SourceGone {
		detail = "source_gone=true"
	}
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Detail: detail})
	return nil
}

func (c AllowRotation) check(k *Key) error {
	switch last, v := k.Versions[len(k.Versions)-1].Version, k.firstUnproved(); {
	case k.Kind().Rotation == RotatesNever:
		return k.errNoRotation()
	case c.SourceGone == (c.SourceVersion != 0):
		return invalid("give either the latest version that the key's other holder has, or state that the source is gone")
	case c.SourceGone || !k.NoRotation:
		return nil
	case c.SourceVersion != last:
		return refuse(CodeConflict, "the last version of key %s is %d here, and %d in its source: "+
			"run the move again first (conclave key import --from-vault)", k.Name, last, c.SourceVersion)
	case v != nil:
		return refuse(CodeState, "key %s version %d: %s", k.Name, v.Version, v.Proof.WhyUnusable())
	}
	return nil
}
