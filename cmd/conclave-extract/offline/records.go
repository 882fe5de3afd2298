package offline

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// The kinds of record that matter here. A destroyed key has a record of its own kind, with the same entries.
const headerKind, keyKind, destroyedKind = 0, 7, 12

// A record begins with the length and the checksum of its body.
const frameSize, maxBodySize = 8, 16 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// intactBody returns the body of the record at the start of the text, or nil if no intact record starts there.
func intactBody(text []byte) []byte {
	if len(text) < frameSize+2 {
		return nil
	}
	size, rest := int64(binary.BigEndian.Uint32(text)), text[frameSize:]
	isMap := rest[1]>>5 == 5 // CBOR's major type; this spares most checksums during the search for the next record
	if !isMap || size < 2 || size > min(maxBodySize, int64(len(rest))) {
		return nil
	}
	if crc32.Checksum(rest[:size], castagnoli) != binary.BigEndian.Uint32(text[4:]) {
		return nil
	}
	return rest[:size]
}

// addRecords adds the keys of a snapshot or an increment, and reports each record that it skips.
//
// An increment's references to the backup's records are ignored: they count positions, which damage would shift. No key ever leaves
// the state, so it is enough that a key's later record replaces its earlier one.
func (s *State) addRecords(text []byte, damaged func(problem string)) {
	for number := 0; len(text) > 0; number++ {
		body := intactBody(text)
		if body == nil {
			end := 1 // the record's length may be the damaged part, so search for the next record
			for end < len(text) && intactBody(text[end:]) == nil {
				end++
			}
			damaged(fmt.Sprintf("skipped %d damaged bytes at record %d%s", end, number, guessKeys(text[:end])))
			text = text[end:]
			continue
		}
		if err := s.addRecord(body[0], body[1:]); err != nil {
			damaged(fmt.Sprintf("skipped the malformed record %d%s", number, guessKeys(body)))
		}
		text = text[frameSize+len(body):]
	}
}

// stateDigest returns the digest of a snapshot's records, in hexadecimal. It is empty if a record is not intact.
func stateDigest(text []byte) string {
	var before, keys, destroyed, after []byte
	for len(text) > 0 {
		body := intactBody(text)
		if body == nil {
			return ""
		}
		record := text[:frameSize+len(body)]
		switch kind := body[0]; {
		case kind < keyKind:
			before = append(before, record...)
		case kind == keyKind:
			sum := sha256.Sum256(record)
			keys = append(keys, sum[:]...)
		case kind == destroyedKind:
			destroyed = append(destroyed, body[1:]...)
		default:
			after = append(after, record...)
		}
		text = text[len(record):]
	}
	ofDestroyed := sha256.Sum256(destroyed)
	return fmt.Sprintf("%x", sha256.Sum256(slices.Concat([]byte(field("conclave/v1/state digest")), before, keys, ofDestroyed[:], after)))
}

type stateHeader struct {
	Cluster clusterRecord `cbor:"3,keyasint"`
	Master  struct {
		Rotation struct {
			Former []byte `cbor:"2,keyasint"`
		} `cbor:"8,keyasint"`
	} `cbor:"8,keyasint"`
}

func (s *State) addRecord(kind byte, entries []byte) error {
	switch kind {
	case headerKind:
		var header stateHeader
		if err := cbor.Unmarshal(entries, &header); err != nil {
			return err
		}
		s.cluster = header.Cluster
		// If the increment's record of a key is damaged, the backup's record stays, and may still need the former master.
		if former := header.Master.Rotation.Former; former != nil {
			s.former = former
		}
	case keyKind, destroyedKind:
		key := new(Key)
		if err := cbor.Unmarshal(entries, key); err != nil {
			return err
		}
		s.keys[key.ID] = key
	}
	return nil
}

// guessKeys names the keys whose records seem to begin in damaged bytes.
func guessKeys(text []byte) (names string) {
	// After its kind and the head of its map, a key's record has entry 1 with an ID of 36 characters, and entry 2 with the name.
	const idEntry, idSize = "\x01\x78\x24", 36
	for {
		at := bytes.Index(text, []byte(idEntry))
		if at < 0 {
			return names
		}
		isKey := at >= 2 && text[at-2] == keyKind
		text = text[at+len(idEntry):]
		if !isKey || len(text) <= idSize {
			continue
		}
		var name string
		_, _ = cbor.UnmarshalFirst(text[idSize+1:], &name) // if the name is the damaged part, the ID still identifies the key
		names += fmt.Sprintf(", apparently with the key %.200q (ID %q)", name, text[:idSize])
	}
}
