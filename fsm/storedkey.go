package fsm

import (
	"reflect"
	"slices"
	"sync"
	"unique"
	"weak"
)

// storedKey is the compact form in which the state holds a key in memory. In most keys, most fields are zero or have the same values as in
// other keys, so a packed key takes less than half the memory of a Key.
//
// If a key sets a field for which storedKey has no room, the whole Key is kept unpacked. A new field of Key therefore needs no change in
// this file, unless most keys will set it.
type storedKey struct {
	name      KeyName
	id        KeyID
	traits    unique.Handle[keyTraits]
	createdAt Time
	revision  uint64
	first     packedVersion
	extras    *keyExtras // nil if all fields of keyExtras would be zero

	// These fields detect corruption of the record in memory: see damage.go.
	sum         uint32 // the record's checksum; valid only if summed is set
	summed      bool
	fromDamaged bool // set if a command derived this record from a damaged record

	mu           sync.Mutex
	lastReturned weak.Pointer[Key] // the result of the last call of storedKey.record
}

// keyTraits are the fields that many keys have in common.
type keyTraits struct {
	algorithm, class string
	owner            Actor
	primary          Version
}

// keyExtras holds the fields that a newly created secret key does not set. They are kept apart, so that such a key needs no memory for
// them.
type keyExtras struct {
	// full is the whole key, if it could not be packed. The only other field that then describes the key is storedKey.name.
	full     *Key
	labels   []Label
	metadata *Metadata
	barrier  Barrier
	later    []packedVersion
	public   [][]byte // the public key of each version; nil if no version has one
}

type packedVersion struct {
	traits                            unique.Handle[versionTraits]
	createdAt, activatedAt, changedAt Time
	changedIndex                      uint64
	// wrapped holds the version's Blob, followed by its MAC. No value that outlives the version's destruction may share this array, because
	// the wrapped key would then stay in memory.
	wrapped []byte
}

type versionTraits struct {
	reason, madeBy                       string
	blobBytes                            int
	version                              Version
	generation                           uint32
	state                                KeyState
	exportable, madeInSoftware, imported bool
}

// maxPackedVersions is the largest number of versions in a packed key. The limit keeps unpacking fast, because a use of any one version may
// have to unpack them all.
const maxPackedVersions = 16

// newStoredKey converts a key to its stored form, packed if possible. It takes ownership of k, which the caller must not modify afterwards.
func newStoredKey(k *Key) *storedKey {
	if p := packKey(*k); p != nil {
		return p
	}
	return &storedKey{name: k.Name, extras: &keyExtras{full: k}}
}

// packKey returns the packed form of a key, or nil if the key cannot be packed. It clears each field of k as it packs it. Any field that is
// still set at the end would be lost, so packKey then returns nil.
func packKey(k Key) *storedKey {
	p := &storedKey{name: move(&k.Name), id: move(&k.ID), createdAt: move(&k.CreatedAt), revision: move(&k.Revision)}
	traits := keyTraits{move(&k.Algorithm), move(&k.Class), move(&k.Owner), move(&k.Primary)}
	extras := keyExtras{labels: move(&k.Labels), metadata: move(&k.Metadata), barrier: move(&k.Barrier)}
	versions := move(&k.Versions)
	if len(versions) == 0 || len(versions) > maxPackedVersions || !isZero(&k) {
		return nil
	}
	extras.later = slices.Grow(extras.later, len(versions)-1)
	hasPublic := slices.ContainsFunc(versions, func(v KeyVersion) bool { return v.PublicKey != nil })
	for i, v := range versions {
		if hasPublic {
			extras.public = append(extras.public, move(&v.PublicKey))
		}
		switch packed := packVersion(&v); {
		case !isZero(&v):
			return nil
		case i == 0:
			p.first = packed
		default:
			extras.later = append(extras.later, packed)
		}
	}
	if p.traits = unique.Make(traits); !isZero(&extras) {
		p.extras = new(extras)
	}
	return p
}

func packVersion(v *KeyVersion) packedVersion {
	traits := versionTraits{
		move(&v.Reason), move(&v.MadeBy), len(v.Blob), move(&v.Version), move(&v.Generation), move(&v.State),
		move(&v.Exportable), move(&v.MadeInSoftware), move(&v.Imported),
	}
	p := packedVersion{unique.Make(traits), move(&v.CreatedAt), move(&v.ActivatedAt), move(&v.ChangedAt), move(&v.ChangedIndex), nil}
	if len(v.Blob) > 0 && len(v.MAC) > 0 {
		p.wrapped = slices.Clip(slices.Concat(move(&v.Blob), move(&v.MAC)))
	}
	return p
}

// move returns the value of a field, and sets the field to zero.
func move[T any](field *T) (value T) {
	value, *field = *field, value
	return value
}

// isZero reports whether all fields of a struct are zero. It uses reflection, because these structs cannot be compared with ==.
func isZero[T Key | KeyVersion | keyExtras](v *T) bool { return reflect.ValueOf(v).Elem().IsZero() }

// unpack returns the full Key. For a packed key, it fills in and returns the caller's buffer room, and reuses the array of room.Versions.
func (p *storedKey) unpack(room *Key) *Key {
	x := p.extras
	if x == nil {
		x = new(keyExtras)
	}
	if x.full != nil {
		return x.full
	}
	t, n := p.traits.Value(), 1+len(x.later)
	*room = Key{
		ID: p.id, Name: p.name, Algorithm: t.algorithm, Class: t.class, Owner: t.owner, Primary: t.primary, CreatedAt: p.createdAt,
		Revision: p.revision, Labels: x.labels, Metadata: x.metadata, Barrier: x.barrier, Versions: room.Versions,
	}
	if cap(room.Versions) < n {
		room.Versions = make([]KeyVersion, n)
	}
	room.Versions = room.Versions[:n]
	p.first.unpack(&room.Versions[0])
	for i := range x.later {
		x.later[i].unpack(&room.Versions[i+1])
	}
	for i, public := range x.public {
		room.Versions[i].PublicKey = public
	}
	return room
}

// Retained returns a copy of a key that State.Walk has yielded, which stays valid after the walk has gone on. Only the versions of a packed
// key are in the walk's buffer, so those of a large key are not copied.
func (k *Key) Retained() Key {
	kept := *k
	if len(k.Versions) <= maxPackedVersions {
		kept.Versions = slices.Clone(k.Versions)
	}
	return kept
}

// algorithm returns the key's algorithm without unpacking the key, because every increment of a backup asks for the algorithm of each key.
func (p *storedKey) algorithm() string {
	if p.extras != nil && p.extras.full != nil {
		return p.extras.full.Algorithm
	}
	return p.traits.Value().algorithm
}

func (p *packedVersion) unpack(v *KeyVersion) {
	t := p.traits.Value()
	// Clamp the length, which may be corrupt. The checksum must get the chance to report the damage, so slicing must not panic.
	blobEnd := min(max(t.blobBytes, 0), len(p.wrapped))
	*v = KeyVersion{
		Version: t.version, State: t.state, Reason: t.reason, Generation: t.generation, MadeBy: t.madeBy,
		Exportable: t.exportable, MadeInSoftware: t.madeInSoftware, Imported: t.imported,
		CreatedAt: p.createdAt, ActivatedAt: p.activatedAt, ChangedAt: p.changedAt, ChangedIndex: p.changedIndex,
		Blob: slices.Clip(p.wrapped[:blobEnd]), MAC: p.wrapped[blobEnd:],
	}
}

// record returns the unpacked key, or nil if p is nil. It keeps only a weak pointer to the result, so the unpacked key is freed when no
// caller uses it. Callers cannot notice that, because record returns the same pointer for as long as any caller holds it.
func (p *storedKey) record() *Key {
	switch {
	case p == nil:
		return nil
	case p.extras != nil && p.extras.full != nil:
		return p.extras.full
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.lastReturned.Value()
	if k == nil {
		k = p.unpack(new(Key))
		p.lastReturned = weak.Make(k)
	}
	return k
}
