// Package ttlv is KMIP's binary encoding (KMIP 1.4 §9.1): each item is a tag, a type, a length and a value, padded to eight bytes.
// It also has the numbers of the tags and enumerations that Conclave uses.
//
// Decoding is total and bounded, and its errors never quote a value, which may be a secret.
package ttlv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"
)

// Type is the type of an item.
type Type uint8

// The types of KMIP 1.x.
const (
	TypeStructure Type = iota + 1
	TypeInteger
	TypeLongInteger
	TypeBigInteger
	TypeEnumeration
	TypeBoolean
	TypeText
	TypeBytes
	TypeDateTime
	TypeInterval
)

// MaxDepth bounds how deeply structures nest. A Register with attributes in its key value needs 9 levels.
const MaxDepth = 16

const headerSize = 8

var (
	// ErrMalformed means that the bytes are not one whole item.
	ErrMalformed = errors.New("the message is not valid TTLV")
	// ErrTooLarge means that a message announces more bytes than its reader accepts.
	ErrTooLarge = errors.New("the message is too large")
)

// Item is one value with its tag. The zero Item stands for one that is absent: it is not encoded, and has no children.
type Item struct {
	Tag   Tag
	Type  Type
	Value []byte // without padding; nil for a structure
	Items []Item // of a structure
}

// Structure makes a structure.
func Structure(tag Tag, items ...Item) Item { return Item{Tag: tag, Type: TypeStructure, Items: items} }

// Integer makes an Integer from its 32 bits.
func Integer(tag Tag, v uint32) Item {
	return Item{Tag: tag, Type: TypeInteger, Value: binary.BigEndian.AppendUint32(nil, v)}
}

// Enumeration makes an Enumeration.
func Enumeration[E ~uint32](tag Tag, v E) Item {
	return Item{Tag: tag, Type: TypeEnumeration, Value: binary.BigEndian.AppendUint32(nil, uint32(v))}
}

// Boolean makes a Boolean.
func Boolean(tag Tag, v bool) Item {
	i := Item{Tag: tag, Type: TypeBoolean, Value: make([]byte, 8)}
	if v {
		i.Value[7] = 1
	}
	return i
}

// Text makes a Text String.
func Text(tag Tag, v string) Item { return Item{Tag: tag, Type: TypeText, Value: []byte(v)} }

// Bytes makes a Byte String that shares v.
func Bytes(tag Tag, v []byte) Item { return Item{Tag: tag, Type: TypeBytes, Value: v} }

// DateTime makes a Date-Time, which counts whole seconds.
func DateTime(tag Tag, v time.Time) Item {
	return Item{Tag: tag, Type: TypeDateTime, Value: binary.BigEndian.AppendUint64(nil, uint64(v.Unix()))}
}

// Present reports whether there is an item.
func (i Item) Present() bool { return i.Type != 0 }

// Find returns the item at a path of tags, taking the first child with each; the zero Item if there is none.
func (i Item) Find(path ...Tag) Item {
	for _, tag := range path {
		children := i.Items
		i = Item{}
		for _, child := range children {
			if child.Tag == tag {
				i = child
				break
			}
		}
	}
	return i
}

// All yields the children with a tag.
func (i Item) All(tag Tag) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for _, child := range i.Items {
			if child.Tag == tag && !yield(child) {
				return
			}
		}
	}
}

// Uint32 is the value of an Integer, an Enumeration or an Interval, and 0 for anything else.
func (i Item) Uint32() uint32 {
	if sizes[i.Type] != 4 {
		return 0
	}
	return binary.BigEndian.Uint32(i.Value)
}

// Bool is the value of a Boolean, and false for anything else.
func (i Item) Bool() bool { return i.Type == TypeBoolean && binary.BigEndian.Uint64(i.Value) != 0 }

// Text is the value of a Text String, and empty for anything else. Clients put any bytes there, so it need not be UTF-8.
func (i Item) Text() string {
	if i.Type != TypeText {
		return ""
	}
	return string(i.Value)
}

// Time is the value of a Date-Time, and zero for anything else.
func (i Item) Time() time.Time {
	if i.Type != TypeDateTime {
		return time.Time{}
	}
	return time.Unix(int64(binary.BigEndian.Uint64(i.Value)), 0).UTC()
}

// sizes has the length of each type that has a fixed one.
var sizes = [1 << 8]int{TypeInteger: 4, TypeLongInteger: 8, TypeEnumeration: 4, TypeBoolean: 8, TypeDateTime: 8, TypeInterval: 4}

func padded(n int) int { return (n + 7) &^ 7 }

// Size is the length of the item's encoding.
func (i Item) Size() int {
	if !i.Present() {
		return 0
	}
	size := headerSize + padded(len(i.Value))
	for _, child := range i.Items {
		size += child.Size()
	}
	return size
}

// Encode returns the item's encoding. It allocates once, so a caller who wipes the result leaves no copy of a secret behind.
func (i Item) Encode() []byte { return i.appendTo(make([]byte, 0, i.Size())) }

func (i Item) appendTo(b []byte) []byte {
	if !i.Present() {
		return b
	}
	b = binary.BigEndian.AppendUint64(b, uint64(i.Tag)<<40|uint64(i.Type)<<32)
	start := len(b)
	b = append(b, i.Value...)
	for _, child := range i.Items {
		b = child.appendTo(b)
	}
	length := len(b) - start
	binary.BigEndian.PutUint32(b[start-4:], uint32(length))
	return append(b, make([]byte, padded(length)-length)...)
}

// Content is the value as it is encoded, also for a structure. Compose is its inverse.
func (i Item) Content() []byte {
	if i.Type == TypeStructure {
		return i.Encode()[headerSize:]
	}
	return i.Value
}

// Compose makes an item from its type and its encoded value. ErrMalformed.
func Compose(tag Tag, t Type, content []byte) (Item, error) { return compose(tag, t, content, 1) }

// Decode decodes exactly one item, whose values share data. ErrMalformed.
func Decode(data []byte) (Item, error) {
	item, rest, err := next(data, 1)
	if err == nil && len(rest) > 0 {
		return Item{}, fmt.Errorf("%w: %d bytes follow its end", ErrMalformed, len(rest))
	}
	return item, err
}

func header(b []byte) (Tag, Type, uint32) {
	return Tag(binary.BigEndian.Uint32(b) >> 8), Type(b[3]), binary.BigEndian.Uint32(b[4:])
}

func next(data []byte, depth int) (item Item, rest []byte, err error) {
	if len(data) < headerSize {
		return Item{}, nil, fmt.Errorf("%w: it ends inside the header of an item", ErrMalformed)
	}
	tag, t, length := header(data)
	data = data[headerSize:]
	if uint64(length) > uint64(len(data)) || padded(int(length)) > len(data) {
		return Item{}, nil, fmt.Errorf("%w: item %s is longer than what contains it", ErrMalformed, tag)
	}
	item, err = compose(tag, t, data[:length:length], depth)
	return item, data[padded(int(length)):], err
}

func compose(tag Tag, t Type, content []byte, depth int) (Item, error) {
	switch {
	case t < TypeStructure || t > TypeInterval:
		return Item{}, fmt.Errorf("%w: item %s has the unknown type %d", ErrMalformed, tag, t)
	case sizes[t] != 0 && len(content) != sizes[t]:
		return Item{}, fmt.Errorf("%w: item %s has %d bytes, and its type has %d", ErrMalformed, tag, len(content), sizes[t])
	case t != TypeStructure:
		return Item{Tag: tag, Type: t, Value: content}, nil
	case depth > MaxDepth:
		return Item{}, fmt.Errorf("%w: structures are nested more than %d deep", ErrMalformed, MaxDepth)
	}
	item := Structure(tag)
	if len(content) > 0 {
		item.Items = make([]Item, 0, min(4, len(content)/headerSize)) // most structures have no more
	}
	for len(content) > 0 {
		child, rest, err := next(content, depth+1)
		if err != nil {
			return Item{}, err
		}
		item.Items, content = append(item.Items, child), rest
	}
	return item, nil
}

// Read reads the encoding of one structure with the given tag from a stream, for Decode. It refuses another tag (ErrMalformed) and more
// than limit bytes (ErrTooLarge) after the first eight bytes. It returns io.EOF only if the stream ends before the message.
func Read(r io.Reader, want Tag, limit int) ([]byte, error) {
	var head [headerSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	tag, t, length := header(head[:])
	switch {
	case tag != want || t != TypeStructure:
		return nil, fmt.Errorf("%w: it does not begin with the structure %s; only the binary encoding is spoken", ErrMalformed, want)
	case uint64(length)+headerSize > uint64(limit):
		return nil, fmt.Errorf("%w: it has %d bytes; the limit is %d", ErrTooLarge, uint64(length)+headerSize, limit)
	}
	const atOnce = 32 << 10 // beyond this, memory follows what arrives, and not what is announced
	message := append(make([]byte, 0, headerSize+min(int(length), atOnce)), head[:]...)
	message = message[:cap(message)]
	_, err := io.ReadFull(r, message[headerSize:])
	if more := int64(length) - atOnce; err == nil && more > 0 {
		grown := bytes.NewBuffer(message)
		_, err = io.CopyN(grown, r, more)
		message = grown.Bytes()
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return message, err
}
