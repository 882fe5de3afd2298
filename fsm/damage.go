package fsm

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// This file detects memory corruption in the state. The state stays in memory for months, and if a bit flipped during that time, the next
// snapshot would store the damaged record with a valid checksum. Records that cannot be replaced therefore get a checksum as soon as they
// are stored in memory. Each key has a checksum, and all tombstones share one. The master key's record has one too, because its public key
// encrypts the backups. The checksum is the same CRC-32C that the record has in a snapshot. It is not replicated.
//
// A record is checked whenever it is encoded, and before it is replaced. A mismatch is recorded but does not fail the command, so that
// Apply gives the same results on damaged and healthy nodes. After a mismatch, this state machine refuses to write out any version of its
// state, because later records may have been derived from the damaged one. The last snapshot and the log stay as they are, and a restart
// rebuilds the state from them.

// ErrDamaged reports that a record in memory is no longer what was stored.
var ErrDamaged = errors.New("a record in the node's memory is damaged")

// Damage returns an error for the first memory corruption that was detected, or nil. All versions of the state in one state machine share
// this result. The error wraps ErrDamaged, and may name a key.
func (s *State) Damage() error {
	if err := s.damage.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *State) noteDamage(what string) {
	s.damage.CompareAndSwap(nil, new(fmt.Errorf("%w: %s", ErrDamaged, what)))
}

// CheckRecords checks the whole state for memory corruption, by encoding every record and comparing the checksums. It returns the same
// error as Damage.
func (s *State) CheckRecords() error {
	return s.records(func([]byte) error { return s.Damage() })
}

// CheckKey checks one key's record for memory corruption, and returns an error that wraps ErrDamaged if it finds any. It protects
// operations in which no HSM checks the key, such as those that use only the public key. Damage to other records does not affect the
// result.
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

// checkMisnamedKey is called when the lookup of a key by name has failed. It checks whether the key exists but its stored name has been
// corrupted in memory. Without this check, such a key would seem never to have existed.
func (s *State) checkMisnamedKey(name KeyName) {
	if s.byName.misnamed(name) != nil {
		_ = s.CheckKey(name) // CheckKey records the damage in the state, so its error is not needed
	}
}

// sumOfKey returns the checksum of a key's record. It wipes the encoded record from the buffer afterwards, because the buffer may still
// exist after the key has been destroyed.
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

// describeKey identifies a key's record in an ErrDamaged message. It quotes the key's name, because the name itself may be corrupted.
func describeKey(k *storedKey) string { return "that of key " + quote(k.name) }

// checkReplacedKey verifies the checksum of a key's old record before a command replaces it. Any damage would carry over, because the new
// record is derived from the old one. stored is nil for a new key.
func (s *State) checkReplacedKey(stored *storedKey, record *Key) (intact bool) {
	return stored == nil || s.checkKey(stored, s.scratchFrame.sumOfKey(record))
}

// checksumNewRecords computes the checksums of the records that were stored since it was last called. It runs only after a log entry has
// been fully applied, because until then the command may still modify a record that it has stored.
func (s *State) checksumNewRecords() {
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
		// The new record was derived from a damaged record. Invert its checksum, so that it fails the check too.
		next.sum = ^next.sum
	}
	s.masterSum = next
}

func (p *storedKey) setSum(sum uint32) { p.sum, p.summed = sum, true }

// masterSum holds the checksum of the master key's record, together with a pointer to the record from which it was computed.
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

// tombstoneSum returns the checksum of one tombstone. tombstones.checksum is the XOR of these checksums, so a tombstone that is replaced
// can be removed from it by another XOR. If that tombstone was damaged in the meantime, the two values do not cancel out, and the damage
// can still be detected.
func tombstoneSum(record []byte) uint32 { return crc32.Checksum(record, castagnoli) }

func (s *State) checkTombstones(checksum uint32) {
	if checksum != s.tombstones.checksum {
		s.noteDamage("that of a destroyed key")
	}
}
