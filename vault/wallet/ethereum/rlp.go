package ethereum

import (
	"bytes"
	"encoding/binary"
	"math/big"
	"slices"
)

// RLP is only ever encoded here (Yellow Paper, appendix B). Requests arrive as JSON.

func rlpBytes(b []byte) []byte {
	if len(b) == 1 && b[0] < 0x80 {
		return []byte{b[0]}
	}
	return rlpItem(0x80, b)
}

// rlpNumber encodes a big-endian number, which must lose its leading zeros.
func rlpNumber(b []byte) []byte { return rlpBytes(bytes.TrimLeft(b, "\x00")) }

func rlpBig(n *big.Int) []byte { return rlpBytes(n.Bytes()) }

func rlpUint(n uint64) []byte { return rlpNumber(binary.BigEndian.AppendUint64(nil, n)) }

// rlpList joins encoded items.
func rlpList(items ...[]byte) []byte { return rlpItem(0xc0, slices.Concat(items...)) }

func rlpItem(base byte, payload []byte) []byte {
	const maxShort = 55
	if len(payload) <= maxShort {
		return slices.Concat([]byte{base + byte(len(payload))}, payload)
	}
	length := bytes.TrimLeft(binary.BigEndian.AppendUint64(nil, uint64(len(payload))), "\x00")
	return slices.Concat([]byte{base + maxShort + byte(len(length))}, length, payload)
}
