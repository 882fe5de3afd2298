package boltcheck

import "bytes"

const (
	elementBytes      = 16
	bucketFlag        = 0x01 // set in a leaf element's flags if the element is a bucket
	bucketHeaderBytes = 16

	// maxDepth bounds the recursion. A tree of this depth would have billions of pages.
	maxDepth = 32
)

// element is an entry of a page. A branch's element has a key and a child. A leaf's element has a key, a value and flags.
type element struct {
	key, value []byte
	flags      uint32
	child      uint64
}

// parseElement decodes one element of a branch page or a leaf page. b begins at the element and ends at the end of the page. The element's
// offset field gives the position of its key, counted from the start of b.
//
//	branch  u32 offset ‖ u32 key length ‖ u64 child
//	leaf    u32 flags ‖ u32 offset ‖ u32 key length ‖ u32 value length
func parseElement(b []byte, branch bool) (e element, inBounds bool) {
	field := func(n int) uint64 { return uint64(native.Uint32(b[4*n:])) }
	var offset, keyBytes, valueBytes uint64
	if branch {
		offset = field(0)
		keyBytes = field(1)
		e.child = native.Uint64(b[8:])
	} else {
		e.flags = native.Uint32(b)
		offset = field(1)
		keyBytes = field(2)
		valueBytes = field(3)
	}
	if offset+keyBytes+valueBytes > uint64(len(b)) {
		return element{}, false
	}
	e.key = b[offset:][:keyBytes]
	e.value = b[offset+keyBytes:][:valueBytes]
	return e, true
}

// subtree holds the constraints that a page of a tree inherits from the pages above it.
type subtree struct {
	// Every key in the subtree must be at least low and less than high. A nil bound is no limit.
	low, high []byte
	depth     int
	leaf      func(page uint64, e element) error
}

func (s subtree) isInRange(key []byte) bool {
	return bytes.Compare(key, s.low) >= 0 && (s.high == nil || bytes.Compare(key, s.high) < 0)
}

// checkTree checks a page and all pages below it.
func (c *checker) checkTree(id uint64, within subtree) error {
	if within.depth > maxDepth {
		return badPage(id, "is nested too deeply")
	}
	page, err := c.read(id)
	if err != nil {
		return err
	}
	return c.checkNode(id, page, within)
}

// checkNode checks a page that has already been read, and all pages below it.
func (c *checker) checkNode(id uint64, page []byte, within subtree) error {
	kind := native.Uint16(page[headerType:])
	count := int(native.Uint16(page[headerCount:]))
	branch := kind == branchPage && count > 0
	if (!branch && kind != leafPage) || headerBytes+count*elementBytes > len(page) {
		return badPage(id, "is neither branch nor leaf")
	}
	elements := make([]element, count)
	for i := range elements {
		e, inBounds := parseElement(page[headerBytes+i*elementBytes:], branch)
		if !inBounds {
			return badPage(id, "has an element that is out of bounds")
		}
		if !within.isInRange(e.key) || (i > 0 && bytes.Compare(elements[i-1].key, e.key) >= 0) {
			return badPage(id, "has a key that is out of order")
		}
		elements[i] = e
	}
	for i, e := range elements {
		var err error
		if branch {
			below := subtree{low: e.key, high: within.high, depth: within.depth + 1, leaf: within.leaf}
			if i+1 < count {
				below.high = elements[i+1].key
			}
			err = c.checkTree(e.child, below)
		} else {
			err = within.leaf(id, e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkBucket checks one bucket and its contents. Each bucket is an element of the root tree, with the value u64 root page ‖ u64 sequence.
// If the root page is 0, the bucket is stored inline: its only page follows in the same value.
func (c *checker) checkBucket(id uint64, bucket element) error {
	if bucket.flags != bucketFlag || len(bucket.value) < bucketHeaderBytes {
		return badPage(id, "has an element that is not a bucket")
	}
	if c.Bucket != nil {
		if err := c.Bucket(bucket.key); err != nil {
			return err
		}
	}
	contents := subtree{leaf: func(page uint64, e element) error {
		if e.flags != 0 {
			return badPage(page, "has an element that is not a value")
		}
		if c.Key == nil {
			return nil
		}
		return c.Key(bucket.key, e.key)
	}}
	if root := native.Uint64(bucket.value); root != 0 {
		return c.checkTree(root, contents)
	}
	inline := bucket.value[bucketHeaderBytes:]
	if len(inline) < headerBytes {
		return badPage(id, "has a truncated bucket")
	}
	return c.checkNode(id, inline, contents)
}
