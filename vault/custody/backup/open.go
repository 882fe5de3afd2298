package backup

import (
	"archive/zip"
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"slices"
	"strings"

	"filippo.io/age"
	"golang.org/x/mod/sumdb/note"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

var (
	// ErrBackup: the file is no backup, or not a whole and unchanged one.
	ErrBackup = errors.New("not a whole and unchanged backup")
	// ErrKey: the backup key is of another cluster, or of another generation of its master.
	ErrKey = errors.New("the custodians' shares are for a different master key than the backup")
)

// ErrDigest reports a file that is whole, but whose records do not have the digest in its manifest. Nodes of release 0.7 and earlier
// wrote such files after a record was damaged in their memory.
var ErrDigest = fmt.Errorf("%w: its records do not have the digest that its manifest names", ErrBackup)

// File is a backup, or what was taken away since one, that was verified: whole, and as the node wrote it that Manifest names.
type File struct {
	file     *os.File
	names    []string
	members  map[string]*zip.File
	manifest Manifest
	sum      [32]byte
}

// Open verifies a backup with nothing but the file; it reads all of it. Who trusts the custodians in its manifest must know their first roster: see Manifest.Rosters.
// ErrBackup. The caller closes the file.
func Open(path string) (*File, error) { return open(path, (*File).verify) }

// Peek returns a file's manifest and its size in bytes, without reading its content. The node that the manifest names has signed
// Manifest.Log, but only Open shows that the file is whole and unchanged. ErrBackup.
func Peek(path string) (m Manifest, bytes int64, err error) {
	f, err := open(path, func(f *File, r io.ReaderAt, size int64) error {
		bytes = size
		key, err := f.readManifest(r, size)
		if err != nil {
			return err
		}
		return f.readCheckpoint(key)
	})
	if err != nil {
		return m, 0, err
	}
	return f.manifest, bytes, f.Close()
}

// Recognise reports whether a file begins as a backup or one of its companion files does. It reads only the first bytes, so it also
// recognises a file that is truncated, or that a newer release wrote. A directory, a pipe or a device is not one.
func Recognise(path string) (bool, error) {
	file, err := wholefile.OpenStored(path)
	if errors.Is(err, wholefile.ErrSpecial) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }() // it is only read
	if info, err := file.Stat(); err != nil || info.IsDir() {
		return false, err
	}
	// The manifest is the first member and is not compressed, so its first field follows the member's header (APPNOTE.TXT 4.3.7).
	const headBytes = 256
	head, err := io.ReadAll(io.LimitReader(file, headBytes))
	return bytes.HasPrefix(head, []byte("PK\x03\x04")) && bytes.Contains(head, []byte(`"conclave_backup"`)), err
}

func open(path string, check func(f *File, r io.ReaderAt, size int64) error) (*File, error) {
	file, err := wholefile.OpenStored(path)
	if errors.Is(err, wholefile.ErrSpecial) {
		return nil, fmt.Errorf("%s: %w: it is a pipe or a device, and a backup is read more than once: save it to a file", path, ErrBackup)
	}
	if err != nil {
		return nil, err
	}
	f := &File{file: file}
	info, err := file.Stat()
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%w: it is a directory; to find the backup in it that reaches furthest: conclave backup verify DIR", ErrBackup)
	}
	if err == nil {
		err = check(f, file, info.Size())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return f, nil
}

// Manifest says what the backup is of.
func (f *File) Manifest() Manifest { return f.manifest }

// Sum is a hash of all that the file says, whatever name it has.
func (f *File) Sum() [32]byte { return f.sum }

// Close closes the file. Nothing of its content can be read then.
func (f *File) Close() error { return f.file.Close() }

func (f *File) verify(r io.ReaderAt, size int64) error {
	key, err := f.readManifest(r, size)
	if err != nil {
		return err
	}
	if err := f.verifySums(key); err != nil {
		return err
	}
	return f.readCheckpoint(key)
}

// readManifest returns the key that must have signed the file.
func (f *File) readManifest(r io.ReaderAt, size int64) (key proof.Key, err error) {
	if err := f.list(r, size); err != nil {
		return key, err
	}
	text, err := f.read(manifestName, maxManifest)
	if err != nil {
		return key, err
	}
	if f.manifest, err = decodeManifest(text); err != nil {
		return key, err
	}
	if want := f.manifest.members(); !slices.Equal(f.names, want) {
		return key, fmt.Errorf("%w: its members are %.200q, not %q", ErrBackup, f.names, want)
	}
	if key, err = f.manifest.key(); err != nil {
		return key, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	return key, nil
}

func (f *File) readCheckpoint(key proof.Key) error {
	head, _, err := proof.Open(f.manifest.Checkpoint, proof.Keys{key})
	if err != nil || head.Cluster != f.manifest.Cluster {
		return fmt.Errorf("%w: the checkpoint in its manifest was not signed by the node that wrote it: %w", ErrBackup, err)
	}
	f.manifest.Log = fsm.Tree{Size: head.Size, Root: head.Root}
	return nil
}

// list finds the members, which are stored as they are.
func (f *File) list(r io.ReaderAt, size int64) error {
	archive, err := zip.NewReader(r, size)
	if err != nil {
		return fmt.Errorf("%w: it is truncated or is not a backup (%w)", ErrBackup, err)
	}
	f.members = map[string]*zip.File{}
	for _, m := range archive.File {
		if m.Method != zip.Store {
			return fmt.Errorf("%w: its member %.40q is compressed", ErrBackup, m.Name)
		}
		f.names, f.members[m.Name] = append(f.names, m.Name), m
	}
	return whole(r, size)
}

// whole reports an error if something stands before the archive or after it, which zip does not mind: two backups in one file, or one with another's end. The
// directory stands between the members and its own end (APPNOTE.TXT 4.3.14 to 4.3.16), and its offset is counted from the beginning.
func whole(r io.ReaderAt, size int64) error {
	record := func(at int64, length int, signature string) ([]byte, bool) {
		b := make([]byte, length)
		_, err := r.ReadAt(b, at)
		return b, err == nil && at >= 0 && strings.HasPrefix(string(b), signature)
	}
	le := binary.LittleEndian
	end := size - 22
	last, ok := record(end, 22, "PK\x05\x06")
	length, from := int64(le.Uint32(last[12:])), int64(le.Uint32(last[16:]))
	if ok && from == math.MaxUint32 { // more than 4 GiB: the true one stands before it
		end -= 20 + 56
		last, ok = record(end, 56, "PK\x06\x06")
		length, from = int64(le.Uint64(last[40:])), int64(le.Uint64(last[48:]))
	}
	if !ok || from+length != end {
		return fmt.Errorf("%w: the file has extra data before or after the backup", ErrBackup)
	}
	return nil
}

// read returns a small member.
func (f *File) read(name string, limit int64) ([]byte, error) {
	m, there := f.members[name]
	if !there {
		return nil, fmt.Errorf("%w: it has no %s", ErrBackup, name)
	}
	r, err := m.Open()
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrBackup, name, err)
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("more than %d bytes", limit)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrBackup, name, err)
	}
	return b, nil
}

// maxSums is far above three lines and a signature.
const maxSums = 4 << 10

// verifySums hashes every member and compares with what the node signed.
func (f *File) verifySums(key proof.Key) error {
	signed, err := f.read(sumsName, maxSums)
	if err != nil {
		return err
	}
	sums, err := note.Open(signed, proof.Keys{key}.Verifiers())
	if err != nil {
		return fmt.Errorf("%w: node %s did not sign it: %w", ErrBackup, f.manifest.Node, err)
	}
	want := sums.Text
	f.sum = sha256.Sum256([]byte(want))
	for _, name := range f.names[:len(f.names)-1] {
		r, err := f.members[name].Open()
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrBackup, name, err)
		}
		sum := sha256.New()
		_, err = io.Copy(sum, r)
		if err = errors.Join(err, r.Close()); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrBackup, name, err)
		}
		line := sumLine(sum, name)
		if !strings.HasPrefix(want, line) {
			return fmt.Errorf("%w: %s was changed", ErrBackup, name)
		}
		want = want[len(line):]
	}
	if want != "" {
		return fmt.Errorf("%w: %s lists a missing member", ErrBackup, sumsName)
	}
	return nil
}

// Content is what custodians have opened.
type Content struct {
	file *File
	key  *ceremony.BackupIdentity
	base *Content // of an increment: the backup that it continues

	floor fsm.Floor // of the state, once that was read

	digestWaived bool
}

// WaiveDigest makes State accept records that do not have the manifest's digest. All other checks stay.
func (c *Content) WaiveDigest() {
	c.digestWaived = true
	if c.base != nil {
		c.base.WaiveDigest()
	}
}

// Content opens the backup with the key that the custodians' shares lead to. ErrKey. It is good until the file is closed.
func (f *File) Content(key *ceremony.BackupIdentity) (*Content, error) {
	if string(key.Recipient()) != string(f.manifest.Master.Backup) {
		return nil, fmt.Errorf("%w: it needs %d custodians of cluster %s, generation %d", ErrKey, f.manifest.Master.Threshold, f.manifest.Cluster, f.manifest.Master.Generation)
	}
	return &Content{file: f, key: key}, nil
}

func (c *Content) open(name string) (io.Reader, io.Closer, error) {
	m, there := c.file.members[name]
	if !there {
		return nil, nil, fmt.Errorf("it has no %s, but %s", name, c.file.names)
	}
	r, err := m.Open()
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrBackup, name, err)
	}
	opened, err := age.Decrypt(r, c.key)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("%w: %s does not open: %w", ErrBackup, name, err), r.Close())
	}
	return opened, r, nil
}

func (c *Content) readState() (*fsm.State, error) {
	if c.base != nil {
		return c.changedState()
	}
	r, closer, err := c.open(stateName)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	machine := fsm.New()
	if err := machine.Restore(r); err != nil {
		return nil, release.Wrap(ErrBackup, err)
	}
	return machine.State(), nil
}

// State reads the state, which is the one that the manifest names.
func (c *Content) State() (*fsm.State, error) {
	s, err := c.readState()
	if err != nil {
		return nil, err
	}
	m := c.file.manifest
	if s.ClusterID() != m.Cluster || s.Applied() != m.Index || s.Tree() != m.Log || s.Cluster().Floor.Leaf != m.First {
		return nil, fmt.Errorf("%w: its state is not the one that its manifest names", ErrBackup)
	}
	if !c.digestWaived && s.Digest() != m.Digest {
		return nil, ErrDigest
	}
	c.floor = s.Cluster().Floor
	return s, nil
}

// Events yields the lifecycle log from the leaf Manifest.First on, each encoded as fsm.DecodeEvent and the journal take it. If it is not the log that the manifest names, an
// error comes last.
func (c *Content) Events() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if c.floor.Leaf != c.file.manifest.First {
			if _, err := c.State(); err != nil {
				yield(nil, err)
				return
			}
		}
		r, closer, err := c.open(logName)
		if err != nil {
			yield(nil, err)
			return
		}
		defer closer.Close()
		tree, events := c.floor.Tree(), eventsOf(r)
		if c.base != nil {
			events = c.eventsWithBase(events)
		}
		for event, err := range events {
			if !yield(event, err) || err != nil {
				return
			}
			tree.Append(event)
		}
		if want := c.file.manifest.Log; tree.Size() != want.Size || tree.Root() != want.Root {
			yield(nil, fmt.Errorf("%w: its lifecycle log is not the one that its manifest names", ErrBackup))
		}
	}
}

// Restrictions yields, of a file that WriteRestrictions made, the events that took a right away, each with its command, and
// from feature level 3 on the others that matter to a restore.
func (c *Content) Restrictions() iter.Seq2[fsm.Event, error] { return c.decoded(restrictionsName) }

// Added yields the events that an increment adds to its backup, including those before its retention point.
func (c *Content) Added() iter.Seq2[fsm.Event, error] { return c.decoded(logName) }

func (c *Content) decoded(member string) iter.Seq2[fsm.Event, error] {
	return func(yield func(fsm.Event, error) bool) {
		r, closer, err := c.open(member)
		if err != nil {
			yield(fsm.Event{}, err)
			return
		}
		defer closer.Close()
		for event, err := range eventsOf(r) {
			var e fsm.Event
			if err == nil {
				e, err = fsm.DecodeEvent(event)
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
	}
}

// eventsOf takes framed events apart. After an error nothing comes.
func eventsOf(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		in := bufio.NewReaderSize(r, 64<<10)
		for n := 0; ; n++ {
			event, err := nextEvent(in)
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				err = fmt.Errorf("%w: event %d: %w", ErrBackup, n, err)
			}
			if !yield(event, err) || err != nil {
				return
			}
		}
	}
}

// nextEvent returns io.EOF behind the last one.
func nextEvent(r *bufio.Reader) ([]byte, error) {
	var size [4]byte
	if n, err := io.ReadFull(r, size[:]); err != nil {
		if n > 0 {
			err = errors.New("its length is cut off")
		}
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > journal.MaxRecord {
		return nil, fmt.Errorf("%d bytes, at most %d", n, journal.MaxRecord)
	}
	event := make([]byte, n)
	if _, err := io.ReadFull(r, event); err != nil {
		return nil, errors.New("it is cut off")
	}
	return event, nil
}
