package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// A key whose last version is destroyed leaves a tombstone: what is left of its record when all is taken out that only a living key needs. It keeps the name and the
// id from being used again, and says for ever what became of the key. What happened to it before is in the lifecycle log. There may be ten times as many as keys, and
// hardly one is ever looked at, so the state has them as snapshots do, encoded.
type tombstones struct {
	records sorted[KeyName, string]
	sum     *lazySum // of the records
	latest  Time     // when the newest of their destructions was complete

	checksum uint32 // see tombstoneSum
}

func (t tombstones) copy() tombstones {
	t.records = t.records.copy()
	return t
}

// add takes a key's name and id from the record, in which they stand, so that they take no room of their own.
func (t *tombstones) add(k *Key, record string) (_ KeyID, _ KeyName, twice bool) {
	part := func(text string) string { i := strings.Index(record, text); return record[i : i+len(text)] }
	name := KeyName(part(string(k.Name)))
	replaced, twice := t.records.Load(name, record)
	t.checksum ^= tombstoneSum([]byte(replaced)) ^ tombstoneSum([]byte(record)) // the sum of no bytes is zero
	t.sum = new(lazySum)
	for _, v := range k.Versions {
		t.latest = max(t.latest, v.destruction().DoneAt)
	}
	return KeyID(part(string(k.ID))), name, twice
}

func (t tombstones) key(name KeyName) *Key {
	record, found := t.records.Get(name)
	if !found {
		return nil
	}
	return unearthed(record)
}

func unearthed(record string) *Key {
	k := new(Key)
	if _, err := decode([]byte(record), k); err != nil {
		panic(fmt.Sprintf("fsm: decoding a tombstone: %v", err)) // it was encoded here, or decoded when it was restored
	}
	return k
}

var tombstoneTable = kind{
	number: tombstoneKind,
	row:    reflect.TypeFor[Key](),
	init:   func(s *State) { s.tombstones = tombstones{records: newSorted[KeyName, string](), sum: new(lazySum)} },
	copy:   func(from, to *State) { to.tombstones = from.tombstones.copy() },
	scan: func(s *State, yield func(any) bool) {
		s.tombstones.records.Scan(func(_ KeyName, record string) bool { return yield(cbor.RawMessage(record)) })
	},
	read: func(s *restoration, record []byte) error {
		k := new(Key)
		if unknown, err := decode(record, k); err != nil || unknown {
			return invalid("it is malformed or from a newer release")
		}
		if err := k.whole(); err != nil {
			return err
		}
		if !k.Destroyed() {
			return invalid("key %s is not destroyed", k.Name)
		}
		id, name, twice := s.state.tombstones.add(k, string(record))
		if twice {
			return invalid("it appears twice")
		}
		k.tally(s.state, 1)
		s.ids = append(s.ids, nameOf{firstBytes(string(id)), id, name})
		return nil
	},
}

// Destroyed reports whether no version of the key is left: what is known of it is what its tombstone says.
func (k *Key) Destroyed() bool {
	return len(k.Versions) > 0 && !slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return !v.State.Destroyed() })
}

// remains is what a tombstone keeps of a key. It keeps the label users, so the key's former users can still read it.
func (k *Key) remains() Key {
	r := Key{
		ID: k.ID, Name: k.Name, Algorithm: k.Algorithm, Class: k.Class, CreatedAt: k.CreatedAt, Primary: k.Primary, Revision: k.Revision, PublicOnly: k.PublicOnly,
		Versions: make([]KeyVersion, len(k.Versions)), Copies: k.Copies,
	}
	if i := slices.IndexFunc(k.Labels, func(l Label) bool { return l.Name == UsersLabel }); i >= 0 {
		r.Labels = k.Labels[i : i+1]
	}
	for i, v := range k.Versions {
		d := v.destruction()
		r.Versions[i] = KeyVersion{
			Version: v.Version, State: v.State, ChangedAt: v.ChangedAt, CompromisedAt: v.CompromisedAt, OccurredAt: v.OccurredAt, Tainted: v.Tainted, Aliases: v.Aliases,
			Destruction: &Destruction{DoneAt: d.DoneAt, Except: d.Except},
		}
	}
	return r
}

// bury puts a tombstone in the place of a destroyed key's record, or of its tombstone. Dates, uses and the count of its class forget the key.
func (k *Key) bury(s *State) {
	if was, living := s.keys.Delete(k.Name); living {
		old := was.record()
		s.checkReplacedKey(was, old)
		s.byName.delete(k.Name)
		for _, e := range s.Schedule().appendDues(nil, old) {
			s.schedule.Delete(e)
		}
		s.countKey(old.Class, -1)
		old.tally(s, -1)
		k.tally(s, 1)
		if c := s.Classes().Record(old.Class); c != nil && c.Lease == LeaseAvailable {
			s.leftAvailable = s.applied
		}
		s.forgetWallet(k.Name)
		s.uses.delete(k.ID)
		s.worn.Delete(k.ID)
		s.names.Delete(k.ID) // the entry points into the old record, which must be freed
	}
	record, err := encoding.Marshal(k.remains())
	if err != nil {
		panic(fmt.Sprintf("fsm: encoding a tombstone: %v", err))
	}
	id, name, _ := s.tombstones.add(k, string(record))
	s.names.Set(id, name)
}

// KeyCount is how many keys there are.
type KeyCount struct{ Living, Destroyed int }

// CountKeys counts the keys.
func (s *State) CountKeys() KeyCount { return KeyCount{s.keys.Len(), s.tombstones.records.Len()} }

// Left is how many keys can be created before one has to be destroyed.
func (n KeyCount) Left() int { return MaxKeys - n.Living }

// NamesLeft is how many keys can ever be created.
func (n KeyCount) NamesLeft() int { return MaxTombstones - n.Living - n.Destroyed }

// room refuses a creation for which there is none. A key is counted as the tombstone that it will be, so no destruction is ever refused.
func (n KeyCount) room() error {
	switch {
	case n.NamesLeft() <= 0:
		return refuse(CodeLimit, "the cluster has %d keys and %d destroyed keys, whose names are kept permanently; the limit is %d in total: "+
			"create further keys in another cluster",
			n.Living, n.Destroyed, MaxTombstones)
	case n.Left() <= 0:
		return refuse(CodeLimit, "the cluster has %d keys, which is its limit: destroy keys that are no longer needed (conclave key destroy)",
			n.Living)
	}
	return nil
}

// ascend yields by name at most limit (0 or less: all) objects whose names begin with prefix and come after a name ("": from the start).
func ascend[V any](objects sorted[KeyName, V], prefix string, after KeyName, limit int, yield func(V)) {
	n := 0
	objects.Ascend(max(after, KeyName(prefix)), func(name KeyName, v V) bool {
		if !strings.HasPrefix(string(name), prefix) {
			return false
		}
		if name != after {
			yield(v)
			n++
		}
		return limit <= 0 || n < limit
	})
}
