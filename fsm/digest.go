package fsm

import (
	"crypto/sha256"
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
		h := sha256.New()
		h.Write(domain("state digest"))
		var f frame
		h.Write(f.of(headerKind, s.header()))
		for _, k := range kinds {
			switch k.number {
			case keyKind:
				s.parts.each(s, func(part *[32]byte) { h.Write(part[:]) })
				continue
			case tombstoneKind:
				h.Write(s.tombstones.digest())
				continue
			}
			k.scan(s, func(row any) bool {
				h.Write(f.of(k.number, row))
				return true
			})
		}
		h.Sum(s.digest[:0])
	})
	return s.digest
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
			fresh = append(fresh, keyPart{k, sha256.Sum256(f.of(keyKind, k.unpack(&room)))})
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
