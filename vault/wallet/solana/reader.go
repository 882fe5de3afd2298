package solana

import "encoding/binary"

// reader keeps the first error that it meets, and from then on returns only empty values.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.rest, r.err = nil, err
	}
}

func (r *reader) take(n int) (b []byte) {
	if n > len(r.rest) {
		r.fail(invalid("the transaction is cut short, or is not for Solana"))
		return nil
	}
	b, r.rest = r.rest[:n], r.rest[n:]
	return b
}

// number reads up to 8 bytes, the lowest first.
func (r *reader) number(size int) uint64 {
	var b [8]byte
	copy(b[:], r.take(size))
	return binary.LittleEndian.Uint64(b[:])
}

func (r *reader) byte() byte { return byte(r.number(1)) }

// length reads a compact-u16, which the chain accepts only in its shortest form. No length in a packet needs its third byte.
func (r *reader) length() int {
	low := int(r.byte())
	if low < 0x80 {
		return low
	}
	high := int(r.byte())
	if high == 0 || high >= 0x80 {
		r.fail(invalid("a length in the message is too large, or not in its shortest form"))
		return 0
	}
	return high<<7 | low&0x7f
}

// skipTables passes over the address lookup tables of version 0, and counts them.
func (r *reader) skipTables() int {
	count := r.length()
	for i := 0; i < count && r.err == nil; i++ {
		r.take(len(address{}))
		r.take(r.length()) // the writable entries
		r.take(r.length()) // the others
	}
	return count
}
