package fsm

import (
	"context"
	"crypto/sha256"
	"hash"
	"sync"
)

// Digest is SHA-256 over the whole state, the applied index included, and equal on every node that applied the same entries.
// It is computed when first asked for, and kept in the state.
//
// It hashes the records of a snapshot in their order, which have one form for each value (codec.go). A key goes in as the hash of its record, and
// the hashes are remembered: the time is proportional to the keys that changed since the last digest of this machine, and to reading 32 bytes
// for each of the others. Tombstones have one hash together, until there is another one.
func (s *State) Digest() [32]byte {
	s.digestOnce.Do(func() {
		d := newDigester()
		var f frame
		d.add(s.framedHeader(&f))
		for _, k := range kinds {
			switch k.number {
			case keyKind:
				s.parts.each(s, d.addKeyHash)
			case tombstoneKind:
				d.endTombstones(s.tombstones.digest())
			default:
				s.recordsOf(k, &f, func(framed []byte) bool {
					d.add(framed)
					return true
				})
			}
		}
		s.digest = d.sum()
	})
	return s.digest
}

// digester computes a Digest from records in the order of a snapshot.
type digester struct {
	all        hash.Hash
	tombstones hash.Hash // nil once their hash is in all
	keyHash    [32]byte  // room for add, which would otherwise allocate for each key
}

func newDigester() digester {
	d := digester{all: sha256.New(), tombstones: sha256.New()}
	d.all.Write(domain("state digest"))
	return d
}

func (d *digester) add(framed []byte) {
	switch number := framed[frameSize]; {
	case number == keyKind:
		d.keyHash = sha256.Sum256(framed)
		d.addKeyHash(&d.keyHash)
	case number == tombstoneKind:
		d.tombstones.Write(framed[frameSize+1:])
	case number < keyKind: // these kinds stand before the keys, and all others after the tombstones
		d.all.Write(framed)
	default:
		d.endAddedTombstones()
		d.all.Write(framed)
	}
}

func (d *digester) addKeyHash(sum *[32]byte) { d.all.Write(sum[:]) }

func (d *digester) endTombstones(sum []byte) {
	d.all.Write(sum)
	d.tombstones = nil
}

func (d *digester) endAddedTombstones() {
	if d.tombstones != nil {
		d.endTombstones(d.tombstones.Sum(nil))
	}
}

func (d *digester) sum() [32]byte {
	d.endAddedTombstones()
	return [32]byte(d.all.Sum(nil))
}

// ComparableDigest is what replicas compare. Unlike Digest, it remembers no hash, so it sees a record that has changed in memory. It
// also notes Damage. It takes about as long as a snapshot, and its only error is that of ctx.
//
// Only builds of one release agree on it.
func (s *State) ComparableDigest(ctx context.Context) ([32]byte, error) {
	all := sha256.New()
	add := func(framed []byte) bool {
		all.Write(framed)
		return ctx.Err() == nil
	}
	var f frame
	add(s.framedHeader(&f))
	var use Use
	for _, k := range kinds {
		if k.number != useKind {
			s.recordsOf(k, &f, add)
			continue
		}
		s.uses.scan(func(stored *Use) bool {
			use.copyWithoutEmptyLists(stored)
			return add(f.of(useKind, &use))
		})
	}
	return [32]byte(all.Sum(nil)), ctx.Err()
}

// copyWithoutEmptyLists removes a harmless difference of clusters that began at feature level 1: an account whose last block was
// dropped is encoded on some nodes, and left out on those that have read it from a snapshot. It reuses the room of u's versions.
func (u *Use) copyWithoutEmptyLists(from *Use) {
	versions := append(u.Versions[:0], from.Versions...)
	*u = *from
	u.Versions = versions
	u.Limited.dropEmptyList()
	for i := range versions {
		versions[i].Protected.dropEmptyList()
	}
}

func (a *UseAccount) dropEmptyList() {
	if len(a.Blocks) == 0 {
		a.Blocks = nil
	}
}

// keyParts remembers the hash of each key's form, in the order of the keys. A record that is the same pointer is the same record, so
// what has to be hashed anew is what changed. It is shared by the states of a machine, and holds nothing before the first digest.
type keyParts struct {
	mu  sync.Mutex
	all []keyPart
}

type keyPart struct {
	key  *storedKey
	part [32]byte
}

// each yields the parts of a state's keys in order. The hashes of an older state are of use for a newer one and the other way round.
func (p *keyParts) each(s *State, yield func(*[32]byte)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old, fresh := p.all, make([]keyPart, 0, s.keys.Len())
	var f frame
	var room Key
	s.keys.Scan(func(name KeyName, k *storedKey) bool {
		for len(old) > 0 && old[0].key != k && old[0].key.name < name {
			old = old[1:]
		}
		if len(old) > 0 && old[0].key == k {
			fresh = append(fresh, old[0])
		} else {
			fresh = append(fresh, keyPart{k, sha256.Sum256(s.framedKey(k, &f, &room))})
		}
		yield(&fresh[len(fresh)-1].part)
		return true
	})
	p.all = fresh
}

// lazySum is shared by the states that have the same tombstones.
type lazySum struct {
	once sync.Once
	sum  [32]byte
}

func (t tombstones) digest() []byte {
	t.sum.once.Do(func() {
		h, room := sha256.New(), []byte(nil)
		t.records.Scan(func(_ KeyName, record string) bool {
			room = append(room[:0], record...)
			h.Write(room) // each one says where it ends
			return true
		})
		h.Sum(t.sum.sum[:0])
	})
	return t.sum.sum[:]
}
