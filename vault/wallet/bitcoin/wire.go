package bitcoin

import (
	"bytes"
	"encoding/binary"

	"github.com/btcsuite/btcd/wire/v2"
)

// cursor reads Bitcoin's serialisation. It returns views of its input, and after the first failure only zeros.
type cursor struct {
	rest   []byte
	failed bool
}

// done reports whether everything was read, and nothing more.
func (c *cursor) done() bool { return !c.failed && len(c.rest) == 0 }

func (c *cursor) fail() { c.rest, c.failed = nil, true }

func (c *cursor) take(n int) []byte {
	if n > len(c.rest) {
		c.fail()
		return nil
	}
	taken := c.rest[:n:n]
	c.rest = c.rest[n:]
	return taken
}

// number reads a little-endian number of so many bytes.
func (c *cursor) number(size int) uint64 {
	var b [8]byte
	copy(b[:], c.take(size))
	return binary.LittleEndian.Uint64(b[:])
}

// compact reads a compact size in its shortest form.
func (c *cursor) compact() uint64 {
	n, size := c.number(1), 1
	if n >= 0xfd {
		size += 2 << (n - 0xfd)
		n = c.number(size - 1)
	}
	if size != wire.VarIntSerializeSize(n) {
		c.fail()
		return 0
	}
	return n
}

// count reads the number of things that follow, each of which needs at least the given bytes, so a count that cannot be true fails before
// anything is allocated.
func (c *cursor) count(each int) int {
	n := c.compact()
	if n > uint64(len(c.rest)/each) {
		c.fail()
		return 0
	}
	return int(n)
}

func (c *cursor) bytes() []byte { return c.take(c.count(1)) }

func (c *cursor) output() *wire.TxOut {
	amount := int64(c.number(8))
	return wire.NewTxOut(amount, c.bytes())
}

const (
	minInputSize  = 32 + 4 + 1 + 4
	minOutputSize = 8 + 1
)

// parseTransaction skips witnesses, which are no part of a transaction's id, and reports whether there were any.
func parseTransaction(raw []byte) (tx *wire.MsgTx, witness, ok bool) {
	c := &cursor{rest: raw}
	tx = &wire.MsgTx{Version: int32(c.number(4))}
	c.rest, witness = bytes.CutPrefix(c.rest, []byte{0, 1})
	for range c.count(minInputSize) {
		in := new(wire.TxIn)
		copy(in.PreviousOutPoint.Hash[:], c.take(32))
		in.PreviousOutPoint.Index = uint32(c.number(4))
		in.SignatureScript = c.bytes()
		in.Sequence = uint32(c.number(4))
		tx.AddTxIn(in)
	}
	for range c.count(minOutputSize) {
		tx.AddTxOut(c.output())
	}
	if witness {
		for range tx.TxIn {
			for range c.count(1) {
				c.bytes()
			}
		}
	}
	tx.LockTime = uint32(c.number(4))
	return tx, witness, c.done()
}
