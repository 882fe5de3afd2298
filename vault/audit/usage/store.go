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

	"github.com/conclave-vault/conclave/cluster/datakey"
)

// The summary is one bbolt bucket. Each value is CBOR, sealed under the log key and bound to its key, which begins with one of these.
const (
	stateKey      = 'a'
	historyPrefix = 'h' // ‖ tag of the key's id ‖ tag of the version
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
)

var errDamaged = errors.New("the usage summary is damaged")

// storeEncoding keeps nanoseconds. Its options are constant and valid.
var storeEncoding, _ = cbor.EncOptions{Time: cbor.TimeRFC3339NanoUTC}.EncMode()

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
}

func numbered(prefix byte, n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{prefix}, n) }

func (s *store) keyPrefix(keyID string) []byte {
	return numbered(historyPrefix, s.key.Tag("usage of "+keyID))
}

func (s *store) historyKey(v Version) []byte {
	return binary.BigEndian.AppendUint64(s.keyPrefix(v.KeyID), s.key.Tag("usage "+strconv.Itoa(int(v.Version))+" of "+v.KeyID))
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
			s.queue = append(s.queue, chunk{key: bytes.Clone(k)})
			return s.decode(k, v, &s.queue[len(s.queue)-1].changes)
		case spanPrefix:
			spans = append(spans, span{})
			return s.decode(k, v, &spans[len(spans)-1])
		}
		return nil
	})
	if err == nil && digest != s.state.Digest {
		err = fmt.Errorf("%w: entries are missing", errDamaged)
	}
	return spans, err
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
	plain, err := s.key.Open(nil, value, append([]byte(storeFormat), key...))
	if err == nil {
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
	key    *datakey.Key
	state  storeState
	shards map[uint64]uint64
	err    error // the first one
}

// set writes any of the stored types; nil deletes the entry.
func (c *change) set(key []byte, value any) {
	var sealed []byte
	old := c.Get(key)
	if value == nil {
		c.err = cmp.Or(c.err, c.Delete(key))
	} else {
		plain, err := storeEncoding.Marshal(value)
		sealed = c.key.Seal(nil, plain, append([]byte(storeFormat), key...))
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
	c := &change{key: s.key, state: s.state, shards: map[uint64]uint64{}}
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

// stage queues changes, writes new spans, and deletes the spans whose records are all below oldest.
func (s *store) stage(p progress, changes histories, spans []span, oldest uint64) error {
	byKey := make(map[string]Version, len(changes))
	for v := range changes {
		byKey[string(s.historyKey(v))] = v
	}
	queue := s.queue
	err := s.update(func(c *change) error {
		c.state.Progress = p
		for keys := range slices.Chunk(slices.Sorted(maps.Keys(byKey)), chunkVersions) { // neighbours share their pages
			c.state.Chunks++
			next := chunk{key: numbered(chunkPrefix, c.state.Chunks)}
			for _, k := range keys {
				next.changes = append(next.changes, history{Of: byKey[k], Lines: changes[byKey[k]]})
			}
			c.set(next.key, next.changes)
			queue = append(queue, next)
		}
		var void [][]byte
		cursor := c.Cursor()
		for k, _ := cursor.Seek([]byte{spanPrefix}); k != nil; k, _ = cursor.Next() {
			if s.spansSaved != 0 && binary.BigEndian.Uint64(k[1:])+spanRecords > oldest {
				break
			}
			void = append(void, k)
		}
		for _, k := range void {
			c.set(k, nil)
		}
		for _, span := range spans {
			c.set(numbered(spanPrefix, span.First), span)
		}
		return nil
	})
	if err == nil {
		s.queue, s.spansSaved = queue, p.Head.Next
	}
	return err
}

// merge moves the first chunk into its histories.
func (s *store) merge(now time.Time) error {
	err := s.update(func(c *change) error {
		for _, added := range s.queue[0].changes {
			key, h := s.historyKey(added.Of), history{Of: added.Of}
			if old := c.Get(key); old != nil {
				if err := s.decode(key, old, &h); err != nil {
					return err
				}
			}
			h.Lines = append(h.Lines, added.Lines...)
			if h.compact(now, MaxLines); len(h.Lines) > 0 {
				c.set(key, h)
			} else {
				c.set(key, nil)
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
	return s.guarded(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			var digest uint64
			cursor := tx.Bucket([]byte(storeFormat)).Cursor()
			k, v := cursor.Seek(numbered(historyPrefix, shard<<(64-shardBits)))
			for ; k != nil && k[0] == historyPrefix && shardOf(k) == shard; k, v = cursor.Next() {
				if digest ^= digestOf(k, v); !bytes.HasPrefix(k, prefix) {
					continue
				}
				var h history
				if err := s.decode(k, v, &h); err != nil {
					return err
				}
				if h.Of.KeyID == keyID { // two keys may have one tag
					into[h.Of] = append(into[h.Of], h.Lines...)
				}
			}
			if digest != s.shards[shard] {
				return fmt.Errorf("%w: entries are missing", errDamaged)
			}
			return nil
		})
	})
}
