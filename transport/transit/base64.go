package transit

import (
	"encoding/base64"
	"slices"

	vector "github.com/segmentio/asm/base64"

	"github.com/conclave-vault/conclave/internal/base64bits"
)

// leastBulk is the size in bytes from which base64 is encoded with the processor's vector instructions, which are slow to start. On a
// large message, encoding/base64 takes longer than the encryption. FuzzBase64 compares the two libraries.
const leastBulk = 256

func appendBase64(encoding *base64.Encoding, b, data []byte) []byte {
	if len(data) < leastBulk || encoding != std {
		return encoding.AppendEncode(b, data)
	}
	from, size := len(b), std.EncodedLen(len(data))
	b = slices.Grow(b, size)[:from+size]
	vector.StdEncoding.Encode(b[from:], data)
	return b
}

// plaintextOf reads the plaintext of an item, or of the request itself. A large one of the request goes into reused memory.
func (r *request) plaintextOf(p *params) []byte {
	if p == r.params {
		if text := p.text("plaintext"); len(text) >= leastBulk && len(text) <= maxPooledAnswer {
			room := r.scratch.plaintext.take(std.DecodedLen(len(text)))
			encoded := append(r.scratch.encoded.take(len(text)), text...) // the decoder reads bytes
			if n, err := vector.StdEncoding.Decode(room[:cap(room)], encoded); err == nil && base64bits.Check(text) == nil {
				return room[:n]
			}
		}
	}
	return p.message("plaintext")
}

func decodeBase64(encoding *base64.Encoding, text string) ([]byte, error) {
	if encoding != std {
		return encoding.DecodeString(text)
	}
	return vector.StdEncoding.DecodeString(text)
}
