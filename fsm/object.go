package fsm

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// A KMIP object is a secret that is handed out to clients. Each object is stored as a key of its own. The key's only version is an
// AES key that never leaves the HSMs, and the secret is encrypted under that version. States, grants, backups, master rotation and
// erasure therefore need no special case for objects, and even a device that can neither import nor export keys can serve objects.

// Actions on KMIP objects. A client's Revoke is ActionRevoke.
const (
	OpFetch             Action = "key.kmip-get"
	OpObjectEncrypt     Action = "key.kmip-encrypt"
	OpObjectDecrypt     Action = "key.kmip-decrypt"
	ActionCreateObject  Action = "key.kmip-create"
	ActionRekeyObject   Action = "key.kmip-rekey"
	ActionUpdateObject  Action = "key.kmip-update"
	ActionDestroyObject Action = "key.kmip-destroy"
	ActionRestoreObject Action = "key.kmip-restore"
	ActionImportObject  Action = "key.kmip-import"
	ActionRenameObject  Action = "key.kmip-rename"
	ActionSetFolder     Action = "key.kmip-folder"
)

// ObjectAlgorithm is the algorithm of the key that protects an object.
const ObjectAlgorithm = "aes-256-gcm"

// Limits of KMIP objects.
const (
	MaxObjectBytes     = 16 << 10 // of the secret: MySQL's keyring stores no larger one
	MaxAttributes      = 64       // of one object
	MaxAttributesBytes = 8 << 10  // of their names and values together

	sealedOverhead = 32 // the longest nonce and the tag
)

// ObjectType is KMIP's Object Type.
type ObjectType uint32

// The types that can be stored.
const (
	SymmetricKey ObjectType = 2
	SecretData   ObjectType = 7
)

// String is the type as commands and the lifecycle log name it.
func (t ObjectType) String() string {
	return map[ObjectType]string{SymmetricKey: "symmetric-key", SecretData: "secret-data"}[t]
}

// Content says what an object's secret is, in the numbers of KMIP 1.4 §9.1.3. It never changes.
type Content struct {
	Type       ObjectType `cbor:"1,keyasint,omitempty"`
	Format     uint32     `cbor:"2,keyasint,omitempty"` // Key Format Type
	Algorithm  uint32     `cbor:"3,keyasint,omitempty"` // Cryptographic Algorithm; 0: none
	Bits       uint32     `cbor:"4,keyasint,omitempty"` // Cryptographic Length; 0: none
	UsageMask  uint32     `cbor:"5,keyasint,omitempty"` // Cryptographic Usage Mask
	SecretType uint32     `cbor:"6,keyasint,omitempty"` // Secret Data Type
}

// Object holds the extra fields of a key that is a KMIP object. States share the record, so it is replaced and never modified.
type Object struct {
	Content   `cbor:"1,keyasint,omitzero"`
	Sealed    []byte `cbor:"2,keyasint,omitempty"` // the secret, encrypted with version 1 of the key
	LongNonce bool   `cbor:"3,keyasint,omitempty"` // of Sealed
	// Digest is the SHA-256 of a secret that the cluster generated. A registered secret has no digest, because it may be a guessable
	// password.
	Digest     []byte      `cbor:"4,keyasint,omitempty"`
	Registered bool        `cbor:"5,keyasint,omitempty"` // a client supplied the secret
	Attributes []Attribute `cbor:"6,keyasint,omitempty"`
	// ActivateAt and DeactivateAt decide only the state that clients see: see Key.ObjectState.
	ActivateAt   Time `cbor:"7,keyasint,omitempty"`
	DeactivateAt Time `cbor:"8,keyasint,omitempty"`

	// The cluster sets the rest.
	DestroyedAt Time   `cbor:"9,keyasint,omitempty"` // by a client; the material stays
	ChangedAt   Time   `cbor:"10,keyasint,omitempty"`
	Revision    uint64 `cbor:"11,keyasint,omitempty"` // index of the last change of this record
	Replaces    KeyID  `cbor:"12,keyasint,omitempty"`
	ReplacedBy  KeyID  `cbor:"13,keyasint,omitempty"`
	Hidden      bool   `cbor:"30,keyasint,omitempty" level:"3"` // an officer, and not a client, has set DestroyedAt

	// Identifier and InitialAt are the values that an imported object had on its former server: see ImportObject.
	Identifier string `cbor:"31,keyasint,omitempty" level:"3"`
	InitialAt  Time   `cbor:"32,keyasint,omitempty" level:"3"`
}

// Attribute is one instance of an attribute that a client has set. Only transport/kmip interprets it.
type Attribute struct {
	Name  string `cbor:"1,keyasint,omitempty"`
	Index uint32 `cbor:"2,keyasint,omitempty"` // tells instances of one name apart
	Type  uint32 `cbor:"3,keyasint,omitempty"` // TTLV item type
	Value []byte `cbor:"4,keyasint,omitempty"` // TTLV item value; of AttributeName, the text of the name
	URI   bool   `cbor:"5,keyasint,omitempty"` // the Name Type of AttributeName
}

// The attributes by which objects are found without a scan.
const (
	AttributeName  = "Name"
	AttributeGroup = "Object Group"
)

func (a Attribute) sameValue(b Attribute) bool {
	return a.Name == b.Name && a.Type == b.Type && bytes.Equal(a.Value, b.Value)
}

func (a Attribute) equal(b Attribute) bool {
	return a.sameValue(b) && a.Index == b.Index && a.URI == b.URI
}

func validAttributes(all []Attribute) error {
	if len(all) > MaxAttributes {
		return invalid("an object may have at most %d attributes; this one has %d", MaxAttributes, len(all))
	}
	size := 0
	for i, a := range all {
		if a.Name == "" {
			return invalid("an attribute needs a name")
		}
		if err := validText("the name of an attribute", a.Name, maxShort); err != nil {
			return err
		}
		if slices.ContainsFunc(all[:i], func(b Attribute) bool { return a.Name == b.Name && a.Index == b.Index }) {
			return invalid("attribute %q has the index %d twice", a.Name, a.Index)
		}
		size += len(a.Name) + len(a.Value)
	}
	if size > MaxAttributesBytes {
		return invalid("the attributes of an object may have at most %d bytes; these have %d", MaxAttributesBytes, size)
	}
	return nil
}

// ObjectState returns an object's own state at the given time. Clients see ShownState instead. The key's version is active from the
// beginning, because some databases never activate their keys, and only an active version can be suspended.
func (k *Key) ObjectState(now Time) KeyState {
	v, o := k.PrimaryVersion(), k.Object
	reached := func(t Time) bool { return !t.IsZero() && !t.After(now) }
	switch state := v.underlying(); {
	case !o.DestroyedAt.IsZero() || !k.hasMaterial():
		return StateDestroyed
	case state == StateDeactivated || state == StateCompromised:
		return state
	case !reached(o.ActivateAt):
		return StatePreActive
	case reached(o.DeactivateAt):
		return StateDeactivated
	}
	return StateActive
}

// ShownState is the state that clients see. KMIP has no suspended state, and a database that polls must not see Active for an object
// that it can no longer fetch. So an active object shows as deactivated while it is suspended, locked down or held.
func (s *State) ShownState(k *Key, now Time) KeyState {
	state := k.ObjectState(now)
	if state == StateActive && s.isObjectStopped(k) {
		return StateDeactivated
	}
	return state
}

func (s *State) isObjectStopped(k *Key) bool {
	return k.stopped() || s.cluster.Lockdown(k) != nil || s.cluster.Hold.Holds(k)
}

func (a attempt) ifDestroyedByClient(Permission) Permission {
	what := "a client has destroyed the object"
	if a.is(hiddenByOfficer) {
		what = "an officer has hidden the object"
	}
	restore := suggest.Command("conclave kmip restore %s", a.name)
	if a.state == StateDestroyScheduled {
		return denyUse(CodeState, "%s, and it awaits destruction; an officer can bring it back: %s, then %s",
			what, suggest.Command("conclave key cancel-destroy %s", a.name), restore)
	}
	return denyUse(CodeState, "%s; an officer can bring it back: %s", what, restore)
}

func (k Key) errObjectIsFixed() error {
	return invalid("key %s is a KMIP object, whose identifier returns the same bytes for life: it cannot be rotated or made unexportable; "+
		"its client replaces it, and you can suspend it", k.Name)
}

// The index of objects has an entry for each term of each object that clients can find. An entry is the term followed by the key's
// name. A term is a hash, so that all terms have the same length whatever clients put into their names.
const termSize = 16

var everyObject = strings.Repeat("\x00", termSize)

func (a Attribute) isIndexed() bool { return a.Name == AttributeName || a.Name == AttributeGroup }

func (a Attribute) term() string {
	sum := sha256.Sum256(slices.Concat([]byte(a.Name), a.Value))
	return string(sum[:termSize])
}

// scheduledTerm returns the term under which a name is indexed while its object awaits destruction, so that ordinary searches do not
// find the object.
func scheduledTerm(term string) string {
	return Attribute{Name: "Scheduled", Value: []byte(term)}.term()
}

// objectTerms lists the terms under which the index has a key.
func (k *Key) objectTerms() (terms []string) {
	switch {
	case k.isLocatable():
		terms = append(terms, everyObject)
		if k.Object.Identifier != "" {
			terms = append(terms, identifierTerm(k.Object.Identifier))
		}
		for _, a := range k.Object.Attributes {
			if a.isIndexed() {
				terms = append(terms, a.term())
			}
		}
	case k.Object != nil && k.PrimaryVersion().State == StateDestroyScheduled:
		for _, a := range k.Object.Attributes {
			if a.Name == AttributeName {
				terms = append(terms, scheduledTerm(a.term()))
			}
		}
	}
	return terms
}

// isLocatable reports whether Locate returns the key: it is an object that is not hidden, destroyed, or scheduled for destruction.
func (k *Key) isLocatable() bool {
	return k.Object != nil && k.Object.DestroyedAt.IsZero() && k.hasMaterial() && !k.PrimaryVersion().State.Doomed()
}

// indexObject adds a key's entries to the index, or removes them if by is negative.
func (k *Key) indexObject(s *State, by int) {
	for _, term := range k.objectTerms() {
		if by < 0 {
			s.objects.Delete(term + string(k.Name))
		} else {
			s.objects.Set(term+string(k.Name), k)
		}
	}
}

// ObjectFilter selects objects. A zero field matches every object.
type ObjectFilter struct {
	ID              KeyID // see Key.ObjectIdentifier
	Type            ObjectType
	Algorithm, Bits uint32
	UsageMask       uint32 // all of these bits
	State           KeyState
	From, Until     Time        // of the creation, both included
	Attributes      []Attribute // each of these values, at any index
}

func (f ObjectFilter) matches(s *State, k *Key, now Time) bool {
	o, created, id := k.Object, k.ObjectInitialDate(), KeyID(k.ObjectIdentifier())
	lacks := func(want Attribute) bool { return !slices.ContainsFunc(o.Attributes, want.sameValue) }
	return unsetOr(f.ID, id) && unsetOr(f.Type, o.Type) && unsetOr(f.Algorithm, o.Algorithm) && unsetOr(f.Bits, o.Bits) &&
		o.UsageMask&f.UsageMask == f.UsageMask && (f.State == StateUnknown || f.State == s.ShownState(k, now)) &&
		!created.Before(f.From) && (f.Until.IsZero() || !created.After(f.Until)) && !slices.ContainsFunc(f.Attributes, lacks)
}

func unsetOr[T comparable](want, have T) bool {
	var unset T
	return want == unset || want == have
}

// term returns the most selective index term that every matching object has.
func (f ObjectFilter) term() string {
	for _, name := range []string{AttributeName, AttributeGroup} {
		if i := slices.IndexFunc(f.Attributes, func(a Attribute) bool { return a.Name == name }); i >= 0 {
			return f.Attributes[i].term()
		}
	}
	return everyObject
}

// Objects returns the objects at or below a path that match the filter at the given time, sorted by name. It includes only objects
// that Locate returns. If the filter has a name or a group, only the objects with that attribute are examined. The records must not
// be modified.
func (s *State) Objects(folder Scope, f ObjectFilter, now Time) (found []*Key) {
	return s.objectsWith(f.term(), folder, f, now)
}

// ScheduledObjects returns the objects that a filter with a name would choose if they did not await destruction. It ignores the
// filter's state, because such an object had to be deactivated.
func (s *State) ScheduledObjects(folder Scope, f ObjectFilter, now Time) []*Key {
	f.State = StateUnknown
	return s.objectsWith(scheduledTerm(f.term()), folder, f, now)
}

func (s *State) objectsWith(term string, folder Scope, f ObjectFilter, now Time) (found []*Key) {
	prefix := term + string(folder)
	s.objects.Ascend(prefix, func(entry string, k *Key) bool {
		if !strings.HasPrefix(entry, prefix) {
			return false
		}
		if folder.Contains(Scope(k.Name)) && f.matches(s, k, now) {
			found = append(found, k)
		}
		return true
	})
	return found
}
