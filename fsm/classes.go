package fsm

import (
	"slices"
	"strings"
	"time"
)

// LeaseMode says what a node needs to use a key of the class.
type LeaseMode string

const (
	LeaseStrict    LeaseMode = "strict"    // one more round to the leader for every use
	LeaseLeased    LeaseMode = "leased"    // the node's serving lease
	LeaseAvailable LeaseMode = "available" // a longer lease of its own, Class.LeaseDuration
)

// AvailableLease is how long the longer lease lasts. There is one of it, for all classes with LeaseAvailable: what a lost node may
// still do must have one bound.
const AvailableLease = time.Minute

// UsageLog says when the record of a use must be on disk.
type UsageLog string

const (
	UsageForwarded UsageLog = "forwarded" // before the reply, and a receiver outside the node has read it too
	UsageDurable   UsageLog = "durable"   // before the reply
	UsageBuffered  UsageLog = "buffered"  // soon after
)

// Class is what every key of it must obey. Periods are counted from the activation of a version (NIST SP 800-57 Part 1 Rev. 5 §5.3).
type Class struct {
	Name         string   `cbor:"1,keyasint,omitempty"`
	Description  string   `cbor:"2,keyasint,omitempty"`
	HardwareOnly bool     `cbor:"3,keyasint,omitempty"` // material is made and used in hardware only, except in a dev cluster
	Algorithms   []string `cbor:"4,keyasint,omitempty"` // allowed ones, sorted; empty: all
	Export       bool     `cbor:"5,keyasint,omitempty"` // material may be made exportable

	OriginatorPeriod time.Duration `cbor:"6,keyasint,omitempty"` // how long a version makes new protection; zero: no end
	RecipientPeriod  time.Duration `cbor:"7,keyasint,omitempty"` // how long what it protected may be processed, at least OriginatorPeriod; zero: no end
	RotateEvery      time.Duration `cbor:"8,keyasint,omitempty"` // zero: never by time
	RotateUses       uint64        `cbor:"9,keyasint,omitempty"` // of a version (VersionUse.Protected): encryptions with AES-GCM, what counts against a budget else; zero: never by uses
	Budget           Budget        `cbor:"10,keyasint,omitzero"`

	// MinDestroyWait is the shortest time from scheduling a destruction to doing it.
	MinDestroyWait time.Duration `cbor:"11,keyasint,omitempty"`
	Approvals      []Approval    `cbor:"12,keyasint,omitempty"` // sorted by operation
	MFA            bool          `cbor:"13,keyasint,omitempty"` // who changes a key of it must have shown a second factor

	Lease                 LeaseMode     `cbor:"14,keyasint,omitempty"`
	LeaseDuration         time.Duration `cbor:"15,keyasint,omitempty"` // AvailableLease for LeaseAvailable; zero otherwise
	UsageLog              UsageLog      `cbor:"16,keyasint,omitempty"`
	Exact                 bool          `cbor:"17,keyasint,omitempty"` // every use that counts against a budget is committed before it is done
	DecryptWhileSuspended bool          `cbor:"18,keyasint,omitempty"` // with a reason

	// DecryptWithoutQuorum is how long a node that has lost the others goes on decrypting for DecryptWithoutQuorumFor; zero: it does not. See Grace.
	DecryptWithoutQuorum    time.Duration `cbor:"21,keyasint,omitempty"`
	DecryptWithoutQuorumFor []Who         `cbor:"22,keyasint,omitempty"` // sorted; no groups

	// CertificateLife is how long what its keys issue can last; zero: DefaultCertificateLife.
	CertificateLife time.Duration `cbor:"23,keyasint,omitempty"`

	// ProtectInUse is for how long after its last use a version is destroyed only with an override; zero: none is needed. See inuse.go.
	ProtectInUse time.Duration `cbor:"24,keyasint,omitempty" level:"4"`
	// DataLifetime states for how long data is needed after it was written; zero: for ever. See Schedule.Finish.
	DataLifetime time.Duration `cbor:"25,keyasint,omitempty" level:"5"`
	// PublishBefore makes RotateEvery apply to signing keys, whose next public key appears this long before it signs. See rollover.go.
	PublishBefore time.Duration `cbor:"26,keyasint,omitempty" level:"5"`
	// AutoDestroy is how long a version is finished before its destruction is scheduled; zero: it never is.
	AutoDestroy time.Duration `cbor:"27,keyasint,omitempty" level:"5"`

	CreatedAt Time   `cbor:"19,keyasint,omitempty"` // zero: built in
	Revision  uint64 `cbor:"20,keyasint,omitempty"` // index of the last change; 0: built in
}

// Budget limits the uses of a key in each period. Zero means no limit.
type Budget struct {
	Operations uint64        `cbor:"1,keyasint,omitempty"`
	Bytes      uint64        `cbor:"2,keyasint,omitempty"`
	Period     time.Duration `cbor:"3,keyasint,omitempty"`
}

// BuiltIn reports whether the class comes with the program and cannot be changed.
func (c Class) BuiltIn() bool { return c.Revision == 0 }

// Approval is how many people must approve an operation; 0: none.
func (c Class) Approval(operation string) Approval { return approvalOf(c.Approvals, operation) }

// NeedsFactor reports whether an action on a key of the class takes a second factor. What may wait for no approval waits for no factor, and programs that use keys have none.
func (c Class) NeedsFactor(d *Deed) bool {
	return c.MFA && d.Approval != "" && d.Approval != ApprovalUse
}

// allows reports whether keys of an algorithm may be of the class.
func (c Class) allows(algorithm string) bool {
	return len(c.Algorithms) == 0 || slices.Contains(c.Algorithms, algorithm)
}

// Names of the built-in classes.
const (
	ClassPublicTrust = "public-trust"
	ClassCritical    = "critical"
	ClassStandard    = "standard"
	ClassLow         = "low"
)

const day = 24 * time.Hour

// builtIn is the design's table, strictest first. It is code and not state: every node of a release has the same.
var builtIn = [...]*Class{
	{
		Name: ClassPublicTrust, Description: "keys that the public relies on, such as roots of trust", HardwareOnly: true,
		Lease: LeaseStrict, UsageLog: UsageDurable, MinDestroyWait: 30 * day, RotateEvery: 365 * day, Approvals: []Approval{{Operation: ApprovalUse, Quorum: 2}},
	},
	{
		Name: ClassCritical, Description: "keys whose abuse would do great harm", HardwareOnly: true,
		Lease: LeaseLeased, UsageLog: UsageDurable, MinDestroyWait: 30 * day, RotateEvery: 90 * day,
	},
	{
		Name: ClassStandard, Description: "what most keys are", Lease: LeaseLeased, UsageLog: UsageBuffered, MinDestroyWait: 7 * day, Export: true,
		RotateEvery: 365 * day,
	},
	{
		Name: ClassLow, Description: "keys whose service matters more than their immediate revocation",
		Lease: LeaseAvailable, LeaseDuration: AvailableLease, UsageLog: UsageBuffered, MinDestroyWait: day, Export: true, DecryptWhileSuspended: true,
	},
}

// BuiltInClasses lists their names, strictest first.
func BuiltInClasses() []string {
	var names []string
	for _, c := range builtIn {
		names = append(names, c.Name)
	}
	return names
}

// Classes answers which classes there are, and which keys they have.
type Classes struct{ state *State }

// Classes, built in and custom.
func (s *State) Classes() Classes { return Classes{s} }

// Record is the record of a class; nil if there is none. It must not be modified. As long as it is the same
// pointer, in whatever state, nothing about the class has changed.
func (cs Classes) Record(name string) *Class {
	for _, c := range builtIn {
		if c.Name == name {
			return c
		}
	}
	c, _ := cs.state.classes.Get(name)
	return c
}

// Get finds a class by name. The empty name is no class: CreateKey makes it ClassStandard.
func (cs Classes) Get(name string) (Class, bool) {
	c := cs.Record(name)
	return deref(c, c != nil)
}

// All lists the built-in ones, strictest first, then the custom ones by name.
func (cs Classes) All() []Class {
	var all []Class
	for _, c := range slices.Concat(builtIn[:], cs.state.classes.Values()) {
		all = append(all, *c)
	}
	return all
}

// Count is how many keys are of a class, destroyed ones not counted.
func (cs Classes) Count(class string) int {
	n, _ := cs.state.perClass.Get(class)
	return n
}

// keys is scanKeys for the keys of a class. It costs a look at the whole catalog, which a change of a class may.
func (cs Classes) keys(class string, yield func(*Key) bool) {
	if cs.Count(class) > 0 {
		cs.state.scanKeys(func(_ KeyName, k *Key) bool { return k.Class != class || yield(k) })
	}
}

func (cs Classes) known(name string) (Class, error) {
	if c, ok := cs.Get(name); ok {
		return c, nil
	}
	return Class{}, invalid("there is no class %q; the classes are: %s",
		clip(name), clip(strings.Join(append(BuiltInClasses(), cs.state.classes.Keys()...), ", ")))
}
