package fsm

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// The state lives in memory for months, and a snapshot would give a record with a flipped bit a fresh checksum. The irreplaceable
// records therefore get a checksum as soon as they are stored: each key, the tombstones together, and the master's record, whose
// public key encrypts the backups. The checksum is the CRC-32C that the record has in a snapshot, and is not replicated.
//
// A record is checked whenever it is encoded, and before it is replaced. A mismatch is only noted, so Apply has the same results with
// and without damage. From then on no state of that machine can be written, because a later record may have been derived from the
// damaged record. The last snapshot and the log stay as they are, and a restart rebuilds the state from them.

// ErrDamaged reports that a record in memory is no longer what was stored.
var ErrDamaged = errors.New("a record in the node's memory is damaged")

// Damage returns the first difference that was found in any state of this machine, or nil. It wraps ErrDamaged, and may name a key.
func (s *State) Damage() error {
	if err := s.damage.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *State) noteDamage(what string) {
	s.damage.CompareAndSwap(nil, new(fmt.Errorf("%w: %s", ErrDamaged, what)))
}

// CheckRecords encodes every record, compares the checksums, and returns Damage.
func (s *State) CheckRecords() error {
	return s.records(func([]byte) error { return s.Damage() })
}

// CheckKey returns an error that wraps ErrDamaged if a key's record differs from what was stored. It is for uses that no HSM checks,
// such as those of a public key. Damage to other records does not matter.
func (s *State) CheckKey(name KeyName) error {
	stored, exists := s.keys.Get(name)
	if !exists {
		stored = s.byName.misnamed(name)
	}
	var f frame
	if stored != nil && !s.checkKey(stored, f.sumOfKey(stored.record())) {
		return fmt.Errorf("%w: that of key %q", ErrDamaged, name)
	}
	return nil
}

// checkMisnamedKey runs when a name was not found. A key whose name is damaged would otherwise seem never to have existed.
func (s *State) checkMisnamedKey(name KeyName) {
	if s.byName.misnamed(name) != nil {
		_ = s.CheckKey(name) // it notes the damage
	}
}

// sumOfKey returns the checksum of a key's record. It wipes the frame afterwards, because the buffer may outlive the key's
// destruction.
func (f *frame) sumOfKey(k *Key) uint32 {
	framed := f.of(keyKind, k)
	defer clear(framed)
	return frameSum(framed)
}

// checkKey reports whether sum matches the stored key's checksum, and notes the damage if it does not.
func (s *State) checkKey(stored *storedKey, sum uint32) (intact bool) {
	if stored.fromDamaged || (stored.summed && stored.sum != sum) {
		s.noteDamage(describeKey(stored))
		return false
	}
	return true
}

// describeKey quotes the name, which may itself be the damaged part.
func describeKey(k *storedKey) string { return fmt.Sprintf("that of key %q", k.name) }

// checkReplacedKey checks a key's old record, from which a command has derived the new record. stored is nil for a new key.
func (s *State) checkReplacedKey(stored *storedKey, record *Key) (intact bool) {
	return stored == nil || s.checkKey(stored, s.scratchFrame.sumOfKey(record))
}

// sumNewRecords computes the checksums of the records that were stored since its last call. It runs after an entry, because until
// then a command may go on changing a record that it has stored.
func (s *State) sumNewRecords() {
	if len(s.unsummed) > 0 {
		var room Key
		for _, k := range s.unsummed {
			k.setSum(s.scratchFrame.sumOfKey(k.unpack(&room)))
		}
		s.unsummed = nil
	}
	if s.master == s.masterSum.of {
		return
	}
	next := masterSum{of: s.master, sum: sumOfMaster(s.master)}
	if s.CheckMaster() != nil {
		next.sum = ^next.sum // the new record was made from the damaged one, and must not pass either
	}
	s.masterSum = next
}

func (p *storedKey) setSum(sum uint32) { p.sum, p.summed = sum, true }

// masterSum is the checksum of one record of the master.
type masterSum struct {
	of  *Master
	sum uint32
}

func sumOfMaster(m *Master) uint32 {
	var f frame
	return frameSum(f.of(headerKind, m))
}

// CheckMaster returns an error that wraps ErrDamaged if the master's record differs from what was stored.
func (s *State) CheckMaster() error {
	if s.masterSum.of == nil || sumOfMaster(s.masterSum.of) == s.masterSum.sum {
		return nil
	}
	const what = "that of the master key"
	s.noteDamage(what)
	return fmt.Errorf("%w: %s", ErrDamaged, what)
}

// tombstoneSum is a tombstone's part of tombstones.checksum. The parts are combined by XOR, so that a replaced tombstone can be
// taken out. If that tombstone was damaged, the difference stays in the checksum.
func tombstoneSum(record []byte) uint32 { return crc32.Checksum(record, castagnoli) }

func (s *State) checkTombstones(checksum uint32) {
	if checksum != s.tombstones.checksum {
		s.noteDamage("that of a destroyed key")
	}
}
