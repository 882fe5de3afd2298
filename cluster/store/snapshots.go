package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/internal/space"
)

// chunkSize is how much of a snapshot is sealed in one piece. The last chunk is shorter, and may be empty: a snapshot without one was cut.
const chunkSize = 64 << 10

// Snapshots is a raft.SnapshotStore that seals what it hands to the store below. Raft sees the clear content and its size, and sends those to other nodes.
//
// It latches failures of the disk: raft itself only logs them and goes on. For want of space it takes no snapshot, and gets nothing of the reserve: raft tries again, and
// has its log until then.
type Snapshots struct {
	inner   raft.SnapshotStore
	sealer  Sealer
	fault   *Fault
	writing atomic.Int64
	// unopened is the id of the snapshot that last failed to open, or nil.
	unopened atomic.Pointer[string]
}

// NewSnapshots wraps inner.
func NewSnapshots(inner raft.SnapshotStore, sealer Sealer, fault *Fault) *Snapshots {
	return &Snapshots{inner: inner, sealer: sealer, fault: fault}
}

// chunks names the chunks of one snapshot, in their order. Each is bound to the snapshot's index, term and members.
type chunks struct {
	index, term uint64
	members     [sha256.Size]byte
	count       uint64
}

func chunksOf(index, term uint64, configuration raft.Configuration, configurationIndex uint64) chunks {
	all := sha256.New()
	_, _ = fmt.Fprintf(all, "%d", configurationIndex) // a hash does not fail
	for _, s := range configuration.Servers {
		_, _ = fmt.Fprintf(all, " %d %q %q", int(s.Suffrage), s.ID, s.Address)
	}
	return chunks{index: index, term: term, members: [sha256.Size]byte(all.Sum(nil))}
}

func (c *chunks) next() Record {
	c.count++
	return Record{Kind: KindSnapshot, Index: c.index, Term: c.term, Key: fmt.Sprintf("%x %d", c.members, c.count)}
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.fault.disk.Fits(); err != nil {
		return nil, err
	}
	var sink raft.SnapshotSink
	err := s.fault.refusable(space.All, "creating a snapshot", func() (err error) {
		sink, err = s.inner.Create(version, index, term, configuration, configurationIndex, trans)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.writing.Add(1)
	return &snapshotSink{SnapshotSink: sink, of: s, chunks: chunksOf(index, term, configuration, configurationIndex)}, nil
}

// Writing reports whether a snapshot is being taken or received.
func (s *Snapshots) Writing() bool { return s.writing.Load() > 0 }

// Lost reports whether the store can no longer provide a snapshot that reaches the index. It reports false while it cannot tell.
func (s *Snapshots) Lost(index uint64) bool {
	if index == 0 || s.Writing() {
		return false
	}
	all, err := s.inner.List() // newest first
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	unopened := s.unopened.Load()
	return len(all) == 0 || all[0].Index < index || (unopened != nil && *unopened == all[0].ID)
}

// List implements raft.SnapshotStore.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.inner.List()
	for i, meta := range all {
		all[i] = s.inClear(meta)
	}
	return all, err
}

// inClear describes a snapshot with the size of its clear content.
func (s *Snapshots) inClear(sealed *raft.SnapshotMeta) *raft.SnapshotMeta {
	meta, overhead := *sealed, int64(s.sealer.Overhead())
	meta.Size = max(0, meta.Size-(meta.Size/(chunkSize+overhead)+1)*overhead)
	return &meta
}

// Open implements raft.SnapshotStore. A snapshot that cannot be opened does not stop the node: raft tries an older one.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, sealed, err := s.inner.Open(id)
	if err != nil {
		s.unopened.Store(&id)
		return nil, nil, err
	}
	return s.inClear(meta), openSnapshot(meta, sealed, s.sealer), nil
}

// Stale reports whether a chunk of a snapshot is stale. It reads and verifies all of it.
func (s *Snapshots) Stale(id string, stale func(sealed []byte) bool) (found bool, err error) {
	meta, sealed, err := s.inner.Open(id)
	if err != nil {
		return false, err
	}
	r := openSnapshot(meta, sealed, s.sealer)
	r.seen = func(chunk []byte) { found = found || stale(chunk) }
	_, err = io.Copy(io.Discard, r)
	return found, errors.Join(err, r.Close())
}

// Copy writes a snapshot again, under the present key and another id.
func (s *Snapshots) Copy(id string) error {
	meta, content, err := s.Open(id)
	if err != nil {
		return err
	}
	defer content.Close()
	_, addresses := raft.NewInmemTransport("") // a snapshot also has its members in a form that nobody reads
	sink, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, addresses)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, content); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Remove deletes a snapshot, durably. The store below must have such a method.
func (s *Snapshots) Remove(id string) error {
	inner, ok := s.inner.(interface{ Remove(id string) error })
	if !ok {
		return fmt.Errorf("snapshot %s cannot be removed from a %T", id, s.inner)
	}
	return inner.Remove(id)
}

type snapshotSink struct {
	raft.SnapshotSink
	of      *Snapshots
	chunks  chunks
	pending []byte
	size    uint64
	ended   bool
}

func (s *snapshotSink) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(len(p), n+chunkSize-len(s.pending))]
		s.pending, n = append(s.pending, part...), n+len(part)
		if len(s.pending) == chunkSize {
			err = s.flush()
		}
	}
	return n, err
}

func (s *snapshotSink) flush() error {
	sealed, err := s.of.sealer.Seal(s.chunks.next(), s.pending)
	if err != nil {
		return err
	}
	s.pending, s.size = s.pending[:0], s.size+uint64(len(sealed))
	return s.of.fault.refusable(space.All, "writing a snapshot", func() error {
		_, err := s.SnapshotSink.Write(sealed)
		return err
	})
}

// Close may come twice, and before or after Cancel.
func (s *snapshotSink) Close() error {
	if s.ended {
		return nil
	}
	if err := s.flush(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	defer s.end()
	err := s.of.fault.refusable(space.All, "finishing a snapshot", s.SnapshotSink.Close)
	if err == nil {
		s.of.fault.disk.Need(s.size)
	}
	return err
}

func (s *snapshotSink) Cancel() error {
	defer s.end()
	return s.SnapshotSink.Cancel()
}

func (s *snapshotSink) end() {
	if !s.ended {
		s.ended = true
		s.of.writing.Add(-1)
	}
}

// snapshotReader gives out only what has been verified.
type snapshotReader struct {
	io.ReadCloser
	sealer Sealer
	chunks chunks
	seen   func(sealed []byte)
	sealed []byte // room for a chunk
	clear  []byte // what is left of the last one
	err    error  // what comes after that
}

func openSnapshot(meta *raft.SnapshotMeta, sealed io.ReadCloser, sealer Sealer) *snapshotReader {
	return &snapshotReader{
		ReadCloser: sealed, sealer: sealer, chunks: chunksOf(meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex),
		seen: func([]byte) {}, sealed: make([]byte, chunkSize+sealer.Overhead()),
	}
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.clear) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.clear, r.err = r.next()
	}
	n := copy(p, r.clear)
	r.clear = r.clear[n:]
	return n, nil
}

// next opens a chunk; with io.EOF if it is the last.
func (r *snapshotReader) next() ([]byte, error) {
	n, err := io.ReadFull(r.ReadCloser, r.sealed)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	r.seen(r.sealed[:n])
	plaintext, err := r.sealer.Open(r.chunks.next(), r.sealed[:n])
	if err != nil {
		return nil, fmt.Errorf("chunk %d of the snapshot: %w", r.chunks.count, err)
	}
	if len(plaintext) < chunkSize {
		return plaintext, io.EOF
	}
	return plaintext, nil
}
