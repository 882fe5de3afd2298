package transit

import (
	"encoding/binary"
	"slices"
	"sync"
)

// leastBulk is the size in bytes from which base64Pairs pays for its place in the processor's cache.
const leastBulk = 1 << 10

// base64Pairs has the two characters for each 12 bits, the first in the low byte.
var base64Pairs = sync.OnceValue(func() *[1 << 12]uint16 {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	var pairs [1 << 12]uint16
	for i := range pairs {
		pairs[i] = uint16(alphabet[i>>6]) | uint16(alphabet[i&63])<<8
	}
	return &pairs
})

// appendPublicBase64 is a faster std.AppendEncode, which takes longer than the encryption of a large message. It must not get a
// secret, because its table spans many cache lines.
func appendPublicBase64(b, data []byte) []byte {
	pairs := base64Pairs()
	b = slices.Grow(b, std.EncodedLen(len(data)))
	room := b[len(b):cap(b)]
	for len(data) > 8 && len(room) > 8 {
		w := binary.BigEndian.Uint64(data) // of which six bytes are encoded
		binary.LittleEndian.PutUint64(room,
			uint64(pairs[w>>52])|uint64(pairs[w>>40&0xfff])<<16|uint64(pairs[w>>28&0xfff])<<32|uint64(pairs[w>>16&0xfff])<<48)
		data, room = data[6:], room[8:]
	}
	return std.AppendEncode(b[:cap(b)-len(room)], data)
}
