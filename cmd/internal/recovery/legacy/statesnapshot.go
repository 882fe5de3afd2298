package legacy

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// A snapshot is the magic line, the records, a length of zero, and the SHA-256 of all that. A record has its length and its CRC-32C in
// front of it, four bytes each. The hash covers the records, so their CRCs are not checked again.
const (
	snapshotMagic  = "conclave state snapshot 2\n"
	recordHeadSize = 8
)

// ReadSnapshot reads the content of a snapshot file (state.bin).
func ReadSnapshot(data []byte) (*State, error) {
	rest, known := bytes.CutPrefix(data, []byte(snapshotMagic))
	if !known {
		return nil, fmt.Errorf("it does not begin with %q", snapshotMagic)
	}
	if len(rest) < sha256.Size || sha256.Sum256(data[:len(data)-sha256.Size]) != [32]byte(rest[len(rest)-sha256.Size:]) {
		return nil, errors.New("its checksum is missing or wrong")
	}
	return readRecords(rest[:len(rest)-sha256.Size])
}

func readRecords(rest []byte) (*State, error) {
	s := NewState()
	var leaves uint64
	var frontier [][32]byte
	record := s.recordFields(fields{1: number(&leaves), 2: repeated(&frontier, digest)})
	for n := 0; !bytes.Equal(rest, []byte{0, 0, 0, 0}); n++ {
		if len(rest) < recordHeadSize || uint64(binary.BigEndian.Uint32(rest)) > uint64(len(rest)-recordHeadSize) {
			return nil, fmt.Errorf("record %d ends early", n)
		}
		end := recordHeadSize + int(binary.BigEndian.Uint32(rest))
		if err := record.decode(rest[recordHeadSize:end]); err != nil {
			return nil, fmt.Errorf("record %d: %w", n, err)
		}
		rest = rest[end:]
	}
	var err error
	if s.tree, err = fsm.NewFrontier(leaves, frontier); err != nil {
		return nil, err
	}
	return s, s.checkLevel()
}

// recordFields are the kinds of records. Join tokens (3) and remembered requests (10) end with the old cluster.
func (s *State) recordFields(frontier fields) fields {
	cluster := fields{
		1: text(&s.clusterID), 2: flag(&s.dev), 3: number(&s.level), 4: blob(&s.nodeCA), 5: blob(&s.clientCA), 6: number(&s.createdAt),
	}
	ceremonyMessage := func(c *ceremony) field {
		return message(fields{1: text(&c.id), 11: rosterMessage(&c.roster), 17: dealMessage(&c.deal)})
	}
	lapseMessage := func(l *lapse) field {
		return message(fields{1: text(&l.node), 2: number(&l.index), 3: number(&l.done)})
	}
	return fields{
		1:  message(fields{1: number(&s.applied), 2: number(&s.now), 3: message(cluster), 5: message(frontier)}),
		2:  whole(nodeMessage, func(n *fsm.Node) { s.nodes[n.ID] = n }),
		4:  whole(certificateMessage, func(c *fsm.Certificate) { s.certificates[c.Serial] = c }),
		5:  repeated(&s.rosters, rosterMessage),
		6:  optional(&s.master, masterMessage),
		7:  whole(ceremonyMessage, func(c *ceremony) { s.ceremonies[c.id] = c }),
		8:  whole(keyMessage, func(k *fsm.Key) { s.keys[k.ID] = k }),
		9:  message(fields{1: varint(func(index uint64) { s.pending[index] = true })}),
		11: whole(classMessage, func(c *fsm.Class) { s.classes[c.Name] = c }),
		20: whole(useMessage, func(u *fsm.Use) { s.uses[u.Key] = u }),
		21: message(fields{1: number(&s.usesSince), 2: whole(lapseMessage, func(l *lapse) { s.lapses[l.node] = l })}),
	}
}
