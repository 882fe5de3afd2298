package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/boltcheck"
	"github.com/conclave-vault/conclave/internal/filelock"
)

// CheckBolt reads the structure of a bbolt file that raft's log lies in, before bbolt does: that maps the file, follows whatever it finds there, and a page that is not what
// it should be is a panic in a goroutine of its own, or a fault where the file ends too early. The error is ErrDamaged for a file that cannot be used. What entries and
// values say is checked by their seals (Store.Verify).
//
// older: one of the two pages that say which transaction was the last does not check. bbolt goes on with the other one, and the last transaction may be missing.
func CheckBolt(path string) (older bool, err error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err := lockFile(f); err != nil {
		return false, fmt.Errorf("%w: %s", err, path)
	}
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false, err
	}
	layout := boltcheck.Layout{PageBytes: os.Getpagesize(), Bucket: checkRaftBucket, Key: checkRaftKey}
	older, err = boltcheck.Check(f, info.Size(), layout)
	if damage, found := errors.AsType[boltcheck.Damage](err); found {
		err = fmt.Errorf("%w: %w", ErrDamaged, damage)
	}
	if err != nil {
		return older, fmt.Errorf("%s: %w", path, err)
	}
	return older, nil
}

// boltFirstPages is the size of a new file. bbolt writes these pages outside a transaction, so a power cut can tear them.
const boltFirstPages = 4

// BoltUnused reports whether a file is too small for any transaction to have been committed in it.
func BoltUnused(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() <= int64(boltFirstPages*os.Getpagesize())
}

// lockFile waits for bbolt's lock: nobody writes meanwhile. It goes with the descriptor.
func lockFile(f *os.File) error {
	for end := time.Now().Add(lockWait); ; time.Sleep(lockWait / 20) {
		err := filelock.Try(f)
		if !errors.Is(err, filelock.ErrHeld) {
			return err
		}
		if time.Now().After(end) {
			return ErrLocked
		}
	}
}

// The buckets of raft-boltdb.
const boltLogs, boltValues = "logs", "conf"

// KeyIncarnation counts the processes that a storage has seen.
var KeyIncarnation = []byte("conclave/incarnation")

// stableKeys are all that there are. A value under another name would be missing under its own, and raft would take that for none.
var stableKeys = [][]byte{KeyCurrentTerm, keyLastVoteTerm, keyLastVoteCand, keyBehind, KeyIncarnation, KeyCut, KeyErased}

func checkRaftBucket(name []byte) error {
	if string(name) != boltLogs && string(name) != boltValues {
		return fmt.Errorf("%w: %q is not a raft bucket", ErrDamaged, name)
	}
	return nil
}

func checkRaftKey(bucket, key []byte) error {
	valid := len(key) == 8 // the index of an entry
	if string(bucket) == boltValues {
		valid = slices.ContainsFunc(stableKeys, func(k []byte) bool { return bytes.Equal(k, key) })
	}
	if !valid {
		return fmt.Errorf("%w: there is no %q in %q", ErrDamaged, key, bucket)
	}
	return nil
}
