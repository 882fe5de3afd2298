package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/journal"
)

// nodeFolders returns the nodes' folders if dir is an archive's directory, and otherwise nil.
func nodeFolders(dir string) (folders []string) {
	mayHaveLog := func(dir string) bool { // a folder that cannot be read must be reported, and not overlooked
		_, err := os.Stat(archive.EventsIn(dir))
		return !errors.Is(err, os.ErrNotExist)
	}
	if mayHaveLog(dir) {
		return nil
	}
	entries, _ := os.ReadDir(dir) // openLater says what is wrong
	for _, e := range entries {
		if folder := filepath.Join(dir, e.Name()); archive.IsNodeFolder(e.Name()) && mayHaveLog(folder) {
			folders = append(folders, folder)
		}
	}
	return folders
}

// addArchive adds the logs of all nodes in an archive. Nothing is ever removed from an archive, so it also has the folders of former
// nodes, epochs and clusters. They are skipped if they end before the backup. Any other folder must be usable, as it may have revocations.
func (r *Restoration) addArchive(folders []string, logKeys []*datakey.Key) error {
	saved := r.file.Manifest()
	for _, folder := range folders {
		log := archive.EventsIn(folder)
		seen := journal.Survey(log)
		older := seen.Damage == nil && fsm.Time(seen.Stamp) <= fsm.TimeOf(saved.Time)
		// A log of an earlier epoch can be longer than the backup's, and would fail only after the custodians have answered.
		if older && max(archive.EpochOf(log), 1) < saved.Epoch {
			r.tell.of(OlderLog{folder})
			continue
		}
		switch err := r.addLog(folder, logKeys); {
		case err == nil:
		case older:
			r.tell.of(OlderLog{folder})
		default:
			return fmt.Errorf("%w. To do without this folder of the archive, name each of the others with --log", err)
		}
	}
	return nil
}
