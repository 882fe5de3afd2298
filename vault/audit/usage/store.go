package usage

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-vault/conclave/internal/boltcheck"
	"github.com/conclave-vault/conclave/internal/datakey"
)

// The summary is one bbolt bucket. Each value is CBOR, sealed under the log key and bound to its key, which begins with one of these.
const (
	stateKey      = 'a'
	historyPrefix = 'h' // ‖ tag of the key's id ‖ tag of the version
	filterPrefix  = 'k' // ‖ number of the span's first record
	originKey     = 'o' // only in an inherited summary
	chunkPrefix   = 'q' // ‖ number
	spanPrefix    = 's' // ‖ number of the first record
)

const (
	// storeFormat names the bucket, and every seal covers it. A file of another format is rebuilt.
	storeFormat = "conclave usage summary 1"
	// chunkVersions bounds the histories that one transaction rewrites, because bbolt holds all its pages in memory.
	chunkVersions = 256
	// shardBits of a key's tag choose its shard. A query checks the whole shard: some 250 entries among a million.
	shardBits = 12
	// pageBytes is the size of bbolt's pages in this file, whatever the machine's is.
	pageBytes = 4096
)

var errDamaged = errors.New("the usage summary is damaged")

// storeEncoding keeps nanoseconds. Its options are constant and valid.
var storeEncoding, _ = cbor.EncOptions{Time: cbor.TimeRFC3339NanoUTC}.UserBufferEncMode()

// storeState is written with every transaction.
type storeState struct {
	_        struct{} `cbor:",toarray"`
	Progress progress
	// Digest covers all other entries. Their seals show changes, but an entry that is lost would read as "no recorded use".
	Digest  uint64
	Bytes   int64     // of the histories
	Chunks  uint64    // that were ever staged
	Evicted time.Time // the latest use that was forgotten
}

// chunk holds uses that are on the disk, but not merged into their histories yet.
type chunk struct {
	key     []byte
	changes []history
	targets [][]byte // the key of each change's history, which is kept because it costs two HMACs
}

// store is the summary's file. It is for one goroutine at a time.
type store struct {
	db       *bbolt.DB
	file     *os.File
	key      *datakey.Key
	maxBytes int64
	panicked bool

	state      storeState
	shards     [1 << shardBits]uint64 // digests of the histories
	queue      []chunk
	spansSaved uint64 // the file has the spans of the records below it; 0: those that it has are void
	evictFrom  []byte

	// These buffers are reused for every entry, since a save reads and writes tens of thousands.
	encoded         bytes.Buffer
	opened, binding []byte
}

func numbered(prefix byte, n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{prefix}, n) }

func (s *store) keyPrefix(keyID string) []byte {
	return numbered(historyPrefix, s.key.Tag("usage of "+keyID))
}

func (s *store) historyKey(v Version) []byte {
	return binary.BigEndian.AppendUint64(s.keyPrefix(v.KeyID), s.key.Tag("usage "+strconv.Itoa(int(v.Version))+" of "+v.KeyID))
}

// boundTo returns the associated data of an entry's seal. The result is valid until the next call.
func (s *store) boundTo(key []byte) []byte {
	s.binding = append(append(s.binding[:0], storeFormat...), key...)
	return s.binding
}

func shardOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[1:]) >> (64 - shardBits) }

// digestOf an entry covers the end of its value, which is the seal's tag; 0 if there is no value.
func digestOf(key, value []byte) uint64 {
	if value == nil {
		return 0
	}
	var b [48]byte
	copy(b[:32], key)
	copy(b[32:], value[max(0, len(value)-16):])
	sum := sha256.Sum256(b[:])
	return binary.BigEndian.Uint64(sum[:])
}

// openStore opens or creates the file, and checks that it has all its entries.
func openStore(path string, key *datakey.Key, maxBytes int64, noSync bool) (s *store, spans []span, err error) {
	s = &store{key: key, maxBytes: maxBytes}
	if s.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, nil, err
	}
	err = s.guarded(func() error {
		info, err := s.file.Stat()
		if err == nil && info.Size() > 0 {
			err = checkPages(s.file, info.Size())
		}
		if err != nil {
			return err
		}
		s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout: time.Nanosecond, PageSize: pageBytes, NoSync: noSync, NoGrowSync: noSync, FreelistType: bbolt.FreelistMapType,
			OpenFile: func(string, int, os.FileMode) (*os.File, error) { return s.file, nil },
		})
		if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrVersionMismatch) {
			err = fmt.Errorf("%w: %w", errDamaged, err)
		}
		if err != nil {
			return err
		}
		return s.db.View(func(tx *bbolt.Tx) error { spans, err = s.load(tx); return err })
	})
	if err != nil {
		_ = s.close() // bbolt may have closed the file already
		return nil, nil, err
	}
	s.spansSaved = s.state.Progress.Head.Next
	return s, spans, nil
}

// checkPages treats a file that cannot be read as damaged too, so that it is replaced.
func checkPages(file *os.File, size int64) error {
	buckets := 0
	onlyOne := func([]byte) error { // load checks its name
		buckets++
		if buckets > 1 {
			return errors.New("it has more than one bucket")
		}
		return nil
	}
	layout := boltcheck.Layout{PageBytes: pageBytes, FreeList: true, Bucket: onlyOne}
	if _, err := boltcheck.Check(file, size, layout); err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	return nil
}

func (s *store) load(tx *bbolt.Tx) (spans []span, err error) {
	if tx.ID() <= 1 { // nothing was ever written
		return nil, nil
	}
	b := tx.Bucket([]byte(storeFormat))
	if b == nil {
		return nil, fmt.Errorf("%w, or has another format", errDamaged)
	}
	if err := s.decode([]byte{stateKey}, b.Get([]byte{stateKey}), &s.state); err != nil {
		return nil, err
	}
	var digest uint64
	err = b.ForEach(func(k, v []byte) error {
		if k[0] == stateKey {
			return nil
		}
		own := digestOf(k, v)
		digest ^= own
		switch k[0] {
		case historyPrefix:
			s.shards[shardOf(k)] ^= own
		case chunkPrefix:
			next := chunk{key: bytes.Clone(k)}
			if err := s.decode(k, v, &next.changes); err != nil {
				return err
			}
			for _, h := range next.changes {
				next.targets = append(next.targets, s.historyKey(h.Of))
			}
			s.queue = append(s.queue, next)
		case spanPrefix:
			spans = append(spans, span{})
			return s.decode(k, v, &spans[len(spans)-1])
		}
		return nil
	})
	if err == nil && digest != s.state.Digest {
		err = fmt.Errorf("%w: entries are missing", errDamaged)
	}
	if err != nil {
		return nil, err
	}
	return spans, s.loadWideFilters(b, spans)
}

// guarded turns a panic into an error. That is how bbolt reports a damaged page, and how a mapped file reports that it was cut.
func (s *store) guarded(work func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			s.panicked, err = true, fmt.Errorf("%w: %v", errDamaged, cause)
		}
	}()
	return work()
}

func (s *store) close() error {
	switch {
	case s.panicked: // bbolt may still hold its locks. Its mapping stays, so the blocks are freed here
		return errors.Join(s.file.Truncate(0), s.file.Close())
	case s.db == nil:
		return s.file.Close()
	}
	return s.db.Close()
}

// decode takes a pointer to any of the stored types.
func (s *store) decode(key, value []byte, into any) error {
	plain, err := s.key.Open(s.opened[:0], value, s.boundTo(key))
	if err == nil {
		s.opened = plain
		err = cbor.Unmarshal(plain, into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	return nil
}

// change is a transaction, with what the store remembers if it commits.
type change struct {
	*bbolt.Bucket
	store  *store
	state  storeState
	shards map[uint64]uint64
	err    error // the first one
}

// set writes any of the stored types; nil deletes the entry.
func (c *change) set(key []byte, value any) { c.replace(key, c.Get(key), value) }

// replace is set for a caller that has already read the entry's old value.
func (c *change) replace(key, old []byte, value any) {
	var sealed []byte
	if value == nil {
		c.err = cmp.Or(c.err, c.Delete(key))
	} else {
		plain := &c.store.encoded
		plain.Reset()
		err := storeEncoding.MarshalToBuffer(value, plain)
		sealed = c.store.key.Seal(make([]byte, 0, plain.Len()+datakey.Overhead), plain.Bytes(), c.store.boundTo(key))
		c.err = cmp.Or(c.err, err, c.Put(key, sealed))
	}
	difference := digestOf(key, old) ^ digestOf(key, sealed)
	if key[0] != stateKey {
		c.state.Digest ^= difference
	}
	if key[0] == historyPrefix {
		c.shards[shardOf(key)] ^= difference
		c.state.Bytes += int64(len(sealed) - len(old))
	}
}

func (s *store) update(work func(*change) error) error {
	c := &change{store: s, state: s.state, shards: map[uint64]uint64{}}
	err := s.guarded(func() error {
		return s.db.Update(func(tx *bbolt.Tx) (err error) {
			if c.Bucket, err = tx.CreateBucketIfNotExists([]byte(storeFormat)); err != nil {
				return fmt.Errorf("%w: %w", errDamaged, err)
			}
			err = work(c)
			c.set([]byte{stateKey}, c.state)
			return cmp.Or(err, c.err)
		})
	})
	if err != nil {
		return err
	}
	s.state = c.state
	for shard, difference := range c.shards {
		s.shards[shard] ^= difference
	}
	return nil
}

// chunksOf divides changes in the order of the file, so that the histories of one chunk share their pages.
func (s *store) chunksOf(changes histories) (chunks []chunk) {
	type keyed struct {
		history
		target []byte
	}
	all := make([]keyed, 0, len(changes))
	for v, lines := range changes {
		all = append(all, keyed{history{Of: v, Lines: lines}, s.historyKey(v)})
	}
	slices.SortFunc(all, func(a, b keyed) int { return bytes.Compare(a.target, b.target) })
	for part := range slices.Chunk(all, chunkVersions) {
		next := chunk{changes: make([]history, len(part)), targets: make([][]byte, len(part))}
		for i, k := range part {
			next.changes[i], next.targets[i] = k.history, k.target
		}
		chunks = append(chunks, next)
	}
	return chunks
}

// stage queues changes, writes new spans, and deletes the spans whose records are all below oldest.
func (s *store) stage(p progress, changes histories, spans []span, oldest uint64) error {
	chunks := s.chunksOf(changes)
	err := s.update(func(c *change) error {
		c.state.Progress = p
		for i := range chunks {
			c.state.Chunks++
			chunks[i].key = numbered(chunkPrefix, c.state.Chunks)
			c.set(chunks[i].key, chunks[i].changes)
		}
		c.saveWideFilters(spans, oldest)
		c.deleteSpans(spanPrefix, oldest)
		for _, span := range spans {
			c.set(numbered(spanPrefix, span.First), span)
		}
		return nil
	})
	if err == nil {
		s.queue, s.spansSaved = append(s.queue, chunks...), p.Head.Next
	}
	return err
}

// deleteSpans deletes the entries with a prefix whose spans are void, or have only records below oldest.
func (c *change) deleteSpans(prefix byte, oldest uint64) {
	var void [][]byte
	cursor := c.Cursor()
	for k, _ := cursor.Seek([]byte{prefix}); k != nil && k[0] == prefix; k, _ = cursor.Next() {
		if c.store.spansSaved != 0 && binary.BigEndian.Uint64(k[1:])+spanRecords > oldest {
			break
		}
		void = append(void, k)
	}
	for _, k := range void {
		c.set(k, nil)
	}
}

// merge moves the first chunk into its histories.
func (s *store) merge(now time.Time) error {
	err := s.update(func(c *change) error {
		for i, added := range s.queue[0].changes {
			key, h := s.queue[0].targets[i], history{Of: added.Of}
			old := c.Get(key)
			if old != nil {
				if err := s.decode(key, old, &h); err != nil {
					return err
				}
			}
			h.Lines = append(h.Lines, added.Lines...)
			if h.compact(now, MaxLines); len(h.Lines) > 0 {
				c.replace(key, old, &h)
			} else {
				c.replace(key, old, nil)
			}
		}
		c.set(s.queue[0].key, nil)
		return nil
	})
	if err == nil {
		s.queue = slices.Delete(s.queue, 0, 1)
	}
	return err
}

func (s *store) oversized() bool { return s.state.Bytes > s.maxBytes }

// evict forgets the least recently used eighth of the next histories. Tags order them at random, so they are a fair sample.
func (s *store) evict() error {
	return s.update(func(c *change) error {
		last, cursor := map[string]int64{}, c.Cursor()
		k, v := cursor.Seek(s.evictFrom)
		for range chunkVersions {
			if k == nil || k[0] != historyPrefix {
				k, v = cursor.Seek([]byte{historyPrefix})
			}
			var h history
			if err := s.decode(k, v, &h); err != nil {
				return err
			}
			last[string(k)] = h.Lines[0].last()
			k, v = cursor.Next()
		}
		s.evictFrom = bytes.Clone(k)
		keys := slices.SortedFunc(maps.Keys(last), func(a, b string) int { return cmp.Compare(last[a], last[b]) })
		for _, key := range keys[:len(keys)/8+1] {
			c.set([]byte(key), nil)
			if at := time.Unix(0, last[key]).UTC(); at.After(c.state.Evicted) {
				c.state.Evicted = at
			}
		}
		return nil
	})
}

// read adds the merged histories of a key.
func (s *store) read(keyID string, into histories) error {
	prefix := s.keyPrefix(keyID)
	shard := shardOf(prefix)
	if s.shards[shard] == 0 {
		return nil
	}
	return s.view(func(tx *bbolt.Tx) error {
		return s.scanShard(tx, shard, func(k, v []byte) error {
			if !bytes.HasPrefix(k, prefix) {
				return nil
			}
			var h history
			if err := s.decode(k, v, &h); err != nil {
				return err
			}
			if h.Of.KeyID == keyID { // two keys may have one tag
				into[h.Of] = append(into[h.Of], h.Lines...)
			}
			return nil
		})
	})
}

func (s *store) view(work func(*bbolt.Tx) error) error {
	return s.guarded(func() error { return s.db.View(work) })
}

// scanShard visits the histories of a shard, and checks that none is missing.
func (s *store) scanShard(tx *bbolt.Tx, shard uint64, visit func(k, v []byte) error) error {
	var digest uint64
	cursor := tx.Bucket([]byte(storeFormat)).Cursor()
	k, v := cursor.Seek(numbered(historyPrefix, shard<<(64-shardBits)))
	for ; k != nil && k[0] == historyPrefix && shardOf(k) == shard; k, v = cursor.Next() {
		digest ^= digestOf(k, v)
		if err := visit(k, v); err != nil {
			return err
		}
	}
	if digest != s.shards[shard] {
		return fmt.Errorf("%w: entries are missing", errDamaged)
	}
	return nil
}
