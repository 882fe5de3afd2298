package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// Rotation is the way from the former generation of the master to the one in force. Keys are rewrapped, a backup is saved, and then every node erases the former one.
type Rotation struct {
	From uint32 `cbor:"1,keyasint,omitempty"` // the former generation
	// Former are its three keys, encrypted under the master in force: the new shares alone open every key, at each moment of the rotation. Nil once no key needs it.
	Former   []byte   `cbor:"2,keyasint,omitempty"`
	Check    [][]byte `cbor:"3,keyasint,omitempty"` // its check values
	Versions uint64   `cbor:"4,keyasint,omitempty"` // how many were wrapped under it
	// Begun is the index of the first rewrapping: from then on the former generation alone serves nobody. Last is that of the latest one, or of new shares.
	Begun uint64 `cbor:"5,keyasint,omitempty"`
	Last  uint64 `cbor:"6,keyasint,omitempty"`
	By    NodeID `cbor:"7,keyasint,omitempty"` // who rewrapped last
	// Retired is the index of the order to erase the former generation, and Destruction how far that has come.
	Retired     uint64      `cbor:"8,keyasint,omitempty"`
	Destruction Destruction `cbor:"9,keyasint,omitzero"`
	// Rewrapper is an Ed25519 public key that follows from the master in force. It signs every rewrapping: a node's disk and PIN are not enough to replace a key.
	Rewrapper []byte `cbor:"10,keyasint,omitempty"`
	// Exposure is that of the former generation when the rotation began: see Ceremonies.Exposure. Disks have keys under it until the rotation is done.
	Exposure string `cbor:"11,keyasint,omitempty"`
	// LeavesClassical marks the rotation to the first post-quantum master.
	LeavesClassical bool `cbor:"12,keyasint,omitempty" level:"3"`
}

// Rotation is the latest one; nil if the master was never rotated. It must not be modified.
func (s *State) Rotation() *Rotation {
	if s.master == nil {
		return nil
	}
	return s.master.Rotation
}

// Left is how many versions are wrapped under the former generation.
func (r *Rotation) Left(s *State) int {
	if r != nil {
		return s.wrapped[r.From%2]
	}
	return 0
}

// Step is what a rotation waits for.
type Step string

// The steps, in their order.
const (
	StepUnseal Step = "unseal" // custodians give nodes the new master
	StepRewrap Step = "rewrap"
	StepBackup Step = "backup" // somebody saves one, and retires the former master
	StepErase  Step = "erase"  // nodes give their receipts
	StepDone   Step = "done"
)

// Step of the rotation; StepDone if there never was one.
func (r *Rotation) Step(s *State) Step {
	switch {
	case r == nil || !r.Destruction.DoneAt.IsZero():
		return StepDone
	case r.Begun == 0:
		return StepUnseal
	case r.Left(s) > 0:
		return StepRewrap
	case r.Retired == 0:
		return StepBackup
	}
	return StepErase
}

// Wraps reports whether a key may be wrapped under the former generation at this step.
func (s Step) Wraps() bool { return s == StepUnseal || s == StepRewrap }

// Opens reports whether a node that has a generation of the master open can use and make keys. It is asked for every use.
func (s *State) Opens(generation uint32) bool {
	r := s.Rotation()
	return generation == s.cluster.MasterGeneration || r != nil && r.From == generation && r.Begun == 0
}

// Ready are the serving nodes of the roster that have opened the master in force, and waiting those that have not.
func (r *Rotation) Ready(s *State) (ready, waiting []NodeID) {
	for _, n := range s.nodes.Values() {
		switch {
		case n.DrainedAt != 0 || !s.enrolled(n.ID):
		case n.Generation > r.From && n.UnsealedAt > s.cluster.SealedAt:
			ready = append(ready, n.ID)
		default:
			waiting = append(waiting, n.ID)
		}
	}
	return ready, waiting
}

// Owing are the members that have not yet erased a retired generation.
func (r *Rotation) Owing(s *State) []NodeID {
	if r.Step(s) != StepErase {
		return nil
	}
	return slices.DeleteFunc(s.nodes.Keys(), func(n NodeID) bool {
		return slices.ContainsFunc(r.Destruction.Receipts, func(have Receipt) bool { return have.Node == n })
	})
}

func (r Rotation) put(x *execution) {
	m := *x.state.master
	m.Rotation = &r
	x.state.master = &m
}

// putInForce ends a ceremony whose shares are all acknowledged.
func (c Ceremony) putInForce(x *execution) {
	deal, before := *c.Deal, x.state.master
	m := &Master{
		Generation: deal.Generation, Threshold: c.Roster.Threshold, Commitments: deal.Commitments, Check: deal.Check,
		Since: x.state.now, Ceremony: c.ID, Backup: deal.Backup, Rotation: x.state.Rotation(),
	}
	m.notePostQuantum(c, before)
	action := Action("master.activate")
	switch c.Purpose {
	case PurposeCustodians:
		action, m.Copied, m.Stolen = "master.reshare", before.Copied, before.Stolen
		if r := m.Rotation; r != nil && r.Retired == 0 { // the backup that retires the former master must open with these shares
			next := *r
			next.Last, m.Rotation = x.index, &next
		}
	case PurposeRotation:
		m.Rotation = &Rotation{From: before.Generation, Former: deal.Former, Rewrapper: deal.Rewrapper, Check: before.Check, Versions: uint64(x.state.wrapped[before.Generation%2]), Last: x.index}
		m.Rotation.LeavesClassical = m.IsPostQuantum() && !before.IsPostQuantum()
		m.Rotation.Exposure = x.state.Ceremonies().exposure()
		if r := before.Rotation; r.Step(x.state) != StepDone { // the end of this rotation is the end of that one
			m.Rotation.Destruction.Except, m.Rotation.Exposure = r.Destruction.Except, cmp.Or(m.Rotation.Exposure, r.Exposure)
		}
	}
	c.note(x, "", endCeremony, "", PhaseDone)
	c.Roster.activate(x)
	x.abortCeremonies(PurposeUnseal, func(Ceremony) bool { return true }, "new shares came into force")
	if c.Purpose == PurposeCustodians { // only now: the new roster has aborted other changes, which may have dealt shares
		m.Undone = x.state.master.Undone
	}
	x.state.master, x.state.cluster.MasterGeneration = m, deal.Generation
	c.dropOtherDeals(x)
	x.emit(Event{Action: action, Subject: clusterSubject, SubjectID: string(c.ID), Detail: fmt.Sprintf("generation=%d transcript=%x", deal.Generation, deal.Transcript)})
}

// dropOtherDeals takes earlier shares out of the state: an identity file must not get back what it has forgotten. The former master has its one place in Rotation.
func (c Ceremony) dropOtherDeals(x *execution) {
	for _, kept := range x.state.ceremonies {
		if kept.Deal == nil {
			continue
		}
		deal := *kept.Deal
		if deal.Former = nil; kept.ID != c.ID {
			deal.Shares = nil
		}
		kept.Deal = &deal
		kept.put(x)
	}
}

// MaxRewrapped bounds the versions in one entry.
const MaxRewrapped = 256

// RewrapKeys replaces wrapped keys of the former generation by the same keys under the one in force.
type RewrapKeys struct {
	Node       NodeID      `cbor:"1,keyasint,omitempty"`
	Generation uint32      `cbor:"2,keyasint,omitempty"`
	Versions   []Rewrapped `cbor:"3,keyasint,omitempty"` // at most MaxRewrapped
	Signature  []byte      `cbor:"4,keyasint,omitempty"` // over Message, by Rotation.Rewrapper
}

// Message is what is signed of it.
func (c RewrapKeys) Message() []byte {
	m := domain("rewrap").text(string(c.Node))
	for _, w := range c.Versions {
		m = m.text(string(w.Key)).text(fmt.Sprint(w.Version)).bytes(w.Blob).bytes(w.MAC)
	}
	return m
}

// Rewrapped is one of them.
type Rewrapped struct {
	Key     KeyID   `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Blob    []byte  `cbor:"3,keyasint,omitempty"`
	MAC     []byte  `cbor:"4,keyasint,omitempty"`
}

func (c RewrapKeys) by(s *State, from NodeID) bool { return c.Node == from && s.enrolled(from) }

// apply passes over what another node has rewrapped, or what was destroyed meanwhile. A key keeps its revision: for its users nothing changes.
func (c RewrapKeys) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	r, before := *x.state.Rotation(), x.state.Rotation().Left(x.state)
	for _, w := range c.Versions {
		k, _ := x.state.KeyByID(w.Key)
		v, ok := k.Version(w.Version)
		if !ok || len(v.Blob) == 0 || v.Generation != r.From {
			continue
		}
		v.Aliases = k.aliasesAfterRewrap(x.state, v)
		v.Generation, v.Blob, v.MAC = c.Generation, w.Blob, w.MAC
		if len(v.Tainted) > 0 {
			v.Tainted = materialHash(v.PublicKey, v.Blob)
		}
		k.Versions = slices.Clone(k.Versions)
		k.Versions[v.Version-1] = v
		x.state.setKey(k)
	}
	left := r.Left(x.state)
	if left == before && r.Begun != 0 {
		return nil
	}
	if r.Begun == 0 {
		r.Begun, r.Versions = x.index, uint64(before)
		if r.LeavesClassical { // until now, a node could wrap a new key under the classical generation: see State.Opens
			m := *x.state.master
			m.PostQuantumSince, x.state.master = x.state.now, &m
		}
	}
	if r.Last, r.By = x.index, c.Node; left == 0 {
		r.Former = nil // else the backup that retires the former master would have it
	}
	r.put(x)
	x.emit(Event{Subject: clusterSubject, Detail: fmt.Sprintf("node=%s generation=%d versions=%d left=%d", c.Node, c.Generation, before-left, left)})
	return nil
}

func (c RewrapKeys) check(x *execution) error {
	n, _ := x.state.Node(c.Node)
	switch {
	case x.state.Rotation() == nil || c.Generation != x.state.cluster.MasterGeneration:
		return refuse(CodeConflict, "no keys are being rewrapped for master key generation %d", c.Generation)
	case n.Generation != c.Generation || n.DrainedAt != 0 || n.UnsealedAt < x.state.cluster.SealedAt:
		return refuse(CodeConflict, "node %q is not serving with master key generation %d", clip(string(c.Node)), c.Generation)
	case len(c.Versions) > MaxRewrapped:
		return invalid("%d rewrapped versions; the limit is %d", len(c.Versions), MaxRewrapped)
	}
	for _, w := range c.Versions {
		if err := validWrapped(w.Blob, w.MAC); err != nil {
			return err
		}
	}
	if ready, waiting := x.state.Rotation().Ready(x.state); x.state.Rotation().Begun == 0 && len(ready) <= len(waiting) { // each has checked Rewrapper against the master
		return refuse(CodeConflict, "rewrapping starts when most nodes have master key generation %d; %s do not", c.Generation, joined(waiting))
	}
	if !verified(Custodian{SigningKey: x.state.Rotation().Rewrapper}, c.Message(), c.Signature) {
		return refuse(CodeDenied, "the rewrapping is not signed with master key generation %d", c.Generation)
	}
	return nil
}

// RetireMaster orders every node to erase the former generation. Whoever orders it has verified a backup that needs it no more.
type RetireMaster struct {
	Generation uint32   `cbor:"1,keyasint,omitempty"` // the former one
	Backup     [32]byte `cbor:"2,keyasint,omitzero"`  // the backup's sum, for the log
	Index      uint64   `cbor:"3,keyasint,omitempty"` // of its state
}

func (c RetireMaster) apply(x *execution) error {
	r := x.state.Rotation()
	switch {
	case r == nil || r.From != c.Generation:
		return refuse(CodeConflict, "master key generation %d is not the previous one; custodians generate a new master key with: "+
			"conclave ceremony rotate-master", c.Generation)
	case r.Retired != 0:
		return nil
	case r.Step(x.state).Wraps():
		return refuse(CodeConflict, "%d key versions are still wrapped under master key generation %d; "+
			"conclave status shows what they are waiting for", r.Left(x.state), r.From)
	case c.Backup == [32]byte{} || c.Index < r.Last || c.Index >= x.index:
		return refuse(CodeConflict, "the backup is at index %d, but keys were rewrapped or shares dealt up to index %d: save a new one",
			c.Index, r.Last)
	}
	next := *r
	next.Retired, next.Destruction.BegunAt = x.index, x.state.now
	next.put(x)
	x.state.cluster.ErasedAt = x.index // also a node that is away erases its disk before it serves
	x.emit(Event{Subject: clusterSubject, Detail: fmt.Sprintf("generation=%d backup=%x backup_index=%d", r.From, c.Backup, c.Index)})
	return nil
}

// RecordRetirement is a node's receipt: neither its HSM nor its disk has the former generation, or a key that is wrapped under it.
type RecordRetirement struct {
	Node       NodeID  `cbor:"1,keyasint,omitempty"`
	Boot       string  `cbor:"2,keyasint,omitempty"`
	Generation uint32  `cbor:"3,keyasint,omitempty"`
	Erasure    Erasure `cbor:"4,keyasint,omitempty"`
}

func (c RecordRetirement) by(_ *State, from NodeID) bool { return c.Node == from }

// apply passes over a receipt that nobody waits for: nodes that hear no answer report again.
func (c RecordRetirement) apply(x *execution) error {
	if err := validBoot(c.Boot); err != nil {
		return err
	}
	if !slices.Contains(erasures, c.Erasure) {
		return invalid("%q is not a kind of erasure", clip(string(c.Erasure)))
	}
	r := x.state.Rotation()
	if !slices.Contains(r.Owing(x.state), c.Node) || r.From != c.Generation {
		return nil
	}
	next := *r
	next.Destruction.Receipts = append(slices.Clip(r.Destruction.Receipts), Receipt{Node: c.Node, Boot: c.Boot, Erasure: c.Erasure, Index: x.index, At: x.state.now})
	x.emit(Event{Subject: clusterSubject, Detail: fmt.Sprintf("generation=%d node=%s erasure=%s", r.From, c.Node, c.Erasure)})
	next.settle(x)
	return nil
}

// settle stores a rotation, and ends it when every member has given its receipt.
func (r Rotation) settle(x *execution) {
	if r.Retired != 0 && len(r.Owing(x.state)) == 0 {
		for _, g := range x.state.Graces().All() { // a node that has left, and may still decrypt under the former master
			if g.Gone != 0 && !slices.Contains(r.Destruction.Except, g.Node) {
				r.Destruction.Except = append(slices.Clip(r.Destruction.Except), g.Node)
			}
		}
		r.Destruction.DoneAt = x.state.now
		x.emit(Event{Action: "master.destroyed", Subject: clusterSubject, Detail: fmt.Sprintf("generation=%d %s", r.From, r.Destruction.told())})
	}
	r.put(x)
}

// settleRotation names a node that left before it had erased the former generation.
func (x *execution) settleRotation(left NodeID) {
	r := x.state.Rotation()
	if r == nil || !r.Destruction.DoneAt.IsZero() {
		return
	}
	next, d := *r, r.Destruction
	if !slices.ContainsFunc(d.Receipts, func(have Receipt) bool { return have.Node == left }) && !slices.Contains(d.Except, left) && len(d.Except) < maxFormer {
		next.Destruction.Except = append(slices.Clip(d.Except), left)
	}
	next.settle(x)
}
