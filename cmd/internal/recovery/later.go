package recovery

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"os"
	"slices"
	"strconv"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// later is a file that knows what was revoked after a backup.
type later struct {
	path  string
	first uint64 // leaf at which its log begins
	until fsm.Time
	epoch uint32   // the latest that it knows of; 0: of none that began after the backup
	sum   [32]byte // hash of all that it says
	read  func(*ceremony.BackupIdentity) ([]fsm.Event, error)
	// rosters are the chain that it has; none: it has no signatures of custodians.
	rosters []fsm.Roster
	close   func() error

	material uint64 // as Manifest.Material
	outdated bool   // it ends before the backup does
	sealed   bool   // only the custodians' answers open it, so material is unknown

	size   uint64 // of the log at its end
	level  uint32 // the feature level that it declares, or 0
	sparse bool   // it lacks the events of changes that cannot be replayed
}

// openLater checks that a file continues the backup's log, by the word of a node that the custodians know.
func openLater(path string, saved backup.Manifest, logKeys []*datakey.Key) (later, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return openOldDisk(path, saved, logKeys)
	}
	f, err := wholefile.OpenStored(path)
	if err != nil {
		return later{}, err
	}
	defer f.Close()
	head := make([]byte, 2)
	if _, err := io.ReadFull(f, head); err != nil || bytes.Equal(head, []byte("PK")) { // what is empty is reported as truncated
		return openRestrictions(path, saved)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return later{}, err
	}
	keys, err := nodeKeys(saved)
	if err != nil {
		return later{}, err
	}
	l := newLater(saved)
	report, err := proof.Verify(f, saved.Checkpoint, proof.Trust{Keys: keys, Event: l.take})
	if errors.Is(err, proof.ErrArchived) && report.Checkpoint.Cluster == saved.Cluster { // it cannot be held against the backup; a known node has signed it
		err = nil
	}
	if err != nil { // an export that is only too short verifies by itself
		alone, invalid := proof.Verify(io.NewSectionReader(f, 0, math.MaxInt64), "", proof.Trust{Keys: keys})
		if invalid == nil && alone.Checkpoint.Cluster == saved.Cluster && alone.Checkpoint.Size < saved.Log.Size {
			err = tooShort(alone.Checkpoint.Size, fsm.TimeOf(alone.Last), nil, saved)
		}
	}
	l.first, l.until = report.First, fsm.TimeOf(report.Last)
	return l.done(), err
}

// errOlder: an intact log ends before the backup, as an archive usually does just after one.
var errOlder = errors.New("its log is older than the backup")

// tooShort is the error for a log with fewer events than the backup. Such a log may still hide revocations if it is damaged, or if its
// last event is newer than the backup and so belongs to another history.
func tooShort(size uint64, until fsm.Time, damage error, saved backup.Manifest) error {
	if damage == nil && until <= fsm.TimeOf(saved.Time) {
		return errOlder
	}
	return errors.Join(fmt.Errorf("its log ends with event %d, before the backup's %d", size, saved.Log.Size), damage)
}

// inClear is a later file whose events anybody reads.
type inClear struct {
	later
	events []fsm.Event
	all    hash.Hash
	since  uint64 // the backup has what comes before
}

func newLater(saved backup.Manifest) *inClear {
	l := &inClear{all: sha256.New(), since: saved.Log.Size}
	l.close = func() error { return nil }
	l.read = func(*ceremony.BackupIdentity) ([]fsm.Event, error) { return l.events, nil }
	return l
}

func (l *inClear) done() later {
	l.all.Sum(l.sum[:0])
	return l.later
}

func (l *inClear) take(e fsm.Event) {
	l.all.Write(e.Encode())
	if e.Action == fsm.ActionOf(fsm.BeginEpoch{}) {
		begun, _ := strconv.ParseUint(e.To, 10, 32) // else 0, as for no epoch
		l.epoch = uint32(begun)
	}
	if _, epoch := e.RaisedFloor(); epoch > l.epoch {
		l.epoch = epoch
	}
	l.until, l.size = e.Time, e.Leaf+1
	if e.Leaf < l.since {
		return
	}
	if e.AddsIrreplaceableData() {
		l.material = e.Leaf + 1
	}
	if e.MattersToRestore() || e.InWalletHistory() {
		l.events = append(l.events, e)
	}
}

// openOldDisk takes the lifecycle log in the data directory of a node that cannot run any more. Its token may be lost. Unless one of the keys opens the log it stays sealed
// until the custodians have answered: they are asked with what can be seen without the key, and that is checked when it is opened.
func openOldDisk(dir string, saved backup.Manifest, logKeys []*datakey.Key) (later, error) {
	if err := datadir.Check(dir); err != nil {
		return later{}, err
	}
	log := archive.EventsIn(dir)
	if _, err := os.Stat(log); err != nil {
		return later{}, fmt.Errorf("not a node's data or backup directory, and not an archive with a lifecycle log: %w; "+
			"leave out the directory of a node that has saved no backup", err)
	}
	m, _ := datadir.LoadMembership(dir) // an error leaves m empty, and the log may be good all the same
	var incomplete error
	for _, key := range logKeys {
		if l, err := readOldDisk(log, saved, key); errors.Is(err, datakey.ErrIncomplete) {
			incomplete = err
		} else if !errors.Is(err, journal.ErrKey) {
			return l, err
		}
	}
	deposits, err := logkey.ReadDeposits(log)
	if err == nil {
		err = deposits.Check(saved.Master.Backup)
	}
	if err != nil && incomplete != nil {
		return later{}, incomplete
	}
	if err != nil {
		return later{}, fmt.Errorf("its log is encrypted, and custodians cannot open it: %w. If you have the node's log key, give it with --log-key", err)
	}
	seen := journal.Survey(log)
	if seen.Leaves < saved.Log.Size {
		return later{}, tooShort(seen.Leaves, fsm.Time(seen.Stamp), seen.Damage, saved)
	}
	l := later{first: seen.First, until: fsm.Time(seen.Stamp), epoch: m.Epoch, sum: seen.Sum, close: func() error { return nil }}
	l.size, l.sealed = seen.Leaves, true
	l.epoch = max(l.epoch, archive.EpochOf(log)) // an archive has no membership file
	l.read = func(with *ceremony.BackupIdentity) ([]fsm.Event, error) {
		secret, err := deposits.Open(with)
		if err != nil {
			return nil, fmt.Errorf("--log %s: %w", dir, err)
		}
		defer secret.Wipe()
		opened, err := readOldDisk(log, saved, secret.Key())
		if err != nil {
			return nil, fmt.Errorf("--log %s: %w", dir, err)
		}
		if opened.until < l.until || opened.epoch > max(l.epoch, saved.Epoch) {
			return nil, fmt.Errorf("--log %s: it ends at %s in epoch %d, which differs from the request that the custodians answered. Get "+
				"its log key (conclave help at-rest), and make the request again with --log-key", dir, opened.until, opened.epoch)
		}
		return opened.read(with)
	}
	return l, nil
}

// readOldDisk reads a lifecycle log up to the first damage. No node has signed its end, but up to the backup's it must be the same log, and what comes after can only take
// away (fsm.Machine.TakeAgain).
func readOldDisk(dir string, saved backup.Manifest, key *datakey.Key) (later, error) {
	floor, err := journal.FloorIn(dir, key)
	if err != nil {
		return later{}, err
	}
	tree, err := fsm.NewFrontier(floor.Leaf, floor.Frontier)
	if err != nil {
		return later{}, err
	}
	l := newLater(saved)
	l.first = floor.Leaf
	same := floor.Leaf <= saved.Log.Size && (floor.Leaf < saved.Log.Size || tree.Root() == saved.Log.Root) // or the tree is compared below
	var damage error
	for data, err := range journal.Remains(dir, key) {
		if errors.Is(err, journal.ErrKey) || errors.Is(err, datakey.ErrIncomplete) {
			return later{}, err
		}
		if err != nil {
			damage = err
			break
		}
		e, err := fsm.DecodeEvent(data)
		if err != nil {
			return later{}, fmt.Errorf("event %d: %w", tree.Size(), err)
		}
		tree.Append(data)
		l.take(e)
		if raised, _ := e.RaisedFloor(); raised > 0 && floor.Leaf > saved.Log.Size { // after a gap only the cluster can be compared
			same = e.SubjectID == saved.Cluster
		}
		if tree.Size() == saved.Log.Size && tree.Root() != saved.Log.Root {
			return later{}, errors.New("its log does not match the backup's")
		}
	}
	if tree.Size() < saved.Log.Size {
		return later{}, tooShort(tree.Size(), l.until, damage, saved)
	}
	if !same {
		return later{}, errors.Join(errors.New("its log does not match the backup's"), damage)
	}
	return l.done(), nil
}

// nodeKeys are those of the nodes that custodians have signed for last, and of the one that wrote the backup. Who was a node once may be anybody's by now.
func nodeKeys(saved backup.Manifest) (proof.Keys, error) {
	known := append([]fsm.RosterNode{{ID: saved.Node, IdentityKey: saved.Identity}}, saved.Roster().Nodes...)
	var keys proof.Keys
	seen := map[string]bool{}
	for _, n := range known {
		if seen[string(n.ID)+string(n.IdentityKey)] {
			continue
		}
		seen[string(n.ID)+string(n.IdentityKey)] = true
		public, err := x509.ParsePKIXPublicKey(n.IdentityKey)
		if err != nil {
			return nil, fmt.Errorf("the key of node %s: %w", n.ID, err)
		}
		key, err := proof.NewKey(proof.KeyName(saved.Cluster, string(n.ID)), public)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// openRestrictions opens what a node saves beside its backups.
func openRestrictions(path string, saved backup.Manifest) (l later, err error) {
	f, err := backup.Open(path)
	if err != nil {
		return l, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	m, known := f.Manifest(), len(saved.Rosters)
	switch {
	case m.Since == 0:
		return l, errors.New("it is a full backup: restore only the newest one")
	case m.Cluster != saved.Cluster || len(m.Rosters) < known || fsm.RosterHash(m.Rosters[known-1]) != fsm.RosterHash(saved.Roster()):
		return l, errors.New("it is from another cluster, or older than the backup")
	case !m.InRoster():
		return l, fmt.Errorf("node %s, which wrote it, is in no roster that the custodians have signed", m.Node)
	case !bytes.Equal(m.Master.Backup, saved.Master.Backup):
		return l, errors.New("it was written under another master key, so the shares that open the backup do not open it")
	case m.Since > saved.Log.Size:
		return l, fmt.Errorf("it begins after a later backup, with event %d, and this backup ends with event %d: what was revoked in between is missing", m.Since, saved.Log.Size)
	}
	l = later{until: fsm.TimeOf(m.Time), epoch: m.Epoch, sum: f.Sum(), rosters: m.Rosters, close: f.Close, material: m.Material}
	l.size, l.level, l.sparse = m.Log.Size, m.Level, !m.Changes
	l.outdated = m.Epoch <= saved.Epoch && m.Since < saved.Log.Size && m.Log.Size <= saved.Log.Size
	l.read = func(key *ceremony.BackupIdentity) (all []fsm.Event, err error) {
		content, err := f.Content(key)
		if err != nil {
			return nil, err
		}
		for e, err := range content.Restrictions() {
			if err != nil {
				return nil, err
			}
			if e.Leaf >= saved.Log.Size || m.Epoch != saved.Epoch { // a later epoch can have begun with less than the backup has
				all = append(all, e)
			}
		}
		return all, nil
	}
	return l, nil
}

// onlyRestrictions reports whether l records a time for which no file has the changes that cannot be replayed.
func (r *Restoration) onlyRestrictions(l later) bool {
	covers := func(other later) bool {
		return !other.sparse && other.first <= r.saved.Log.Size && other.size >= l.size && max(other.epoch, r.saved.Epoch) == l.epoch
	}
	return l.sparse && (l.size > r.saved.Log.Size || l.epoch > r.saved.Epoch) && !slices.ContainsFunc(r.later, covers)
}

// ErrGap: a log begins after the backup ends.
var ErrGap = errors.New("it lacks the revocations in between")

// gaps names the logs that begin after the backup's end; nil if there is none. What they took away is taken again, but they do not show that all is known.
func (r *Restoration) gaps() (all error) {
	for _, l := range r.later {
		if l.first > r.saved.Log.Size {
			all = errors.Join(all, fmt.Errorf("--log %s begins with event %d, and the backup ends before event %d: %w", l.path, l.first, r.saved.Log.Size, ErrGap))
		}
	}
	return all
}

// judgeGaps refuses to call a restore complete that has a gap, and else says what follows from it.
func (r *Restoration) judgeGaps(complete bool) error {
	gaps := r.gaps()
	if gaps == nil {
		return nil
	}
	const archived = "A node's folder in the archive has those events: name it with --log too"
	if complete {
		return fmt.Errorf("%w. %s, and leave out --complete; or restore a newer backup", gaps, archived)
	}
	r.tell.of(Gap{gaps, archived})
	return nil
}
