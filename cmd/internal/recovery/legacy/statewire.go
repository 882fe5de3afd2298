package legacy

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// The old release stored log entries and snapshot records as protobuf messages. They are read straight into today's types: each
// message is a table from its field numbers to the places where the values belong. A field that a table leaves out is skipped.

// value is one occurrence of a field on the wire.
type value struct {
	delimited bool // it is a string, bytes or a message, and not a number
	number    uint64
	bytes     []byte
}

// field stores a value.
type field func(value) error

// fields are those of one message, by number.
type fields map[protowire.Number]field

var errWireType = errors.New("it has the wrong wire type")

// decode reads a message. Its errors do not quote the message, which may hold a wrapped key.
func (f fields) decode(b []byte) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errors.New("a field has no tag")
		}
		b = b[n:]
		v := value{delimited: kind == protowire.BytesType}
		switch kind {
		case protowire.VarintType:
			v.number, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			v.bytes, n = protowire.ConsumeBytes(b)
		default: // the old schema has no other types
			return fmt.Errorf("field %d: %w", number, errWireType)
		}
		if n < 0 {
			return fmt.Errorf("field %d ends early", number)
		}
		b = b[n:]
		if store := f[number]; store != nil {
			if err := store(v); err != nil {
				return fmt.Errorf("field %d: %w", number, err)
			}
		}
	}
	return nil
}

func delimited(store func([]byte) error) field {
	return func(v value) error {
		if !v.delimited {
			return errWireType
		}
		return store(v.bytes)
	}
}

func varint(store func(uint64)) field {
	return func(v value) error {
		if v.delimited {
			return errWireType
		}
		store(v.number)
		return nil
	}
}

func message(f fields) field { return delimited(f.decode) }

func number[T ~uint8 | ~uint32 | ~uint64 | ~int64](into *T) field {
	return varint(func(n uint64) { *into = T(n) })
}

func flag(into *bool) field { return varint(func(n uint64) { *into = n != 0 }) }

func text[T ~string](into *T) field {
	return delimited(func(b []byte) error { *into = T(b); return nil })
}

func blob(into *[]byte) field {
	return delimited(func(b []byte) error { *into = bytes.Clone(b); return nil })
}

func digest(into *[32]byte) field {
	return delimited(func(b []byte) error {
		if len(b) != len(into) {
			return fmt.Errorf("a hash of %d bytes", len(b))
		}
		*into = [32]byte(b)
		return nil
	})
}

// whole decodes each occurrence of a field into a new T, and hands that on.
func whole[T any](of func(*T) field, take func(*T)) field {
	return func(v value) error {
		one := new(T)
		if err := of(one)(v); err != nil {
			return err
		}
		take(one)
		return nil
	}
}

func repeated[T any](into *[]T, of func(*T) field) field {
	return whole(of, func(one *T) { *into = append(*into, *one) })
}

func optional[T any](into **T, of func(*T) field) field {
	return whole(of, func(one *T) { *into = one })
}
