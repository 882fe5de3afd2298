package boltcheck

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
)

// Layout tells Check what to expect in a bbolt file. The package that writes the file supplies it.
type Layout struct {
	PageBytes int
	// FreeList is true if the file has a free list, which is the case unless it is written with bbolt's option NoFreelistSync.
	FreeList bool
	// Bucket and Key are optional callbacks. Check calls Bucket with each bucket's name and Key with each key, and fails with
	// any error that they return.
	Bucket func(name []byte) error
	Key    func(bucket, key []byte) error
}

// Damage is the error for a file whose structure is invalid, as opposed to a file that could not be read.
type Damage string

func (d Damage) Error() string { return string(d) }

func badPage(id uint64, fault string) Damage { return Damage(fmt.Sprintf("page %d %s", id, fault)) }

// A page begins with u64 id ‖ u16 type ‖ u16 count ‖ u32 number of overflow pages, in the machine's byte order.
const (
	headerBytes                        = 16
	headerType, headerCount, headerRun = 8, 10, 12 // byte offsets of the header's fields
	branchPage, leafPage, freeListPage = 0x01, 0x02, 0x10

	// maxRunBytes limits the total size of a page's overflow pages. Without it, a damaged page header could make the checker
	// allocate too much memory.
	maxRunBytes = 1 << 30
)

// The first two pages of the file are meta pages. Each describes the file as it was after one transaction.
const (
	metaPages      = 2
	magic, version = 0xED0CDAED, 2

	metaMagic, metaVersion, metaPageBytes = 16, 20, 24 // byte offsets of a meta page's fields
	metaRoot, metaFreeList, metaUsedPages = 32, 48, 56
	metaTransaction, metaChecksum         = 64, 72
)

var native = binary.NativeEndian

type checker struct {
	Layout
	file    io.ReaderAt
	claimed []bool // indexed by page id; true once the checker has found a use of the page
}

// Check verifies the structure of a bbolt file that is size bytes long. Its pages must form sorted trees, and no page may be used twice.
//
// The result older is true if one of the two meta pages is invalid. bbolt then uses the other, so the last transaction may be missing.
func Check(file io.ReaderAt, size int64, layout Layout) (older bool, err error) {
	c := checker{Layout: layout, file: file}
	meta, older, err := c.latestMeta()
	if err != nil {
		return false, err
	}
	pages := native.Uint64(meta[metaUsedPages:])
	if pages > uint64(size)/uint64(c.PageBytes) {
		return older, Damage(fmt.Sprintf("it has %d bytes, and %d pages of it are in use", size, pages))
	}
	c.claimed = make([]bool, pages)
	err = c.checkTree(native.Uint64(meta[metaRoot:]), subtree{leaf: c.checkBucket})
	if err == nil && c.FreeList {
		err = c.checkFreeList(native.Uint64(meta[metaFreeList:]))
	}
	return older, err
}

// latestMeta returns the meta page that bbolt will use.
func (c *checker) latestMeta() (latest []byte, older bool, err error) {
	for id := range metaPages {
		meta := make([]byte, metaChecksum+8)
		if _, err := c.file.ReadAt(meta, int64(id*c.PageBytes)); err != nil && !errors.Is(err, io.EOF) {
			return nil, false, err
		}
		switch {
		case !c.validMeta(meta):
			older = true
		case latest == nil || native.Uint64(meta[metaTransaction:]) > native.Uint64(latest[metaTransaction:]):
			latest = meta
		}
	}
	if latest == nil {
		return nil, false, Damage("neither of its two meta pages is valid")
	}
	return latest, older, nil
}

func (c *checker) validMeta(meta []byte) bool {
	sum := fnv.New64a()
	_, _ = sum.Write(meta[headerBytes:metaChecksum]) // writing to a hash never fails
	return native.Uint32(meta[metaMagic:]) == magic &&
		native.Uint32(meta[metaVersion:]) == version &&
		native.Uint32(meta[metaPageBytes:]) == uint32(c.PageBytes) &&
		native.Uint64(meta[metaChecksum:]) == sum.Sum64()
}

// claim marks a page as used. It fails if the page does not exist or is already used, which also stops the walk at a cycle.
func (c *checker) claim(id uint64) error {
	if id < metaPages || id >= uint64(len(c.claimed)) {
		return badPage(id, "is out of bounds")
	}
	if c.claimed[id] {
		return badPage(id, "is referenced twice")
	}
	c.claimed[id] = true
	return nil
}

// read returns a page together with its overflow pages, and marks all of them as used.
func (c *checker) read(id uint64) ([]byte, error) {
	if err := c.claim(id); err != nil {
		return nil, err
	}
	offset := int64(id) * int64(c.PageBytes)
	page := make([]byte, c.PageBytes)
	if _, err := c.file.ReadAt(page, offset); err != nil {
		return nil, err
	}
	further := uint64(native.Uint32(page[headerRun:]))
	switch {
	case native.Uint64(page) != id:
		return nil, badPage(id, "has the wrong id")
	case further*uint64(c.PageBytes) > maxRunBytes:
		return nil, badPage(id, "is too long")
	case further == 0:
		return page, nil
	}
	for i := range further {
		if err := c.claim(id + 1 + i); err != nil {
			return nil, err
		}
	}
	page = make([]byte, (1+further)*uint64(c.PageBytes))
	_, err := c.file.ReadAt(page, offset)
	return page, err
}

// checkFreeList checks the page that lists the ids of free pages, each as a u64. bbolt will overwrite the listed pages, so none of
// them may be part of a tree.
func (c *checker) checkFreeList(id uint64) error {
	page, err := c.read(id)
	if err != nil {
		return err
	}
	count := uint64(native.Uint16(page[headerCount:]))
	ids := page[headerBytes:]
	// The header's count has only 16 bits. A longer list sets it to 0xFFFF, and stores the real count before the first id.
	if count == 0xFFFF {
		count = native.Uint64(ids)
		ids = ids[8:]
	}
	if native.Uint16(page[headerType:]) != freeListPage || count > uint64(len(ids)/8) {
		return badPage(id, "is not a free list")
	}
	for i := range count {
		if err := c.claim(native.Uint64(ids[8*i:])); err != nil {
			return err
		}
	}
	return nil
}
