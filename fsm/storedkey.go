package fsm

import (
	"reflect"
	"slices"
	"sync"
	"unique"
	"weak"
)

// storedKey is a key as the catalog holds it. Most fields of most keys are zero or equal to the fields of other
// keys, so a key is packed into less than half of its usual memory. A key that sets a field which storedKey lacks
// is kept in full. A new field of Key therefore needs no change in this file, unless most keys will set it.
type storedKey struct {
	name      KeyName
	id        KeyID
	traits    unique.Handle[keyTraits]
	createdAt Time
	revision  uint64
	first     packedVersion
	extras    *keyExtras // nil if all are zero

	// These fields find damage in memory: see damage.go.
	sum         uint32 // the checksum of the record, once summed is set
	summed      bool
	fromDamaged bool // a command has made this record from a damaged one

	mu           sync.Mutex
	lastReturned weak.Pointer[Key] // the key that storedKey.record returned last
}

// keyTraits are the fields that many keys have in common.
type keyTraits struct {
	algorithm, class string
	owner            Actor
	primary          Version
}

// keyExtras are the fields that a new secret key lacks.
type keyExtras struct {
	full     *Key // if set, the key is not packed, and only storedKey.name is used beside it
	labels   []Label
	metadata *Metadata
	barrier  Barrier
	later    []packedVersion
	public   [][]byte // of each version; nil if none has a public key
}

type packedVersion struct {
	traits                            unique.Handle[versionTraits]
	createdAt, activatedAt, changedAt Time
	changedIndex                      uint64
	// wrapped is the blob and then its MAC. Nothing that outlives a destruction may share this array, or the array would stay in memory.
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

// maxPackedVersions bounds the work of unpacking, which a use of any version may need.
const maxPackedVersions = 16

// storeKey takes ownership of a record, which must not be modified afterwards.
func storeKey(k *Key) *storedKey {
	if p := packKey(*k); p != nil {
		return p
	}
	return &storedKey{name: k.Name, extras: &keyExtras{full: k}}
}

// packKey moves the fields that it can pack out of k. It returns nil if any field is still set afterwards, because
// that field would be lost.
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

// move returns a field of any type, and leaves zero in its place.
func move[T any](field *T) (value T) {
	value, *field = *field, value
	return value
}

// isZero also works for structs that cannot be compared.
func isZero[T Key | KeyVersion | keyExtras](v *T) bool { return reflect.ValueOf(v).Elem().IsZero() }

// unpack returns the key. If the key is packed, unpack writes it into room, and reuses the array of room.Versions.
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

// algorithm returns the key's algorithm without unpacking the key, because every increment of a backup asks for the algorithm of each key.
func (p *storedKey) algorithm() string {
	if p.extras != nil && p.extras.full != nil {
		return p.extras.full.Algorithm
	}
	return p.traits.Value().algorithm
}

func (p *packedVersion) unpack(v *KeyVersion) {
	t := p.traits.Value()
	blobEnd := min(max(t.blobBytes, 0), len(p.wrapped)) // a damaged length must reach the checksum, and not panic
	*v = KeyVersion{
		Version: t.version, State: t.state, Reason: t.reason, Generation: t.generation, MadeBy: t.madeBy,
		Exportable: t.exportable, MadeInSoftware: t.madeInSoftware, Imported: t.imported,
		CreatedAt: p.createdAt, ActivatedAt: p.activatedAt, ChangedAt: p.changedAt, ChangedIndex: p.changedIndex,
		Blob: slices.Clip(p.wrapped[:blobEnd]), MAC: p.wrapped[blobEnd:],
	}
}

// record returns the unpacked key, or nil if p is nil. It returns the same pointer for as long as any caller holds
// that pointer, so callers cannot tell that the key is freed in between.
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
