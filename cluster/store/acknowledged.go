package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
)

// Acknowledged remembers the last term and entry that this node has acknowledged to others, in a small file apart from raft's own. By it a node notices that
// its raft.db was lost or replaced by an older copy. A nil one keeps nothing.
//
// A new term is durable before raft enters it, and so before any vote in it: one more fsync for an election. The last entry is written with
// each append and not synced, which costs a microsecond: that outlives the process, and a power cut half a minute later.
type Acknowledged struct {
	f *os.File

	mu   sync.Mutex
	said Said
}

// Said is the content of the file.
type Said struct {
	Term      uint64 // the last that raft entered; it may have voted in it
	EntryTerm uint64 // of the last entry that the log had
	Entry     uint64 // its index
	Processes uint64 // how many the storage has seen
}

const (
	acknowledgedMagic = "conclave acknowledged 1\n"
	acknowledgedSize  = len(acknowledgedMagic) + 4*8 + 4
)

// OpenAcknowledged opens or makes the file. One that does not check is as good as none: other records of this node's disk may know as much.
func OpenAcknowledged(path string) (*Acknowledged, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("raft's acknowledgement record: %w", err)
	}
	b := make([]byte, acknowledgedSize)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(fmt.Errorf("raft's acknowledgement record: %w", err), f.Close())
	}
	a := &Acknowledged{f: f, said: decodeSaid(b)}
	if err := syncFolder(filepath.Dir(path)); err != nil { // the file may be new
		return nil, errors.Join(fmt.Errorf("raft's acknowledgement record: %w", err), f.Close())
	}
	return a, nil
}

// WriteWhole puts a file in the place of the one at path, durably: there is always one of the two, and whole.
func WriteWhole(path string, data []byte) error {
	fresh := path + ".new"
	f, err := os.OpenFile(fresh, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(fresh, path); err != nil {
		return err
	}
	return syncFolder(filepath.Dir(path))
}

func syncFolder(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func (s Said) encode() []byte {
	b := append(make([]byte, 0, acknowledgedSize), acknowledgedMagic...)
	for _, n := range []uint64{s.Term, s.EntryTerm, s.Entry, s.Processes} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSaid reads a whole file, the zero value if it is none.
func decodeSaid(b []byte) (s Said) {
	body := b[:len(b)-4]
	if string(b[:len(acknowledgedMagic)]) != acknowledgedMagic || crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return Said{}
	}
	body = body[len(acknowledgedMagic):]
	for _, n := range []*uint64{&s.Term, &s.EntryTerm, &s.Entry, &s.Processes} {
		*n, body = binary.BigEndian.Uint64(body), body[8:]
	}
	return s
}

// Said returns the content.
func (a *Acknowledged) Said() Said {
	if a == nil {
		return Said{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.said
}

// update changes the content; durable before it returns, if asked.
func (a *Acknowledged) update(durable bool, change func(*Said)) error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	change(&a.said)
	_, err := a.f.WriteAt(a.said.encode(), 0)
	a.mu.Unlock() // Said must not wait for the disk
	if err != nil || !durable {
		return err
	}
	return a.f.Sync()
}

// Close closes the file.
func (a *Acknowledged) Close() error {
	if a == nil {
		return nil
	}
	return a.f.Close()
}

// Keys of raft's stable values (raft v1.7.3, raft.go).
var (
	KeyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
)

// nobody stands for a vote given to no candidate: no address is so short.
var nobody = []byte("-")

// Last is the term and the index of the last entry, as raft counts them: of the log, or of the snapshot if that reaches further.
func (s *Store) Last(snapshot *raft.SnapshotMeta) (term, index uint64, err error) {
	if index, err = s.LastIndex(); err != nil || snapshot.Index >= index {
		return snapshot.Term, snapshot.Index, err
	}
	var l raft.Log
	err = s.GetLog(index, &l)
	return l.Term, index, err
}

// keyBehind marks a storage that lacks something. It lies in the storage: one that was being filled again is not whole at a number of
// entries, and the latest one is, if somebody puts it back.
var keyBehind = []byte("conclave/behind")

// Lacks reports whether the storage is not the latest that this node had: it is empty, or something was acknowledged that it does not
// have. recorded is the index of an entry that this node has had by some other record, processes how many the storage has seen by its own
// count. A founder's may be empty.
func (s *Store) Lacks(snapshot *raft.SnapshotMeta, recorded, processes uint64, founder bool) (bool, error) {
	term, index, err := s.Last(snapshot)
	if err != nil {
		return false, err
	}
	marked, err := s.GetUint64(keyBehind)
	if err != nil && !Absent(err) {
		return false, err
	}
	said := s.Said()
	// By term first, as raft compares logs: entries that a leader had replaced by others of its own were of an earlier term.
	older := said.EntryTerm > term || said.EntryTerm == term && said.Entry > index
	return index == 0 && !founder || marked != 0 || older || recorded > index || said.Processes > processes, nil
}

// Resume has raft begin in the last term that this node entered. If the storage is behind it is marked so, and has no vote to give in that term: who
// voted, and for whom, may be part of what was lost.
func (s *Store) Resume(behind bool) error {
	now, err := s.GetUint64(KeyCurrentTerm)
	if err != nil && !Absent(err) {
		return err
	}
	if s.behind.Store(behind); behind {
		if err := s.SetUint64(keyBehind, 1); err != nil {
			return err
		}
	}
	term := max(now, s.Said().Term)
	if term == 0 || !behind && now == 0 {
		return nil
	}
	if !behind && term == now {
		// Raft writes a vote's term and then its candidate (hashicorp/raft#661). After a crash between the two, the previous candidate
		// would get that vote without a comparison of logs. So no vote is repeated after a restart.
		return s.Set(keyLastVoteCand, nobody)
	}
	return errors.Join(s.SetUint64(keyLastVoteTerm, term), s.Set(keyLastVoteCand, nobody), s.SetUint64(KeyCurrentTerm, term))
}

// Whole ends what Resume began, when the storage has everything again.
func (s *Store) Whole() error {
	s.behind.Store(false)
	return s.SetUint64(keyBehind, 0)
}

// Said is what was acknowledged.
func (s *Store) Said() Said { return s.acknowledged.Said() }

// Count notes how many processes the storage has seen.
func (s *Store) Count(processes uint64) error {
	return s.remember(func(said *Said) { said.Processes = processes })
}

// remember is durable when it returns.
func (s *Store) remember(change func(*Said)) error {
	return s.fault.guard("writing what raft has acknowledged", func() error { return s.acknowledged.update(true, change) })
}

// reaches notes the last entry of the log. Not while the storage is behind: what it lacks stays noted.
func (s *Store) reaches(l *raft.Log) error {
	if s.behind.Load() {
		return nil
	}
	return s.acknowledged.update(false, func(said *Said) { said.EntryTerm, said.Entry = l.Term, l.Index })
}

// shorten notes that a leader has entries from lowest on replaced, before they go: what is left was acknowledged too. If nothing is left it is a
// snapshot that takes the log's place, and has what was acknowledged.
func (s *Store) shorten(lowest, highest uint64) error {
	last, err := s.logs.LastIndex()
	if err != nil || s.acknowledged == nil || highest < last || lowest == 0 {
		return err
	}
	var l raft.Log
	err = s.logs.GetLog(lowest-1, &l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return s.reaches(&l)
}
