package backup

import (
	"archive/zip"
	"bufio"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/mod/sumdb/note"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Names of the members.
const (
	manifestName     = "manifest.json"
	stateName        = "state.age"
	logName          = "log.age"
	restrictionsName = "restrictions.age"
	changesName      = "changes.age"
	sumsName         = "SHA256SUMS"
)

// members are those of the archive in their order; the last one has the sums of the others.
func (m Manifest) members() []string {
	if m.IsIncrement() {
		return []string{manifestName, changesName, logName, sumsName}
	}
	if m.Since > 0 {
		return []string{manifestName, restrictionsName, sumsName}
	}
	return []string{manifestName, stateName, logName, sumsName}
}

var (
	// ErrNoMaster: before the genesis there is nobody who could open a backup.
	ErrNoMaster = errors.New("there is no master key yet, and so nobody could open a backup; generate one with: conclave ceremony host")
	// ErrLog: the lifecycle log that was given is not the state's.
	ErrLog = errors.New("the lifecycle log on this node's disk is incomplete or does not match the state")
)

// Source is what a backup is made of. Every field but Settings is needed.
type Source struct {
	State *fsm.State
	Alone bool // the node's own, because no leader answered
	// Log yields the events of the lifecycle log from a leaf on, encoded, at least up to the state's last one.
	Log      func(from uint64) iter.Seq2[[]byte, error]
	Node     fsm.NodeID
	Identity crypto.Signer // the node's
	Software string
	Now      time.Time
	Settings map[fsm.NodeID]Settings
}

// Write writes a backup as a stream, and returns what its manifest says. It needs no master: a sealed node writes one as well. What was written is of no use if it
// fails: a reader finds no end.
//
// It fails with fsm.ErrDamaged if the custodians could not restore what it wrote, and at once if the state has shown damage before.
func Write(w io.Writer, s Source) (Manifest, error) {
	if err := s.State.Damage(); err != nil {
		return Manifest{}, err
	}
	return s.write(w, Manifest{}, map[string]func(io.Writer) error{stateName: s.State.WriteCheckedSnapshot, logName: s.writeLog})
}

// WriteRestrictions writes the restrictions made after a backup; since is the number of events in that backup's log. Who restores the backup applies them again, else revoked rights
// would come back. The file is of the same kind, but small: in the place of state and log it has restrictions.age, the events that have a command (fsm.Event), framed as there.
func WriteRestrictions(w io.Writer, s Source, since uint64) (Manifest, error) {
	if size := s.State.Tree().Size; since == 0 || since > size {
		return Manifest{}, fmt.Errorf("%w: it has %d events, and the backup had %d", ErrLog, size, since)
	}
	follows := Manifest{Since: since, Changes: s.State.FeatureLevel() >= fsm.BackupChangesLevel}
	err := s.eachEvent(since, func(e fsm.Event, _ []byte) error {
		if e.AddsIrreplaceableData() {
			follows.Material = e.Leaf + 1
		}
		return nil
	})
	if err != nil {
		return Manifest{}, err
	}
	return s.write(w, follows, map[string]func(io.Writer) error{
		restrictionsName: func(w io.Writer) error { return s.writeRestrictions(w, since) },
	})
}

// write writes a file of any kind. Follows has the fields of its manifest that relate it to a backup.
func (s Source) write(w io.Writer, follows Manifest, contents map[string]func(io.Writer) error) (Manifest, error) {
	signer, err := proof.NewSigner(proof.KeyName(s.State.ClusterID(), string(s.Node)), s.Identity)
	if err != nil {
		return Manifest{}, err
	}
	m, err := s.manifest(signer)
	if err != nil {
		return Manifest{}, err
	}
	m.Since, m.Base, m.Material, m.Changes = follows.Since, follows.Base, follows.Material, follows.Changes
	to := ceremony.BackupRecipient(m.Master.Backup)
	if m.EncryptedSettings, err = encryptSettings(to, s.Settings); err != nil {
		return Manifest{}, err
	}
	text, err := m.encode()
	if err != nil {
		return Manifest{}, err
	}
	if _, err := decodeManifest(text); err != nil { // a program that takes backups does not verify them
		return Manifest{}, fmt.Errorf("%w: the backup would not verify: %s", fsm.ErrDamaged, err.Error())
	}
	a := archive{zip: zip.NewWriter(w), at: s.Now.UTC()}
	for _, name := range m.members() {
		write := func(w io.Writer) error { _, err := w.Write(text); return err }
		if name == sumsName {
			break
		}
		if name != manifestName {
			write = encrypted(to, contents[name])
		}
		if err := a.add(name, write); err != nil {
			return Manifest{}, fmt.Errorf("writing a backup: %w", err)
		}
	}
	// Nobody could open a file that was encrypted to a damaged key. Other damage does not stop a file of restrictions, which has no
	// records and keeps the last good backup safe to restore.
	if err := s.State.CheckMaster(); err != nil {
		return Manifest{}, err
	}
	sums, err := note.Sign(&note.Note{Text: a.sums.String()}, signer)
	if err != nil {
		return Manifest{}, fmt.Errorf("signing a backup: %w", err)
	}
	err = a.add(sumsName, func(w io.Writer) error { _, err := w.Write(sums); return err })
	if err = errors.Join(err, a.zip.Close()); err != nil {
		return Manifest{}, fmt.Errorf("writing a backup: %w", err)
	}
	return m, nil
}

func (s Source) manifest(signer note.Signer) (Manifest, error) {
	master, mastered := s.State.Master()
	master.Rotation, master.Drills = nil, nil // they are in the state, and nobody needs them to open it
	if !mastered {
		return Manifest{}, ErrNoMaster
	}
	public, err := x509.MarshalPKIXPublicKey(s.Identity.Public())
	if err != nil {
		return Manifest{}, err
	}
	tree := s.State.Tree()
	checkpoint, err := proof.Checkpoint{Cluster: s.State.ClusterID(), Size: tree.Size, Root: tree.Root}.Sign(signer)
	if err != nil {
		return Manifest{}, err
	}
	master.Since, master.Ceremony, master.PostQuantumSince, master.Recipients = 0, "", 0, nil
	return Manifest{
		Level:   s.State.FeatureLevel(),
		Cluster: s.State.ClusterID(), Epoch: s.State.Cluster().Epoch, Index: s.State.Applied(), Time: s.State.Time().Time(), Written: s.Now.UTC(), Node: s.Node, Alone: s.Alone, Identity: public, Software: s.Software,
		Digest: s.State.Digest(), Log: tree, First: s.State.Cluster().Floor.Leaf, Checkpoint: checkpoint,
		Algorithms: s.State.Algorithms(), Master: master, Rosters: s.State.Rosters(),
	}, nil
}

func (s Source) writeLog(w io.Writer) error {
	return s.writeLogAfter(w, s.State.Cluster().Floor.Tree())
}

// writeLogAfter checks what it writes: a disk may have lost or changed some of it.
func (s Source) writeLogAfter(w io.Writer, tree fsm.Frontier) error {
	want := s.State.Tree()
	if want.Size > tree.Size() {
		for event, err := range s.Log(tree.Size()) {
			if err != nil {
				return err
			}
			tree.Append(event)
			if err := writeEvent(w, event); err != nil {
				return err
			}
			if tree.Size() == want.Size {
				break
			}
		}
	}
	if tree.Size() != want.Size || tree.Root() != want.Root {
		return fmt.Errorf("%w (%d of %d events); it repairs itself: try again, or call another node", ErrLog, tree.Size(), want.Size)
	}
	return nil
}

func (s Source) writeRestrictions(w io.Writer, since uint64) error {
	return s.eachEvent(since, func(e fsm.Event, encoded []byte) error {
		if len(e.Command) > 0 || e.MattersToRestore() && s.State.FeatureLevel() >= fsm.BackupChangesLevel {
			return writeEvent(w, encoded)
		}
		return nil
	})
}

// eachEvent visits the events from a leaf on. It cannot check the root: it has a part of the log.
func (s Source) eachEvent(since uint64, visit func(e fsm.Event, encoded []byte) error) error {
	leaf, size := since, s.State.Tree().Size
	if leaf == size {
		return nil
	}
	for event, err := range s.Log(since) {
		if err != nil {
			return err
		}
		e, err := fsm.DecodeEvent(event)
		if err != nil || e.Leaf != leaf {
			return fmt.Errorf("%w: event %d is damaged", ErrLog, leaf)
		}
		if err := visit(e, event); err != nil {
			return err
		}
		if leaf++; leaf == size {
			return nil
		}
	}
	return fmt.Errorf("%w: event %d is missing", ErrLog, leaf)
}

func writeEvent(w io.Writer, event []byte) error {
	var size [4]byte
	binary.BigEndian.PutUint32(size[:], uint32(len(event)))
	if _, err := w.Write(size[:]); err != nil {
		return err
	}
	_, err := w.Write(event)
	return err
}

// encrypted encrypts what write writes. Buffered, because age takes each write on its own.
func encrypted(to age.Recipient, write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		sealed, err := age.Encrypt(w, to)
		if err != nil {
			return err
		}
		buffered := bufio.NewWriterSize(sealed, 64<<10)
		if err := write(buffered); err != nil {
			return err // and no end: what is cut off here does not open
		}
		if err := buffered.Flush(); err != nil {
			return err
		}
		return sealed.Close()
	}
}

// archive is a zip archive under way, and the sums of its members so far.
type archive struct {
	zip  *zip.Writer
	at   time.Time
	sums strings.Builder
}

func (a *archive) add(name string, write func(io.Writer) error) error {
	w, err := a.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Store, Modified: a.at})
	if err != nil {
		return err
	}
	sum := sha256.New()
	if err := write(io.MultiWriter(w, sum)); err != nil {
		return err
	}
	a.sums.WriteString(sumLine(sum, name))
	return nil
}

// sumLine is as sha256sum writes and reads it.
func sumLine(sum hash.Hash, name string) string { return fmt.Sprintf("%x  %s\n", sum.Sum(nil), name) }
