package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"
	"time"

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
	c := boltChecker{r: f, pageSize: uint64(os.Getpagesize()), seen: map[uint64]bool{}}
	m, older, err := c.meta()
	if err == nil && m.pages*c.pageSize > uint64(info.Size()) {
		err = fmt.Errorf("%w: it has %d bytes, and %d pages of it are in use", ErrDamaged, info.Size(), m.pages)
	}
	if err == nil {
		c.pages = m.pages
		err = c.tree(m.root, span{}, 0, c.bucket)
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

// The file's format (bbolt v1.5, version 2), in the byte order of the machine. A page begins with u64 id ‖ u16 flags ‖ u16 count ‖ u32 overflow, then elements of 16 bytes: in a
// branch u32 offset of the key ‖ u32 its length ‖ u64 page; in a leaf u32 flags ‖ u32 offset ‖ u32 length of the key ‖ u32 of the value behind it. A bucket's value is
// u64 root ‖ u64 sequence, and a page if the root is 0.
const (
	boltMagic, boltVersion  = 0xED0CDAED, 2
	boltHeader, boltElement = 16, 16
	boltMetaSize            = 64
	boltBranch, boltLeaf    = 1, 2
	boltBucket              = 1 // flag of a leaf's element
	boltDepth, boltMaxRun   = 32, 1 << 30
	boltLogs, boltValues    = "logs", "conf" // raft-boltdb's buckets
	boltBucketHeader        = 16
)

var order = binary.NativeEndian

// KeyIncarnation counts the processes that a storage has seen.
var KeyIncarnation = []byte("conclave/incarnation")

// stableKeys are all that there are. A value under another name would be missing under its own, and raft would take that for none.
var stableKeys = [][]byte{KeyCurrentTerm, keyLastVoteTerm, keyLastVoteCand, keyBehind, KeyIncarnation, KeyCut, KeyErased}

type boltMeta struct{ root, pages, transaction uint64 }

type boltChecker struct {
	r               io.ReaderAt
	pageSize, pages uint64
	seen            map[uint64]bool
}

// meta finds the latest of the two pages that describe the file.
func (c *boltChecker) meta() (latest boltMeta, older bool, err error) {
	good := 0
	for i := range uint64(2) {
		b := make([]byte, boltHeader+boltMetaSize)
		if _, err := c.r.ReadAt(b, int64(i*c.pageSize)); err != nil && !errors.Is(err, io.EOF) {
			return latest, false, err
		}
		b = b[boltHeader:]
		sum := fnv.New64a()
		_, _ = sum.Write(b[:boltMetaSize-8])
		if order.Uint32(b) != boltMagic || order.Uint32(b[4:]) != boltVersion || uint64(order.Uint32(b[8:])) != c.pageSize || order.Uint64(b[boltMetaSize-8:]) != sum.Sum64() {
			continue
		}
		good++
		if m := (boltMeta{root: order.Uint64(b[16:]), pages: order.Uint64(b[40:]), transaction: order.Uint64(b[48:])}); m.transaction >= latest.transaction {
			latest = m
		}
	}
	if good == 0 {
		return latest, false, fmt.Errorf("%w: neither of its two meta pages is valid", ErrDamaged)
	}
	return latest, good == 1, nil
}

// span is where the keys of a page must lie: from low on and below high; nil: anywhere.
type span struct{ low, high []byte }

// visit is called with the elements of leaves.
type visit func(flags uint32, key, value []byte) error

// tree follows a page and all below it.
func (c *boltChecker) tree(id uint64, within span, depth int, leaf visit) error {
	page, err := c.page(id)
	if err != nil {
		return err
	}
	if depth > boltDepth {
		return fmt.Errorf("%w: page %d is nested too deeply", ErrDamaged, id)
	}
	return c.elements(id, page, within, depth, leaf)
}

// page reads one, which nothing else may have led to.
func (c *boltChecker) page(id uint64) ([]byte, error) {
	if id < 2 || id >= c.pages {
		return nil, fmt.Errorf("%w: page %d of %d", ErrDamaged, id, c.pages)
	}
	b := make([]byte, c.pageSize)
	if _, err := c.r.ReadAt(b, int64(id*c.pageSize)); err != nil {
		return nil, err
	}
	more := uint64(order.Uint32(b[12:]))
	if order.Uint64(b) != id || more >= c.pages-id || more*c.pageSize > boltMaxRun {
		return nil, fmt.Errorf("%w: page %d has the wrong id", ErrDamaged, id)
	}
	for i := id; i <= id+more; i++ {
		if c.seen[i] {
			return nil, fmt.Errorf("%w: page %d is referenced twice", ErrDamaged, i)
		}
		c.seen[i] = true
	}
	if more == 0 {
		return b, nil
	}
	b = make([]byte, (more+1)*c.pageSize)
	_, err := c.r.ReadAt(b, int64(id*c.pageSize))
	return b, err
}

func (c *boltChecker) elements(id uint64, page []byte, within span, depth int, leaf visit) error {
	flags, count := order.Uint16(page[8:]), int(order.Uint16(page[10:]))
	if flags != boltBranch && flags != boltLeaf || boltHeader+count*boltElement > len(page) || flags == boltBranch && count == 0 {
		return fmt.Errorf("%w: page %d is neither branch nor leaf", ErrDamaged, id)
	}
	keys := make([][]byte, count)
	for i := range keys {
		e := page[boltHeader+i*boltElement:]
		at, size := order.Uint32(e), order.Uint32(e[4:])
		if flags == boltLeaf {
			at, size = size, order.Uint32(e[8:])
		}
		if uint64(at)+uint64(size) > uint64(len(e)) {
			return fmt.Errorf("%w: page %d: key %d is out of bounds", ErrDamaged, id, i)
		}
		keys[i] = e[at:][:size]
		if i > 0 && bytes.Compare(keys[i-1], keys[i]) >= 0 || i == 0 && within.low != nil && bytes.Compare(keys[i], within.low) < 0 ||
			within.high != nil && bytes.Compare(keys[i], within.high) >= 0 {
			return fmt.Errorf("%w: page %d: key %d is out of order", ErrDamaged, id, i)
		}
	}
	for i, key := range keys {
		e := page[boltHeader+i*boltElement:]
		var err error
		if flags == boltBranch {
			below := span{key, within.high}
			if i+1 < count {
				below.high = keys[i+1]
			}
			err = c.tree(order.Uint64(e[8:]), below, depth+1, leaf)
		} else if rest := e[uint64(order.Uint32(e[4:]))+uint64(len(key)):]; uint64(order.Uint32(e[12:])) > uint64(len(rest)) {
			err = fmt.Errorf("%w: page %d: value %d is out of bounds", ErrDamaged, id, i)
		} else {
			err = leaf(order.Uint32(e), key, rest[:order.Uint32(e[12:])])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket checks one of raft-boltdb's two.
func (c *boltChecker) bucket(flags uint32, name, value []byte) error {
	if flags != boltBucket || len(value) < boltBucketHeader || string(name) != boltLogs && string(name) != boltValues {
		return fmt.Errorf("%w: %q is not a raft bucket", ErrDamaged, name)
	}
	check := func(flags uint32, key, _ []byte) error {
		if flags != 0 || string(name) == boltLogs && len(key) != 8 || string(name) == boltValues && !slices.ContainsFunc(stableKeys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			return fmt.Errorf("%w: there is no %q in %q", ErrDamaged, key, name)
		}
		return nil
	}
	if root := order.Uint64(value); root != 0 {
		return c.tree(root, span{}, 0, check)
	}
	if len(value) < boltBucketHeader+boltHeader {
		return fmt.Errorf("%w: bucket %q is truncated", ErrDamaged, name)
	}
	return c.elements(0, value[boltBucketHeader:], span{}, 0, check)
}
