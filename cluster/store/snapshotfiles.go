package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/internal/descriptors"
)

const (
	// snapshotsDir, unfinished and metaFile are raft.FileSnapshotStore's names.
	snapshotsDir, unfinished, metaFile = "snapshots", ".tmp", "meta.json"
	sumFile                            = "meta.sum"
)

// SnapshotFiles is a raft.FileSnapshotStore that also knows whether what describes a snapshot is as it was written: raft keeps a checksum of the
// content only, and believes any index, term and configuration.
type SnapshotFiles struct {
	*raft.FileSnapshotStore
	dir string
	// changing is held while a snapshot is finished or removed, so that none disappears before its sum is written.
	changing sync.Mutex
}

// OpenSnapshots opens the snapshots in a data directory. It removes those that were never finished, which a process leaves that ends while it takes one or is sent one, and
// hands every damaged one to aside, which moves it away: raft passes some of them by, as if there had been none. The caller has the lock on the directory.
// A snapshot that is intact and that the sealer cannot open stays where it is, and is an error.
func OpenSnapshots(dataDir string, retain int, sealer Sealer, log hclog.Logger, aside func(path string, why error) error) (*SnapshotFiles, error) {
	s := &SnapshotFiles{dir: filepath.Join(dataDir, snapshotsDir)}
	var err error
	if s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dataDir, retain, log); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		path := filepath.Join(s.dir, e.Name())
		if strings.HasSuffix(e.Name(), unfinished) {
			err = errors.Join(err, os.RemoveAll(path))
			continue
		}
		why := s.check(e.Name(), sealer)
		if errors.Is(why, errUnopened) || descriptors.IsExhausted(why) {
			return nil, why
		}
		if why != nil {
			err = errors.Join(err, aside(path, why))
		}
	}
	return s, err
}

// errUnopened: the token or its device is at fault, and the snapshot may be good.
var errUnopened = errors.New("a snapshot cannot be opened")

func (s *SnapshotFiles) check(id string, sealer Sealer) error {
	text, err := os.ReadFile(filepath.Join(s.dir, id, metaFile))
	if err != nil {
		return err
	}
	// Without a sum the process was killed between the two, or somebody took it; then the name still says index and term.
	if sum, err := os.ReadFile(filepath.Join(s.dir, id, sumFile)); !errors.Is(err, fs.ErrNotExist) && string(sum) != sumOf(text) {
		return errors.Join(fmt.Errorf("%w: its metadata has changed since it was written", ErrDamaged), err)
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(text, &meta); err != nil || meta.ID != id || !strings.HasPrefix(id, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
		return errors.Join(fmt.Errorf("%w: its metadata belongs to another snapshot", ErrDamaged), err)
	}
	_, content, err := s.Open(id) // reads it all
	if err != nil {
		return err
	}
	defer content.Close()
	if _, err = io.Copy(io.Discard, openSnapshot(&meta, content, sealer)); err != nil && !errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w: %s: %w", errUnopened, id, err)
	}
	return err
}

// Remove deletes a snapshot. It is renamed first, so that a crash leaves it whole or unfinished, and never damaged.
func (s *SnapshotFiles) Remove(id string) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	path := filepath.Join(s.dir, id)
	if err := os.Rename(path, path+unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) { // raft removes old ones too
		return err
	}
	return errors.Join(syncFolder(s.dir), os.RemoveAll(path+unfinished))
}

// Create implements raft.SnapshotStore.
func (s *SnapshotFiles) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return &fileSink{SnapshotSink: sink, files: s}, nil
}

type fileSink struct {
	raft.SnapshotSink
	files *SnapshotFiles
	ended bool
}

// Close may come twice, and after Cancel.
func (s *fileSink) Close() error {
	s.files.changing.Lock()
	defer s.files.changing.Unlock()
	if err := s.SnapshotSink.Close(); err != nil || s.ended {
		return err
	}
	s.ended = true
	dir := filepath.Join(s.files.dir, s.ID())
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil // raft's Close has removed it at once, because it keeps enough newer ones
	}
	text, err := os.ReadFile(filepath.Join(dir, metaFile))
	if err != nil {
		return err
	}
	return WriteWhole(filepath.Join(dir, sumFile), []byte(sumOf(text)))
}

func (s *fileSink) Cancel() error {
	s.ended = true
	return s.SnapshotSink.Cancel()
}
