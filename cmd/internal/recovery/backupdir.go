package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// backupFiles returns the backups and their companions in dir. It returns nil for a directory that has a log of its own.
func backupFiles(dir string) (files []string) {
	if _, err := os.Stat(archive.EventsIn(dir)); err == nil {
		return nil
	}
	entries, _ := os.ReadDir(dir) // openLater says what is wrong
	return backupsAmong(dir, entries)
}

// backupsAmong returns the paths of the entries that have the name of a backup or of a companion.
func backupsAmong(dir string, entries []os.DirEntry) (files []string) {
	for _, e := range entries {
		if filepath.Ext(autobackup.BackupOf(e.Name())) == ".backup" {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files
}

// addBackupDirectory adds the restrictions that a node's backup directory has beyond the restored state. That includes the archive,
// which init and join put there. A later state in the directory is left to judgeLoss.
func (r *Restoration) addBackupDirectory(dir string, logKeys []*datakey.Key) error {
	r.backupDirs = append(r.backupDirs, dir)
	laterBackups := map[string]bool{}
	for _, path := range backupFiles(dir) { // sorted, so a file of restrictions follows its backup and its increment
		f, err := backup.Open(path)
		if err != nil {
			return fmt.Errorf("%w. It may have later revocations: fetch another copy, or move it away", r.unusable(path, err))
		}
		m, sum := f.Manifest(), f.Sum()
		_ = f.Close() // it was only read
		isLater := m.Cluster == r.saved.Cluster && PositionOf(m).Compare(PositionOf(r.saved)) > 0
		if !isLater || slices.ContainsFunc(r.later, func(l later) bool { return l.sum == sum }) {
			continue
		}
		if evidenceOf(path, m).HasState {
			laterBackups[autobackup.BackupOf(path)] = true
			continue
		}
		switch err := r.addLog(path, nil); {
		case err != nil && laterBackups[autobackup.BackupOf(path)]: // it is lost with its backup, if the operator accepts that
			r.tell.of(RestrictionsSkipped{path})
		case err != nil:
			return err
		}
	}
	return r.addArchive(nodeFolders(filepath.Join(dir, "archive")), logKeys)
}
