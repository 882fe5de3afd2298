package archive

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// A node's folder in an archive looks like its data directory, so that the same commands read both. Files are called NUMBER.SUM.SUFFIX.
const (
	usageFolder   = "usage"
	logFolder     = "log"
	epochPrefix   = "log-epoch-"
	headSuffix    = ".checkpoint"
	depositSuffix = ".sealed"
)

func eventsFolder(epoch uint32) string {
	if epoch == 0 {
		return logFolder
	}
	return epochPrefix + strconv.FormatUint(uint64(epoch), 10)
}

func number(n uint64) string { return strings.TrimSuffix(segment.Name(n, 0), segment.Suffix) }

func headPlace(size uint64) []byte { return []byte("conclave archive checkpoint 1 " + number(size)) }

// sum is half a SHA-256. It keeps names apart and shows damage; seals and signatures show forgery.
func sum(content []byte) string {
	h := sha256.Sum256(content)
	return hex.EncodeToString(h[:16])
}

var summed = lazyregexp.New(`^[^.]+\.([0-9a-f]{32})\.[a-z]+$`)

// fits reports whether a file has the bytes that its name says.
func fits(name string, content []byte) bool {
	m := summed.FindStringSubmatch(filepath.Base(name))
	return m != nil && m[1] == sum(content)
}

// CheckFiles holds each file in a folder against the hash in its name. It needs no key. Files without such a name, as a node's own are, are passed over.
func CheckFiles(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !summed.MatchString(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		b, err := readFile(path)
		if err != nil {
			return err
		}
		if !fits(path, b) {
			return &proof.Finding{Reason: path + " was changed or cut: its bytes do not have the hash in its name; get the file from another copy of the archive"}
		}
	}
	return nil
}

// holds reports whether a folder has a file of an archive with a suffix.
func holds(dir, suffix string) bool {
	entries, _ := os.ReadDir(dir) // whoever reads the log says what is wrong
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return summed.MatchString(e.Name()) && strings.HasSuffix(e.Name(), suffix) })
}

// checkDeposit finds a folder of an archive that custodians could not open.
func checkDeposit(dir string) error {
	if !holds(dir, "") || holds(dir, depositSuffix) {
		return nil
	}
	return &proof.Finding{Reason: dir + " has no log-key.*.sealed, so custodians cannot open it; a node that runs and has a master writes it with its next copy; else get it from another folder or copy of this node's archive"}
}

// CheckUses adds to what usage.Walk found in a folder the things that are wrong only in an archive. A node's own folder passes.
func CheckUses(dir string, s usage.Summary) error {
	if s.Torn && holds(dir, "") {
		return &proof.Finding{Reason: fmt.Sprintf("the last file in %s ends inside record %d, and a node archives only whole files: it was cut; get it from another copy of the archive", dir, s.Next)}
	}
	return checkDeposit(dir)
}

// EventsIn finds the lifecycle log in a data directory, or in a node's folder of an archive: that of the latest epoch, and of its folders the one that begins last.
// A folder that has segments itself is the log.
func EventsIn(dir string) string {
	if files, _ := segment.List(dir); len(files) > 0 {
		return dir
	}
	var latest progress
	entries, _ := os.ReadDir(dir) // whoever opens the log says what is wrong
	for _, e := range entries {
		_, from, _ := strings.Cut(e.Name(), fromMark)
		p := progress{Epoch: EpochOf(e.Name())}
		p.First, _ = strconv.ParseUint(from, 10, 64)
		if p.eventsFolder() == e.Name() && (p.Epoch > latest.Epoch || p.Epoch == latest.Epoch && p.First > latest.First) {
			latest = p
		}
	}
	return filepath.Join(dir, latest.eventsFolder())
}

// EpochOf returns the epoch in the name of a folder that EventsIn has found, or 0 if the name has none.
func EpochOf(log string) uint32 {
	name, _, _ := strings.Cut(filepath.Base(log), fromMark)
	number, named := strings.CutPrefix(name, epochPrefix)
	epoch, err := strconv.ParseUint(number, 10, 32)
	if !named || err != nil {
		return 0
	}
	return uint32(epoch)
}

var nodeFolder = lazyregexp.New(`.-[0-9a-f]{8}$`)

// IsNodeFolder reports whether a name in an archive's directory has the form of a node's folder.
func IsNodeFolder(name string) bool { return nodeFolder.MatchString(name) }

// Events is the lifecycle log in a folder.
type Events struct {
	dir string
	key *datakey.Key
	log journal.Copy
	// files is listed before the log is opened. A running node adds a checkpoint after its events, so the log has every event
	// that a checkpoint in files covers.
	files []os.DirEntry
}

// OpenEvents opens what EventsIn finds. It writes nothing.
func OpenEvents(dir string, key *datakey.Key) (*Events, error) {
	e := &Events{dir: EventsIn(dir), key: key}
	e.files, _ = os.ReadDir(e.dir) // OpenCopy says what is wrong
	var err error
	if e.log, err = journal.OpenCopy(e.dir, key); err == nil && e.Size() == 0 {
		err = fmt.Errorf("%s has no lifecycle log; name the folder of one node in the archive, such as ARCHIVE/n1-5f0c2a9e", dir)
	}
	return e, err
}

// Size is the leaf behind the last event.
func (e *Events) Size() uint64 { return e.log.Next() }

// Each shows the records from a leaf on, or from the first one, until visit returns false. Their seals are verified. One that is missing or damaged is a *proof.Finding.
func (e *Events) Each(leaf uint64, visit func(leaf uint64, data []byte) bool) error {
	leaf = max(leaf, e.First())
	for size := e.Size(); leaf < size; {
		page, err := e.log.Read(leaf, 1024, 1<<20)
		if d, ok := errors.AsType[*journal.Damage](err); ok {
			return &proof.Finding{Leaf: &d.Number, Reason: d.Reason + ": a file is missing or damaged in " + e.dir}
		}
		if err != nil {
			return err
		}
		for _, r := range page {
			if r.KeyIncomplete {
				return fmt.Errorf("event %d: %w", r.Leaf, datakey.ErrIncomplete)
			}
			if !r.Verifies() {
				return &proof.Finding{Leaf: &r.Leaf, Reason: "this log key does not open it: the key is another node's, or the record was changed"}
			}
			if leaf++; !visit(r.Leaf, r.Data) {
				return nil
			}
		}
	}
	return nil
}

// Verify checks every file, and the events against the newest checkpoint, as proof.Verify checks an export. Events beyond the report's size have no checkpoint yet.
func (e *Events) Verify(from string, trust proof.Trust) (proof.Report, error) {
	if err := CheckFiles(e.dir); err != nil {
		return proof.Report{}, err
	}
	head, err := e.head()
	if err != nil {
		return proof.Report{}, err
	}
	r, w := io.Pipe()
	exported := make(chan error, 1)
	go func() {
		err := e.export(w, head)
		_ = w.Close() // a pipe closes without an error
		exported <- err
	}()
	report, err := proof.Verify(r, from, trust)
	_ = r.Close()
	if cause := <-exported; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return report, cause
	}
	return report, cmp.Or(err, checkDeposit(e.dir))
}

func (e *Events) export(w io.Writer, head Head) error {
	x, failed := proof.NewExporterAt(w, head.Note, head.Size, head.Certificates, e.floor())
	if failed != nil {
		return failed
	}
	err := e.Each(0, func(leaf uint64, data []byte) bool {
		failed = x.Add(leaf, data, nil)
		return failed == nil && !x.Done()
	})
	return errors.Join(failed, err)
}

// head opens the newest checkpoint. Its Root is left to proof.Verify.
func (e *Events) head() (h Head, err error) {
	entries := slices.DeleteFunc(slices.Clone(e.files), func(f os.DirEntry) bool {
		return !summed.MatchString(f.Name()) || filepath.Ext(f.Name()) != headSuffix
	})
	if len(entries) == 0 {
		return h, fmt.Errorf("%s has no checkpoint: it is not an archive, or the node has not finished its first copy", e.dir)
	}
	path := filepath.Join(e.dir, entries[len(entries)-1].Name())
	if h.Size, err = segment.FirstOf(path); err != nil {
		return h, err
	}
	sealed, err := readFile(path)
	if err != nil {
		return h, err
	}
	text, err := e.key.Open(nil, sealed, headPlace(h.Size))
	if errors.Is(err, datakey.ErrIncomplete) {
		return h, fmt.Errorf("%s: %w", path, err)
	}
	if err != nil {
		return h, &proof.Finding{Reason: "this log key does not open " + path + ": the key is another node's, or the file was forged"}
	}
	return h, json.Unmarshal(text, &h)
}
