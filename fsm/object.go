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

// These are the actions on KMIP objects. KMIP's Revoke operation is not listed, because it uses the general ActionRevoke.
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
	MaxObjectBytes     = 16 << 10 // the size of an object's secret; MySQL's keyring stores no larger secret
	MaxAttributes      = 64       // the number of attributes of one object
	MaxAttributesBytes = 8 << 10  // the total size of the names and values of one object's attributes

	sealedOverhead = 32 // the most bytes that encryption adds to a secret: the longest nonce plus the tag
)

// ObjectType is KMIP's Object Type.
type ObjectType uint32

// These are the object types that the cluster can store.
const (
	SymmetricKey ObjectType = 2
	SecretData   ObjectType = 7
)

// String returns the name of the type that commands and the lifecycle log use.
func (t ObjectType) String() string {
	return map[ObjectType]string{SymmetricKey: "symmetric-key", SecretData: "secret-data"}[t]
}

// Content describes an object's secret, using the numeric codes of KMIP 1.4 §9.1.3. An object's Content never changes.
type Content struct {
	Type       ObjectType `cbor:"1,keyasint,omitempty"`
	Format     uint32     `cbor:"2,keyasint,omitempty"` // Key Format Type
	Algorithm  uint32     `cbor:"3,keyasint,omitempty"` // Cryptographic Algorithm; 0: none
	Bits       uint32     `cbor:"4,keyasint,omitempty"` // Cryptographic Length; 0: none
	UsageMask  uint32     `cbor:"5,keyasint,omitempty"` // Cryptographic Usage Mask
	SecretType uint32     `cbor:"6,keyasint,omitempty"` // Secret Data Type
}

// Object holds the extra fields of a key that is a KMIP object. Several copies of the State may point to the same Object, so code must
// replace it and never modify it.
type Object struct {
	Content   `cbor:"1,keyasint,omitzero"`
	Sealed    []byte `cbor:"2,keyasint,omitempty"` // the secret, encrypted with version 1 of the key
	LongNonce bool   `cbor:"3,keyasint,omitempty"` // true if Sealed was encrypted with a 16-byte nonce
	// Digest is the SHA-256 of the secret, if the cluster generated the secret. A secret that a client supplied has no digest, because it
	// may be a password, which could be guessed from its hash.
	Digest     []byte      `cbor:"4,keyasint,omitempty"`
	Registered bool        `cbor:"5,keyasint,omitempty"` // a client supplied the secret
	Attributes []Attribute `cbor:"6,keyasint,omitempty"`
	// ActivateAt and DeactivateAt affect only the state that KMIP clients see, and not the state of the key's version: see Key.ObjectState.
	ActivateAt   Time `cbor:"7,keyasint,omitempty"`
	DeactivateAt Time `cbor:"8,keyasint,omitempty"`

	// The cluster sets the remaining fields; clients cannot supply them.
	DestroyedAt Time   `cbor:"9,keyasint,omitempty"` // when a client destroyed the object; its key material still exists
	ChangedAt   Time   `cbor:"10,keyasint,omitempty"`
	Revision    uint64 `cbor:"11,keyasint,omitempty"` // the log index of the last change to this Object
	Replaces    KeyID  `cbor:"12,keyasint,omitempty"`
	ReplacedBy  KeyID  `cbor:"13,keyasint,omitempty"`
	Hidden      bool   `cbor:"30,keyasint,omitempty" level:"3"` // true if DestroyedAt was set because an officer hid the object

	// Identifier and InitialAt are the values that an imported object had on its former server: see ImportObject.
	Identifier string `cbor:"31,keyasint,omitempty" level:"3"`
	InitialAt  Time   `cbor:"32,keyasint,omitempty" level:"3"`
}

// Attribute is one instance of an attribute that a client has set. Only transport/kmip interprets it.
type Attribute struct {
	Name  string `cbor:"1,keyasint,omitempty"`
	Index uint32 `cbor:"2,keyasint,omitempty"` // distinguishes attributes that have the same name
	Type  uint32 `cbor:"3,keyasint,omitempty"` // TTLV item type
	Value []byte `cbor:"4,keyasint,omitempty"` // TTLV item value; for a Name attribute, only the text of the name
	URI   bool   `cbor:"5,keyasint,omitempty"` // for a Name attribute: true if its Name Type is URI
}

// These attributes are indexed, so a search by one of them need not scan all objects.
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

func checkAttributes(all []Attribute) error {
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

// ObjectState returns an object's KMIP state at the given time, ignoring suspensions, lockdowns and holds. Clients see ShownState, which
// takes those into account.
//
// The KMIP state can differ from the state of the key's version. The version is active from its creation, because some databases never
// activate their keys, and only an active version can be suspended.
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

// ShownState returns the state that KMIP clients see for an object. An active object is shown as deactivated while it is suspended, locked
// down or held. KMIP has no suspended state, and a database that polls the state must not see Active for an object that it can no longer
// fetch.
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

// termSize is the length of a term in the index of KMIP objects. A term is a hash of something that clients can search for, such as a name.
// Hashing gives all terms the same length, whatever clients put into their names.
//
// For each object that clients can find, the index has one entry per term. The entry is the term followed by the name of the object's key.
const termSize = 16

var everyObject = strings.Repeat("\x00", termSize)

func (a Attribute) isIndexed() bool { return a.Name == AttributeName || a.Name == AttributeGroup }

func (a Attribute) term() string {
	sum := sha256.Sum256(slices.Concat([]byte(a.Name), a.Value))
	return string(sum[:termSize])
}

// scheduledIndexTerm converts an index term of an object into the term that is used while the object is scheduled for destruction.
// Ordinary searches do not use that term, so they do not find the object.
func scheduledIndexTerm(term string) string {
	return Attribute{Name: "Scheduled", Value: []byte(term)}.term()
}

// objectTerms returns the terms under which the key is listed in the index of KMIP objects. It returns none for other keys.
func (k *Key) objectTerms() (terms []string) {
	scheduled := k.Object != nil && k.PrimaryVersion().State == StateDestroyScheduled
	if !scheduled && !k.isLocatable() {
		return nil
	}
	terms = append(terms, everyObject)
	if k.Object.Identifier != "" {
		terms = append(terms, identifierTerm(k.Object.Identifier))
	}
	for _, a := range k.Object.Attributes {
		if a.isIndexed() {
			terms = append(terms, a.term())
		}
	}
	if scheduled {
		for i, term := range terms {
			terms[i] = scheduledIndexTerm(term)
		}
	}
	return terms
}

// isLocatable reports whether KMIP's Locate operation can find the key. The key must be a KMIP object that is not hidden, destroyed, or
// scheduled for destruction.
func (k *Key) isLocatable() bool {
	return k.Object != nil && k.Object.DestroyedAt.IsZero() && k.hasMaterial() && !k.PrimaryVersion().State.Doomed()
}

// indexObject adds the key's entries to the index of KMIP objects. If the argument by is negative, it removes them instead.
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
	ID              KeyID // is compared with Key.ObjectIdentifier
	Type            ObjectType
	Algorithm, Bits uint32
	UsageMask       uint32 // the object's usage mask must have all of these bits
	State           KeyState
	From, Until     Time        // the object must have been created in this range, which includes both ends
	Attributes      []Attribute // the object must have each of these values; Attribute.Index is ignored
}

func (f ObjectFilter) matches(s *State, k *Key, now Time) bool {
	o, created, id := k.Object, k.ObjectInitialDate(), KeyID(k.ObjectIdentifier())
	lacks := func(want Attribute) bool { return !slices.ContainsFunc(o.Attributes, want.sameValue) }
	return isUnsetOrEqual(f.ID, id) && isUnsetOrEqual(f.Type, o.Type) && isUnsetOrEqual(f.Algorithm, o.Algorithm) &&
		isUnsetOrEqual(f.Bits, o.Bits) &&
		o.UsageMask&f.UsageMask == f.UsageMask && (f.State == StateUnknown || f.State == s.ShownState(k, now)) &&
		!created.Before(f.From) && (f.Until.IsZero() || !created.After(f.Until)) && !slices.ContainsFunc(f.Attributes, lacks)
}

func isUnsetOrEqual[T comparable](want, have T) bool {
	var unset T
	return want == unset || want == have
}

// term chooses the index term to search for this filter. It prefers a name, which matches the fewest objects, and then a group. If the
// filter has neither, it returns the term that lists every object.
func (f ObjectFilter) term() string {
	for _, name := range []string{AttributeName, AttributeGroup} {
		if i := slices.IndexFunc(f.Attributes, func(a Attribute) bool { return a.Name == name }); i >= 0 {
			return f.Attributes[i].term()
		}
	}
	return everyObject
}

// Objects returns the KMIP objects in a folder and its subfolders that match the filter at the given time, sorted by name. It leaves out
// objects that are hidden, destroyed or scheduled for destruction, as KMIP's Locate does. If the filter has a name or a group, only the
// objects with that attribute are examined. The results must not be modified.
func (s *State) Objects(folder Scope, f ObjectFilter, now Time) (found []*Key) {
	return s.objectsWith(f.term(), folder, f, now)
}

// ScheduledObjects is like Objects, but finds the objects that are scheduled for destruction. The filter's State is ignored,
// because every such object had to be deactivated before its destruction could be scheduled.
func (s *State) ScheduledObjects(folder Scope, f ObjectFilter, now Time) []*Key {
	f.State = StateUnknown
	return s.objectsWith(scheduledIndexTerm(f.term()), folder, f, now)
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
