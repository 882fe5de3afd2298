package recovery

import (
	"cmp"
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
	for _, e := range entries {
		if filepath.Ext(autobackup.BackupOf(e.Name())) == ".backup" {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files
}

// addBackupDirectory adds what a node's backup directory knows beyond the restored state. That includes the archive, which
// init and join put there.
func (r *Restoration) addBackupDirectory(dir string, logKeys []*datakey.Key) error {
	for _, path := range backupFiles(dir) {
		if err := r.addIfLater(path); err != nil {
			return err
		}
	}
	return r.addArchive(nodeFolders(filepath.Join(dir, "archive")), logKeys)
}

func (r *Restoration) addIfLater(path string) error {
	f, err := backup.Open(path)
	if err != nil {
		return fmt.Errorf("%w. It may have later revocations: fetch another copy, or move it away", r.unusable(path, err))
	}
	defer func() { _ = f.Close() }()
	m := f.Manifest()
	isLater := m.Cluster == r.saved.Cluster && cmp.Or(cmp.Compare(m.Epoch, r.saved.Epoch), cmp.Compare(m.Log.Size, r.saved.Log.Size)) > 0
	switch {
	case !isLater || slices.ContainsFunc(r.later, func(l later) bool { return l.sum == f.Sum() }):
		return nil
	case m.Since == 0 || m.IsIncrement():
		return fmt.Errorf("%s has a later state than %s; to find the backup that reaches furthest, pass all nodes' backup directories to: "+
			"conclave backup verify", path, r.path)
	}
	return r.addLog(path, nil)
}
