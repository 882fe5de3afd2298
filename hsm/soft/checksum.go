package soft

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"unsafe"

	"github.com/conclave-vault/conclave/hsm"
)

var errDamagedCopy = fmt.Errorf("%w: the key's cached copy has changed in memory", hsm.ErrIntegrity)

// memory lists the pieces of memory that hold an open key (a working copy), so that a checksum can detect their corruption. The slices
// point to the key's own bytes, which do not change while the key is open.
type memory [][]byte

// checksum returns the CRC-32C of the memory. CRC-32C detects every single-bit error, and CPUs have an instruction for it. It detects
// accidental corruption, and does not stop an attacker.
func (m memory) checksum() (sum uint32) {
	table := crc32.MakeTable(crc32.Castagnoli) // package crc32 builds this table only once
	for _, part := range m {
		sum = crc32.Update(sum, table, part)
	}
	return sum
}

// memoryOf collects the memory that holds the given keys, by following their pointers and slices down to numbers and bytes. It accepts keys
// of any type and uses reflection, because libraries keep expanded keys in private fields, and a key's encoding shows only its seed. It
// does not follow interfaces or functions, because those lead to the curves that all keys share.
func memoryOf(keys ...any) memory {
	m := make(memory, 0, len(keys))
	for _, key := range keys {
		m = m.appendValue(reflect.ValueOf(key))
	}
	return m
}

func (m memory) appendValue(v reflect.Value) memory {
	switch kind := v.Kind(); {
	case v.CanAddr() && hasOnlyScalars(v.Type()):
		return m.appendBytes(v.Addr().UnsafePointer(), int(v.Type().Size()))
	case kind == reflect.Pointer && !v.IsNil():
		return m.appendValue(v.Elem())
	case kind == reflect.Slice && hasOnlyScalars(v.Type().Elem()):
		return m.appendBytes(v.UnsafePointer(), v.Len()*int(v.Type().Elem().Size()))
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range v.Len() {
			m = m.appendValue(v.Index(i))
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			m = m.appendValue(v.Field(i))
		}
	}
	return m
}

func (m memory) appendBytes(start unsafe.Pointer, size int) memory {
	if size == 0 {
		return m
	}
	return append(m, unsafe.Slice((*byte)(start), size))
}

// hasOnlyScalars reports whether a type consists only of numbers and booleans.
func hasOnlyScalars(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return hasOnlyScalars(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if !hasOnlyScalars(t.Field(i).Type) {
				return false
			}
		}
		return true
	default:
		return t.Kind() <= reflect.Complex128
	}
}
