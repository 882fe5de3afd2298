package cluster

import (
	"bufio"
	"bytes"
	"fmt"
)

// Raft's transport and memberlist decode MessagePack as it comes, without a limit of size. Measured with go-msgpack v2.1.5: a declared length alone costs
// nothing, it reads in pieces of 256 KiB; but it reads as long as something comes, copies what it has for each piece, and makes 162 MiB of 1 MiB of
// empty entries. So a message is taken in here first, by its structure only, and decoded when it is whole and has a sane form.

const (
	// maxPackedValue bounds one text or byte string, an entry's data: go-msgpack copies a long one again for every 256 KiB of it.
	maxPackedValue = MaxEntryBytes + raftEntrySlack
	// maxPackedItems bounds a list or a map, such as the entries of one message.
	maxPackedItems = 256
	// maxPackedDepth: a message holds a list, which holds entries.
	maxPackedDepth = 4
	// maxShortText bounds the texts of which a field is looked at: names.
	maxShortText = 512
	// packedItemCost is what an element of a list or map costs in memory at least.
	packedItemCost = 64
)

// packed is a message that is being taken in.
type packed struct {
	in    *bufio.Reader
	whole bytes.Buffer
	// pay is told of the memory that a value may cost, before it is read.
	pay func(n uint64) error
	bad error // what a message is that has no sane form
}

// item is a value: a number, or what has a length. Lists and maps are followed by their elements.
type item struct {
	n      uint64 // the number, or how many bytes or elements
	number bool   // not negative
	text   bool
	list   bool
	dict   bool
	bytes  []byte // of a field that is a short text
}

// take reads n bytes more.
func (p *packed) take(n uint64) ([]byte, error) {
	begin := p.whole.Len()
	for n > 0 {
		some, err := p.in.Peek(int(min(n, uint64(p.in.Size()))))
		p.whole.Write(some)
		if err != nil {
			return nil, err
		}
		n -= uint64(len(some))
		_, _ = p.in.Discard(len(some)) // it is there
	}
	return p.whole.Bytes()[begin:], nil
}

func (p *packed) uint(width uint64) (n uint64, err error) {
	read, err := p.take(width)
	for _, b := range read {
		n = n<<8 | uint64(b)
	}
	return n, err
}

// next reads one value (MessagePack specification, "Formats"), but not the elements of a list or map, nor the bytes of a text.
func (p *packed) next() (i item, err error) {
	first, err := p.uint(1)
	if err != nil {
		return i, err
	}
	sized := func(i item, width uint64) (item, error) {
		i.n, err = p.uint(width)
		return i, err
	}
	switch tag := byte(first); {
	case tag <= 0x7f:
		return item{n: first, number: true}, nil
	case tag <= 0x8f:
		return item{n: first & 0x0f, dict: true}, nil
	case tag <= 0x9f:
		return item{n: first & 0x0f, list: true}, nil
	case tag <= 0xbf:
		return item{n: first & 0x1f, text: true}, nil
	case tag == 0xc1:
		return i, fmt.Errorf("%w: tag %#x", p.bad, tag)
	case tag <= 0xc3, tag >= 0xe0: // nil, false, true, a small negative number
		return i, nil
	case tag <= 0xc6: // bytes
		return sized(item{text: true}, 1<<(tag-0xc4))
	case tag <= 0xc9: // extensions, which have a byte for their type
		i, err = sized(item{text: true}, 1<<(tag-0xc7))
		i.n++
		return i, err
	case tag <= 0xcb: // fractions
		return item{n: 4 << (tag - 0xca), text: true}, nil
	case tag <= 0xcf:
		return sized(item{number: true}, 1<<(tag-0xcc))
	case tag <= 0xd3:
		width := uint64(1) << (tag - 0xd0)
		i, err = sized(i, width)
		i.number = i.n>>(8*width-1) == 0
		return i, err
	case tag <= 0xd8:
		return item{n: 1<<(tag-0xd4) + 1, text: true}, nil
	case tag <= 0xdb:
		return sized(item{text: true}, 1<<(tag-0xd9))
	case tag <= 0xdd:
		return sized(item{list: true}, 2<<(tag-0xdc))
	default:
		return sized(item{dict: true}, 2<<(tag-0xde))
	}
}

// value reads one value with all that is in it.
func (p *packed) value(depth int) (item, error) {
	i, err := p.next()
	if err != nil {
		return i, err
	}
	cost, elements := uint64(1), uint64(0)
	switch {
	case i.text && i.n > maxPackedValue:
		return i, fmt.Errorf("%w: a value of %d bytes, at most %d", p.bad, i.n, maxPackedValue)
	case i.text:
		cost += i.n // all of it, so that no message begins that could not end
	case i.list, i.dict:
		if i.n > maxPackedItems || depth == 0 {
			return i, fmt.Errorf("%w: a list has %d items (at most %d), or is nested too deeply", p.bad, i.n, maxPackedItems)
		}
		if elements = i.n; i.dict {
			elements *= 2
		}
		cost += elements * packedItemCost
	}
	if err := p.pay(cost); err != nil {
		return i, err
	}
	if i.text {
		_, err = p.take(i.n)
	}
	for ; elements > 0 && err == nil; elements-- {
		_, err = p.value(depth - 1)
	}
	return i, err
}

// fields reads a map, whose keys are texts and differ.
func (p *packed) fields() (map[string]item, error) {
	m, err := p.next()
	if err != nil {
		return nil, err
	}
	if !m.dict || m.n > maxPackedItems {
		return nil, fmt.Errorf("%w: it is not a map, or too long", p.bad)
	}
	if err := p.pay(2*m.n*packedItemCost + 1); err != nil {
		return nil, err
	}
	all := make(map[string]item)
	for range m.n {
		key, err := p.value(0)
		if err != nil {
			return nil, err
		}
		if !key.text {
			return nil, fmt.Errorf("%w: a field without a name", p.bad)
		}
		name := string(p.whole.Bytes()[p.whole.Len()-int(key.n):])
		if _, again := all[name]; again {
			return nil, fmt.Errorf("%w: duplicate field %.32q", p.bad, name)
		}
		i, err := p.value(maxPackedDepth - 1)
		if err != nil {
			return nil, err
		}
		if i.text && i.n <= maxShortText {
			i.bytes = bytes.Clone(p.whole.Bytes()[p.whole.Len()-int(i.n):])
		}
		all[name] = i
	}
	return all, nil
}
