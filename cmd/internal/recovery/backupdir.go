package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// HasBackupName reports whether a file is named as a backup or as a companion. Such a file is expected to be one, whatever it contains.
func HasBackupName(path string) bool { return filepath.Ext(autobackup.BackupOf(path)) == ".backup" }

// IsBackupFile reports whether a file that was found in a folder is a backup or a companion, by its name or else by its content. The file
// may be damaged. An error means that a file with another name could not be read.
func IsBackupFile(path string) (bool, error) {
	if HasBackupName(path) {
		return true, nil
	}
	if strings.HasPrefix(filepath.Base(path), ".") { // nodes and rsync write to a hidden file, and rename it once it is complete
		return false, nil
	}
	is, err := backup.Recognise(path)
	if errors.Is(err, os.ErrNotExist) { // it was removed meanwhile, or is a link to nothing
		return false, nil
	}
	return is, err
}

// backupFiles returns the backups and their companions in dir. It returns nil for a directory that has a log of its own.
func backupFiles(dir string) (files []string) {
	if _, err := os.Stat(archive.EventsIn(dir)); err == nil {
		return nil
	}
	entries, _ := os.ReadDir(dir) // openLater says what is wrong
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if is, _ := IsBackupFile(path); is { // judgeLoss reports the files that cannot be read
			files = append(files, path)
		}
	}
	return files
}

// addBackupDirectory adds the restrictions that a node's backup directory has beyond the restored state. That includes the archive,
// which init and join put there. A later state in the directory is left to judgeLoss.
func (r *Restoration) addBackupDirectory(dir string, logKeys []*datakey.Key) error {
	r.backupDirs = append(r.backupDirs, dir)
	var states, restrictions []savedFile
	for _, path := range backupFiles(dir) {
		f, err := backup.Open(path)
		if err != nil && HasBackupName(path) {
			return fmt.Errorf("%w. It may have later revocations: fetch another copy, or move it away", r.unusable(path, err))
		}
		if err != nil {
			r.tell.of(NotCompared{path, err})
			r.skipped = append(r.skipped, absolute(path))
			continue
		}
		file := savedFile{path, f.Manifest(), f.Sum()}
		_ = f.Close() // it was only read
		switch {
		case file.Cluster != r.saved.Cluster || PositionOf(file.Manifest).Compare(PositionOf(r.saved)) <= 0:
		case evidenceOf(path, file.Manifest).HasState:
			states = append(states, file)
		default:
			restrictions = append(restrictions, file)
		}
	}
	for _, file := range restrictions {
		if slices.ContainsFunc(r.later, func(l later) bool { return l.sum == file.sum }) {
			continue
		}
		switch err := r.addLog(file.path, nil); {
		case err != nil && slices.ContainsFunc(states, file.sharesBackupWith): // it is lost with its backup, if the operator accepts that
			r.tell.of(RestrictionsSkipped{file.path})
		case err != nil:
			return err
		}
	}
	return r.addArchive(nodeFolders(filepath.Join(dir, "archive")), logKeys)
}

// savedFile describes a backup or a companion that was verified.
type savedFile struct {
	path string
	backup.Manifest
	sum [32]byte
}

// sharesBackupWith reports whether two files are or follow the same backup, by their names or by the point at which that backup ends.
func (f savedFile) sharesBackupWith(other savedFile) bool {
	backupEnd := func(f savedFile) Position { return Position{f.Epoch, cmp.Or(f.Since, f.Log.Size)} }
	return autobackup.BackupOf(f.path) == autobackup.BackupOf(other.path) || backupEnd(f) == backupEnd(other)
}

// absolute returns the path as it is if there is no working directory.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}
