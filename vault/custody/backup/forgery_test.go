package backup_test

import (
	"archive/zip"
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"golang.org/x/mod/sumdb/note"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const (
	fullKind         = "backup"
	incrementKind    = "increment"
	restrictionsKind = "restrictions"

	manifestMember = "manifest.json"
	sumsMember     = "SHA256SUMS"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// series is a full backup, with the increment and the file of restrictions that follow it.
type series struct {
	files  map[string][]byte // by kind
	key    *ceremony.BackupIdentity
	base   *backup.Base
	source backup.Source // of the two later files
}

func newSeries(t *testing.T) series {
	t.Helper()
	c, full, m := saved(t)
	s := series{key: c.BackupKey()}
	s.base = backup.NewBase(must(must(mustOpen(t, full).Content(s.key)).State()))
	c.Propose(fsm.ChangeKey{Name: "payments/eu", Action: fsm.ActionSuspend, Reason: "test"})

	var later, increment, restrictions bytes.Buffer
	must(c.Node("n1").Backups.Save(t.Context(), c.Admin, &later))
	content := must(mustOpen(t, later.Bytes()).Content(s.key))
	s.source = backup.Source{State: must(content.State()), Node: "n1", Identity: c.Node("n1").Token.Identity()}
	s.source.Log = func(from uint64) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for event, err := range content.Events() {
				if must(fsm.DecodeEvent(event)).Leaf >= from && !yield(event, err) {
					return
				}
			}
		}
	}
	must(backup.WriteIncrement(&increment, s.source, s.base))
	must(backup.WriteRestrictions(&restrictions, s.source, m.Log.Size))
	s.files = map[string][]byte{fullKind: full, incrementKind: increment.Bytes(), restrictionsKind: restrictions.Bytes()}
	return s
}

// draft is a file that was taken apart, so that a test can change it.
type draft struct {
	series
	manifest backup.Manifest // as it was written
	names    []string
	members  map[string][]byte
	method   uint16
}

func (s series) draft(t *testing.T, kind string) *draft {
	t.Helper()
	file := s.files[kind]
	d := &draft{series: s, manifest: mustOpen(t, file).Manifest(), members: map[string][]byte{}}
	archive := must(zip.NewReader(bytes.NewReader(file), int64(len(file))))
	for _, member := range archive.File {
		d.names = append(d.names, member.Name)
		d.members[member.Name] = must(fs.ReadFile(archive, member.Name))
	}
	return d
}

func (d *draft) pack() []byte {
	var file bytes.Buffer
	archive := zip.NewWriter(&file)
	for _, name := range d.names {
		w := must(archive.CreateHeader(&zip.FileHeader{Name: name, Method: d.method}))
		must(w.Write(d.members[name]))
	}
	return must(&file, archive.Close()).Bytes()
}

// signer signs in the name of the node that wrote the file.
func (d *draft) signer(key crypto.Signer) note.Signer {
	return must(proof.NewSigner(proof.KeyName(d.manifest.Cluster, string(d.manifest.Node)), key))
}

func (d *draft) sums() string {
	var text []byte
	for _, name := range d.names[:len(d.names)-1] {
		text = fmt.Appendf(text, "%x  %s\n", sha256.Sum256(d.members[name]), name)
	}
	return string(text)
}

func (d *draft) signSums(key crypto.Signer, sums string) {
	d.members[sumsMember] = must(note.Sign(&note.Note{Text: sums}, d.signer(key)))
}

// put replaces a member and has the node sign the new checksums, so that only a later check can refuse the file.
func (d *draft) put(name string, content []byte) {
	d.members[name] = content
	d.signSums(d.source.Identity, d.sums())
}

// set is put for one field of the manifest.
func set[T any](d *draft, field string, value T) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(d.members[manifestMember], &fields); err != nil {
		panic(err)
	}
	fields[field] = must(json.Marshal(value))
	d.put(manifestMember, must(json.Marshal(fields)))
}

func (d *draft) setCheckpoint(key crypto.Signer, cluster string, log fsm.Tree) {
	set(d, "log_checkpoint", must(proof.Checkpoint{Cluster: cluster, Size: log.Size, Root: log.Root}.Sign(d.signer(key))))
}

// rewrite is put for the plaintext of an encrypted member.
func (d *draft) rewrite(name string, change func([]byte) []byte) {
	plain := must(io.ReadAll(must(age.Decrypt(bytes.NewReader(d.members[name]), d.key))))
	var sealed bytes.Buffer
	w := must(age.Encrypt(&sealed, ceremony.BackupRecipient(d.key.Recipient())))
	must(w.Write(change(plain)))
	d.put(name, must(&sealed, w.Close()).Bytes())
}

// events is the name of the member that holds the events.
func (d *draft) events() string { return d.names[len(d.names)-2] }

// wantRefusal expects ErrBackup with the given words, which tell the checks apart. Without words it expects no error.
func wantRefusal(t *testing.T, err error, words string) {
	t.Helper()
	switch {
	case words == "" && err != nil:
		t.Errorf("the file is refused: %v", err)
	case words != "" && (!errors.Is(err, backup.ErrBackup) || !strings.Contains(err.Error(), words)):
		t.Errorf("got %v, want ErrBackup with %q", err, words)
	}
}

func TestNoForgedFileOpens(t *testing.T) {
	s := newSeries(t)
	node := s.source.Identity
	other := vaulttest.NewKey(t)
	for _, c := range []struct {
		name, refusal string
		forge         func(*draft)
	}{
		{"signed again by its node", "", func(d *draft) { d.setCheckpoint(node, d.manifest.Cluster, d.manifest.Log) }},
		{"checksums signed by another key", "did not sign it", func(d *draft) { d.signSums(other, d.sums()) }},
		{"unsigned checksums", "did not sign it", func(d *draft) { d.members[sumsMember] = []byte(d.sums()) }},
		{"new checksums under the old signature", "did not sign it", func(d *draft) {
			d.members[d.events()][0]++
			copy(d.members[sumsMember], d.sums())
		}},
		{"oversized checksums", "more than 4096 bytes", func(d *draft) { d.members[sumsMember] = make([]byte, 4097) }},
		{"a checksum too many", "lists a missing member", func(d *draft) { d.signSums(node, d.sums()+"00  more\n") }},
		{"a changed manifest", "manifest.json was changed", func(d *draft) {
			d.members[manifestMember] = append(d.members[manifestMember], '\n')
		}},
		{"a changed first member", ".age was changed", func(d *draft) { d.members[d.names[1]][0]++ }},
		{"changed events", ".age was changed", func(d *draft) { d.members[d.events()][0]++ }},
		{"no manifest", "it has no manifest.json", func(d *draft) { d.names = d.names[1:] }},
		{"a missing member", "its members are", func(d *draft) {
			d.names = slices.Delete(d.names, 1, 2)
			d.signSums(node, d.sums())
		}},
		{"a repeated member", "its members are", func(d *draft) {
			d.names = slices.Insert(d.names, 1, d.names[1])
			d.signSums(node, d.sums())
		}},
		{"compressed members", "is compressed", func(d *draft) { d.method = zip.Deflate }},
		{"a malformed identity", "the key of the node", func(d *draft) { set(d, "node_identity_key", []byte{1}) }},
		{"a checkpoint signed by another key", "the checkpoint in", func(d *draft) {
			d.setCheckpoint(other, d.manifest.Cluster, d.manifest.Log)
		}},
		{"a checkpoint of another cluster", "the checkpoint in", func(d *draft) {
			d.setCheckpoint(node, "other", d.manifest.Log)
		}},
	} {
		for kind := range s.files {
			t.Run(kind+"/"+c.name, func(t *testing.T) {
				d := s.draft(t, kind)
				c.forge(d)
				_, err := open(t, d.pack())
				wantRefusal(t, err, c.refusal)
			})
		}
	}
}

// finalError reads a whole sequence, and fails the test if anything follows an error.
func finalError[T any](t *testing.T, all iter.Seq2[T, error]) (final error) {
	t.Helper()
	for _, err := range all {
		if final != nil {
			t.Fatalf("the sequence continues after the error %v", final)
		}
		final = err
	}
	return final
}

// A file with a good signature can still contradict itself, because a faulty node signs whatever it has written.
func TestContentMustMatchItsManifest(t *testing.T) {
	s := newSeries(t)
	appending := func(tail ...byte) func(*draft) {
		return func(d *draft) { d.rewrite(d.events(), func(b []byte) []byte { return append(b, tail...) }) }
	}
	const otherState, otherLog = "its state is not the one", "its lifecycle log is not the one"
	for _, c := range []struct {
		name, refusal string
		needsState    bool // which a file of restrictions lacks
		forge         func(*draft)
	}{
		{"encrypted again", "", false, appending()},
		{"another index", otherState, true, func(d *draft) { set(d, "index", d.manifest.Index+1) }},
		{"another digest", "do not have the digest", true, func(d *draft) { set(d, "state_digest", strings.Repeat("01", 32)) }},
		{"another retention point", otherState, true, func(d *draft) { set(d, "log_first_leaf", 1) }},
		{"another checkpoint", otherState, true, func(d *draft) {
			d.setCheckpoint(s.source.Identity, d.manifest.Cluster, fsm.Tree{Size: d.manifest.Log.Size})
		}},
		{"a truncated state", "snapshot", true, func(d *draft) {
			d.rewrite(d.names[1], func(b []byte) []byte { return b[:len(b)/2] })
		}},
		{"an unencrypted state", "does not open", true, func(d *draft) { d.put(d.names[1], []byte("plain")) }},
		{"unencrypted events", "does not open", false, func(d *draft) { d.put(d.events(), []byte("plain")) }},
		{"a changed event", otherLog, true, func(d *draft) {
			d.rewrite(d.events(), func(b []byte) []byte { b[len(b)-1]++; return b })
		}},
		{"an event too many", otherLog, true, appending(0, 0, 0, 1, 0)},
		{"a truncated length", "its length is cut off", false, appending(0, 0)},
		{"a truncated event", "it is cut off", false, appending(0, 0, 0, 2, 0)},
		{"an oversized event", "bytes, at most", false, appending(binary.BigEndian.AppendUint32(nil, journal.MaxRecord+1)...)},
	} {
		forged := func(t *testing.T, kind string) *backup.File {
			d := s.draft(t, kind)
			c.forge(d)
			return mustOpen(t, d.pack())
		}
		read := func(t *testing.T, content *backup.Content) {
			_, err := content.State()
			wantRefusal(t, cmp.Or(err, finalError(t, content.Events())), c.refusal)
		}
		t.Run("backup/"+c.name, func(t *testing.T) { read(t, must(forged(t, fullKind).Content(s.key))) })
		t.Run("increment/"+c.name, func(t *testing.T) {
			read(t, must(mustOpen(t, s.files[fullKind]).OpenWithIncrement(forged(t, incrementKind), s.key)))
		})
		t.Run("base of an increment/"+c.name, func(t *testing.T) {
			read(t, must(forged(t, fullKind).OpenWithIncrement(mustOpen(t, s.files[incrementKind]), s.key)))
		})
		if !c.needsState {
			t.Run("restrictions/"+c.name, func(t *testing.T) {
				content := must(forged(t, restrictionsKind).Content(s.key))
				wantRefusal(t, finalError(t, content.Restrictions()), c.refusal)
			})
		}
	}
	t.Run("events that are read without their state", func(t *testing.T) {
		d := s.draft(t, fullKind)
		set(d, "log_first_leaf", 1)
		wantRefusal(t, finalError(t, must(mustOpen(t, d.pack()).Content(s.key)).Events()), otherState)
	})
	t.Run("the state of another cluster", func(t *testing.T) {
		foreign := newSeries(t).source.State
		d := s.draft(t, fullKind)
		var snapshot bytes.Buffer
		d.rewrite("state.age", func([]byte) []byte { return must(&snapshot, foreign.WriteSnapshot(&snapshot)).Bytes() })
		set(d, "index", foreign.Applied())
		set(d, "state_digest", fmt.Sprintf("%x", foreign.Digest()))
		d.setCheckpoint(s.source.Identity, d.manifest.Cluster, foreign.Tree())
		_, err := must(mustOpen(t, d.pack()).Content(s.key)).State()
		wantRefusal(t, err, otherState)
	})
	t.Run("a malformed restriction before a good one", func(t *testing.T) {
		d := s.draft(t, restrictionsKind)
		d.rewrite(d.events(), func(b []byte) []byte { return append([]byte{0, 0, 0, 1, 0xff}, b...) })
		if finalError(t, must(mustOpen(t, d.pack()).Content(s.key)).Restrictions()) == nil {
			t.Error("the restrictions are read without an error")
		}
	})
}

func TestAnIncrementContinuesOnlyItsOwnBackup(t *testing.T) {
	s := newSeries(t)
	foreign := newSeries(t)
	full := mustOpen(t, s.files[fullKind])
	increment := mustOpen(t, s.files[incrementKind])
	foreignFull := mustOpen(t, foreign.files[fullKind])
	writtenBy := func(node fsm.NodeID, key crypto.Signer) func(*backup.Manifest) {
		source := s.source
		source.Node = node
		source.Identity = key
		var file bytes.Buffer
		must(backup.WriteIncrement(&file, source, s.base))
		return func(m *backup.Manifest) { *m = mustOpen(t, file.Bytes()).Manifest() }
	}
	for _, c := range []struct {
		name      string
		continues bool
		change    func(*backup.Manifest)
	}{
		{"a node of the roster", true, writtenBy("n1", s.source.Identity)},
		{"a key outside the roster", false, writtenBy("n1", vaulttest.NewKey(t))},
		{"a name outside the roster", false, writtenBy("n9", s.source.Identity)},
		{"another base", false, func(m *backup.Manifest) { m.Base[0]++ }},
		{"another cluster", false, func(m *backup.Manifest) { m.Cluster = "other" }},
		{"a gap in the log", false, func(m *backup.Manifest) { m.Since++ }},
		{"fewer rosters", false, func(m *backup.Manifest) { m.Rosters = nil }},
		{"a node in a roster of other custodians", false, func(m *backup.Manifest) {
			m.Rosters = foreignFull.Manifest().Rosters
			m.Identity = foreignFull.Manifest().Identity
		}},
	} {
		m := increment.Manifest()
		c.change(&m)
		if err := m.Continues(full.Manifest()); (err == nil) != c.continues {
			t.Errorf("%s: %v", c.name, err)
		}
	}

	for part, key := range map[string]*ceremony.BackupIdentity{fullKind: foreign.key, incrementKind: s.key} {
		if _, err := foreignFull.OpenWithIncrement(increment, key); !errors.Is(err, backup.ErrKey) {
			t.Errorf("a key that fits only the %s: %v", part, err)
		}
	}
	_, err := backup.WriteIncrement(io.Discard, s.source, foreign.base)
	if err == nil || !strings.Contains(err.Error(), "must be a full backup") {
		t.Errorf("an increment to the backup of another master key: %v", err)
	}
}

func TestNoDamagedArchiveOpens(t *testing.T) {
	// The sizes and offsets are those of the ZIP specification (APPNOTE.TXT 4.3.7, 4.3.12 and 4.3.16).
	const localHeader, directoryHeader, checksumAt, endRecord, directorySizeAt = 30, 46, 16, 22, 12
	s := newSeries(t)
	for kind := range s.files {
		d := s.draft(t, kind)
		member := []byte(d.events())
		for refusal, damage := range map[string]func([]byte) []byte{
			"":                func(b []byte) []byte { return b },
			"not a valid zip": func(b []byte) []byte { b[bytes.Index(b, member)-localHeader]++; return b },
			"checksum error":  func(b []byte) []byte { b[bytes.LastIndex(b, member)-directoryHeader+checksumAt]++; return b },
			"extra data": func(b []byte) []byte { // that has the numbers of an end record, but not its signature
				tail := make([]byte, endRecord)
				binary.LittleEndian.PutUint32(tail[directorySizeAt:], uint32(len(b)))
				return append(b, tail...)
			},
		} {
			_, err := open(t, damage(d.pack()))
			wantRefusal(t, err, refusal)
		}
	}
}

func TestReadingStopsWithItsReaderOrItsFile(t *testing.T) {
	s := newSeries(t)
	full := mustOpen(t, s.files[fullKind])
	content := must(full.OpenWithIncrement(mustOpen(t, s.files[incrementKind]), s.key))
	calls := 0
	content.Events()(func([]byte, error) bool { calls++; return false })
	must(full.Content(s.key)).Added()(func(fsm.Event, error) bool { calls++; return false })
	if calls != 2 {
		t.Errorf("two readers that stopped at once got %d events", calls)
	}
	if _, err := must(content, full.Close()).State(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("the state of a closed file: %v", err)
	}
}

func TestAPipeIsRefusedWithAdvice(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(r.Close(), w.Close()) })
	_, err = backup.Open(fmt.Sprint("/dev/fd/", r.Fd()))
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip("this system has no /dev/fd")
	}
	if err == nil || !strings.Contains(err.Error(), "save it to a file") {
		t.Errorf("got %v, want the advice to save the backup", err)
	}
}
