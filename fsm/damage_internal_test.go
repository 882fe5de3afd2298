package fsm

import (
	"math/rand/v2"
	"reflect"
	"sync"
	"unique"
	"unsafe"
	"weak"
)

// onPurpose has the damage flags of the machines in which a test has changed a record.
var onPurpose sync.Map

// ExpectDamage keeps the audit of each command from panicking on damage to the machine of a state.
func ExpectDamage(s *State) { onPurpose.Store(s.damage, true) }

func damagedOnPurpose(s *State) bool {
	_, found := onPurpose.Load(s.damage)
	return found
}

// DamageName changes a key's name, both in its record and in the tree, which share those bytes.
func DamageName(s *State, name KeyName) {
	ExpectDamage(s)
	k, _ := s.keys.Delete(name)
	k.name = KeyName(flippedText(string(name), 0))
	k.lastReturned = weak.Pointer[Key]{}
	s.keys.Set(k.name, k)
}

// These are the targets of FlipBit that have checksums. The master's record is part of the header, so no kind has its number.
const (
	KeyRecords       = keyKind
	TombstoneRecords = tombstoneKind
	MasterRecord     = 255
)

// FlipBit changes one random bit of a random record of a kind, where the state keeps it. It reports false if there is no such record.
// It changes values, and no pointer or length of a slice.
func FlipBit(s *State, number byte, r *rand.Rand) bool {
	ExpectDamage(s)
	var b bitPicker
	storedRecordsOf(s, number, &b)
	return b.flip(r)
}

func storedRecordsOf(s *State, number byte, b *bitPicker) {
	switch number {
	case MasterRecord:
		b.walk(reflect.ValueOf(s.master))
	case headerKind:
		b.walk(reflect.ValueOf(&s.cluster))
		b.walk(reflect.ValueOf(&s.ledger))
	case keyKind:
		for _, k := range s.keys.Values() {
			b.walk(reflect.ValueOf(k))
		}
	case tombstoneKind:
		s.tombstones.records.Scan(func(name KeyName, record string) bool {
			b.add(8*len(record), func(bit int) { s.tombstones.records.Set(name, flippedText(record, bit)) })
			return true
		})
	case useKind:
		s.uses.all.Scan(func(id KeyID, brief briefUse) bool {
			if brief == (briefUse{}) {
				b.walk(reflect.ValueOf(s.uses.getFull(id)))
			} else {
				b.walkThen(reflect.ValueOf(&brief), func() { s.uses.all.Set(id, brief) })
			}
			return true
		})
	case ordinaryRequestKind:
		for _, p := range s.requests.ordinary.(packedRequests).tree.Items() {
			b.walk(reflect.ValueOf(p))
		}
	default:
		for _, k := range kinds {
			if k.number == number {
				k.scan(s, func(row any) bool { b.walk(reflect.ValueOf(row)); return true }) // any is the type of the rows of a kind
			}
		}
	}
}

// bitPicker collects the fields of records, to change one of their bits.
type bitPicker struct {
	fields []bitField
	total  int
}

type bitField struct {
	bits int
	flip func(bit int)
}

func (b *bitPicker) add(bits int, flip func(bit int)) {
	b.fields = append(b.fields, bitField{bits, flip})
	b.total += bits
}

func (b *bitPicker) flip(r *rand.Rand) bool {
	if b.total == 0 {
		return false
	}
	bit := r.IntN(b.total)
	for _, f := range b.fields {
		if bit < f.bits {
			f.flip(bit)
			break
		}
		bit -= f.bits
	}
	return true
}

// walkThen is walk for a copy, which store puts back after a change.
func (b *bitPicker) walkThen(v reflect.Value, store func()) {
	var inner bitPicker
	inner.walk(v)
	for _, f := range inner.fields {
		b.add(f.bits, func(bit int) { f.flip(bit); store() })
	}
}

// walkHandle leaves the interned value alone, because every other test shares it.
func walkHandle[T comparable](b *bitPicker, h *unique.Handle[T]) {
	if *h != (unique.Handle[T]{}) {
		value := h.Value()
		b.walkThen(reflect.ValueOf(&value), func() { *h = unique.Make(value) })
	}
}

func (b *bitPicker) walk(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			b.walk(v.Elem())
		}
	case reflect.Struct:
		b.walkStruct(v)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			b.walk(v.Index(i))
		}
	case reflect.String: // a copy, because the bytes may be a constant
		b.add(8*v.Len(), func(bit int) { v.SetString(flippedText(v.String(), bit)) })
	case reflect.Bool:
		b.add(1, func(int) { v.SetBool(!v.Bool()) })
	default:
		if v.CanInt() {
			b.add(v.Type().Bits(), func(bit int) { v.SetInt(v.Int() ^ 1<<bit) })
		} else if v.CanUint() {
			b.add(v.Type().Bits(), func(bit int) { v.SetUint(v.Uint() ^ 1<<bit) })
		}
	}
}

func (b *bitPicker) walkStruct(v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *unique.Handle[keyTraits]:
		walkHandle(b, p)
	case *unique.Handle[versionTraits]:
		walkHandle(b, p)
	case *unique.Handle[Actor]:
		walkHandle(b, p)
	case *sync.Mutex:
	default:
		for i := range v.NumField() {
			f := v.Field(i)
			b.walk(reflect.NewAt(f.Type(), unsafe.Pointer(f.UnsafeAddr()))) //nolint:gosec // it makes an unexported field writable
		}
	}
}

func flippedText(text string, bit int) string {
	b := []byte(text)
	b[bit/8] ^= 1 << (bit % 8)
	return string(b)
}
