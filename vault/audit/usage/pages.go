package usage

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
)

// The layout of a bbolt file, in the machine's byte order. A page begins with u64 id ‖ u16 type ‖ u16 count ‖ u32 further pages.
const (
	pageBytes, pageHeader, pageElement = 4096, 16, 16
	branchPage, leafPage, freelistPage = 0x01, 0x02, 0x10
	// Offsets in the two meta pages.
	metaRoot, metaFreelist, metaPages, metaTransaction, metaChecksum = 32, 48, 56, 64, 72
)

var native = binary.NativeEndian

// checkPages verifies that the pages of a bbolt file form a tree and a free list within the file. bbolt trusts them, and a cycle or a
// wrong length makes it exhaust the stack or the memory, from which a process cannot recover.
func checkPages(file io.ReaderAt, size int64) error {
	var meta []byte
	for i := range int64(2) {
		m, sum := make([]byte, metaChecksum+8), fnv.New64a()
		_, err := file.ReadAt(m, i*pageBytes)
		_, _ = sum.Write(m[pageHeader:metaChecksum]) // a hash does not fail
		valid := err == nil && sum.Sum64() == native.Uint64(m[metaChecksum:])
		if valid && (meta == nil || native.Uint64(m[metaTransaction:]) > native.Uint64(meta[metaTransaction:])) {
			meta = m
		}
	}
	if meta == nil || native.Uint64(meta[metaPages:]) > uint64(size/pageBytes) {
		return fmt.Errorf("%w: its header is invalid, or its end is missing", errDamaged)
	}
	c := pageCheck{file, make([]bool, native.Uint64(meta[metaPages:]))}
	if !c.tree(native.Uint64(meta[metaRoot:])) || !c.freelist(native.Uint64(meta[metaFreelist:])) {
		return fmt.Errorf("%w: a page is invalid", errDamaged)
	}
	return nil
}

type pageCheck struct {
	file io.ReaderAt
	used []bool
}

// claim reports whether a page exists and has no other use.
func (c pageCheck) claim(id uint64) bool {
	if id < 2 || id >= uint64(len(c.used)) || c.used[id] {
		return false
	}
	c.used[id] = true
	return true
}

// read claims a page and its further pages. It returns nil if it cannot.
func (c pageCheck) read(id uint64) []byte {
	header := make([]byte, pageHeader)
	if _, err := c.file.ReadAt(header, int64(id)*pageBytes); err != nil || native.Uint64(header) != id {
		return nil
	}
	pages := uint64(native.Uint32(header[12:])) + 1
	for i := range pages {
		if !c.claim(id + i) {
			return nil
		}
	}
	page := make([]byte, pages*pageBytes)
	if _, err := c.file.ReadAt(page, int64(id)*pageBytes); err != nil {
		return nil
	}
	return page
}

func (c pageCheck) tree(id uint64) bool { return c.node(c.read(id)) }

// node checks the elements of a page. That of a branch is u32 offset ‖ u32 key length ‖ u64 page, and that of a leaf is
// u32 flags ‖ u32 offset ‖ u32 key length ‖ u32 value length.
func (c pageCheck) node(page []byte) bool {
	if len(page) < pageHeader {
		return false
	}
	kind, count := native.Uint16(page[8:]), int(native.Uint16(page[10:]))
	if pageHeader+count*pageElement > len(page) || (kind != leafPage && (kind != branchPage || count == 0)) {
		return false
	}
	for i := range count {
		e := page[pageHeader+i*pageElement:]
		field := func(n int) uint64 { return uint64(native.Uint32(e[4*n:])) }
		if kind == branchPage {
			if field(0)+field(1) > uint64(len(e)) || !c.tree(native.Uint64(e[8:])) {
				return false
			}
		} else if at := field(1) + field(2); at+field(3) > uint64(len(e)) || (field(0) != 0 && (count > 1 || !c.bucket(e[at:at+field(3)]))) {
			return false // the only bucket is alone in its page
		}
	}
	return true
}

// bucket checks u64 root ‖ u64 sequence, after which a bucket without a root has its page.
func (c pageCheck) bucket(value []byte) bool {
	if len(value) < 16 {
		return false
	}
	if root := native.Uint64(value); root != 0 {
		return c.tree(root)
	}
	return c.node(value[16:])
}

func (c pageCheck) freelist(id uint64) bool {
	page := c.read(id)
	if page == nil || native.Uint16(page[8:]) != freelistPage {
		return false
	}
	count, ids := uint64(native.Uint16(page[10:])), page[pageHeader:]
	if count == 0xFFFF { // a longer list begins with its length
		count, ids = native.Uint64(ids), ids[8:]
	}
	for i := range count {
		if i >= uint64(len(ids)/8) || !c.claim(native.Uint64(ids[8*i:])) {
			return false
		}
	}
	return true
}
