package usage

import (
	"encoding/binary"
	"errors"

	"github.com/conclave-vault/conclave/internal/datakey"
)

// A record's data on the disk is: the clear part of its entry ‖ the rest, sealed. The seal covers the clear part and the record's number.
//
// Of an entry with names only the kind is clear, and its count of uses. The other entries are clear: they hold times,
// counts and the links between files. The chain is over the bytes on the disk. So a log can be verified without its key, and its hashes
// confirm no guess.

// private reports whether entries of a kind have names.
func (k Kind) private() bool {
	return k == KindUse || k == KindDoor || k == KindStart || k == KindAlert || k == KindRead || k == kindCounted
}

// clearBytes is how much of a private entry is not sealed.
func (k Kind) clearBytes() int {
	if k == kindCounted {
		return 1 + 8
	}
	return 1
}

func place(b []byte, number uint64, clear []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(b, magic...), number), clear...)
}

// sealer has the buffers that Run seals entries in.
type sealer struct{ sealed, place []byte }

// seal returns the data of a record, which is good until the next call.
func (s *sealer) seal(key *datakey.Key, number uint64, entry []byte) []byte {
	clear := len(entry)
	if kind := Kind(entry[0]); kind.private() {
		clear = kind.clearBytes()
	}
	s.place = place(s.place[:0], number, entry[:clear])
	s.sealed = key.Seal(append(s.sealed[:0], entry[:clear]...), entry[clear:], s.place)
	return s.sealed
}

// errKey is for a record that fits the chain: so it is no accident.
var errKey = errors.New("this log key does not open it: the key is another node's, or the record was forged")

// openEntry is total. Without a key it verifies no seal, and an entry with names has only its kind.
func openEntry(key *datakey.Key, number uint64, data []byte) (Entry, error) {
	if len(data) <= datakey.Overhead {
		return Entry{}, errEntry
	}
	kind, clear := Kind(data[0]), len(data)-datakey.Overhead
	if kind.private() {
		clear = kind.clearBytes() // less than the overhead, so it is there
	}
	entry := data[:clear:clear]
	if key == nil && kind == kindCounted {
		return Entry{Kind: KindUse, Count: binary.BigEndian.Uint64(entry[1:])}, nil
	}
	if key == nil && kind.private() {
		return Entry{Kind: kind}, nil
	}
	if key != nil {
		var err error
		entry, err = key.Open(entry, data[clear:], place(make([]byte, 0, len(magic)+8+clear), number, entry))
		if errors.Is(err, datakey.ErrIncomplete) {
			return Entry{}, err
		}
		if err != nil {
			return Entry{}, errKey
		}
	}
	return decodeEntry(entry)
}
