package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// neighbour is a backup or a companion file in the folder of the backup.
type neighbour struct {
	path string
	offline.Manifest
}

// compareFolder reports the file that reaches furthest beyond the state that was read, as conclave restore does.
func (e *extraction) compareFolder(backup, read offline.Manifest) {
	later := slices.DeleteFunc(e.readNeighbours(), func(n neighbour) bool {
		return n.Cluster != read.Cluster || n.Position().Compare(read.Position()) <= 0
	})
	if len(later) == 0 {
		return
	}
	n := slices.MaxFunc(later, func(a, b neighbour) int {
		if order := a.Evidence().Compare(b.Evidence()); order != 0 || a.HasState() == b.HasState() {
			return order
		} else if a.HasState() { // a file that has the keys is of more use than one that only records them
			return 1
		}
		return -1
	})
	hasLaterState := fmt.Sprintf("%s has a later state, up to %s; ", n.path, reachOf(n.Manifest))
	switch {
	case n.Evidence().Compare(read.Position()) <= 0:
		e.say(fmt.Sprintf("%s records later changes, up to %s, so a key may have been stopped since", n.path, reachOf(n.Manifest)))
	case !n.HasState():
		e.reportDamage(e.backup, n.path+" shows that newer keys exist, so the backup's .increment file is missing or stale")
	case n.Continues(backup):
		e.reportDamage(e.backup, hasLaterState+"pass it with --increment")
	case n.IsBackup():
		e.reportDamage(e.backup, hasLaterState+"extract the keys from that backup")
	default:
		e.reportDamage(e.backup, hasLaterState+"it is the increment of another backup, so extract the keys from that one")
	}
}

// readNeighbours judges each file by its content, because people rename what they copy.
func (e *extraction) readNeighbours() (all []neighbour) {
	for _, dir := range e.backupFolders() {
		files, err := os.ReadDir(dir)
		if err != nil {
			e.reportDamage(dir, "it cannot show whether newer keys exist, because "+err.Error())
		}
		for _, file := range files {
			path := filepath.Join(dir, file.Name())
			switch m, err := readManifest(path); {
			case err == nil:
				all = append(all, neighbour{path, m})
			case !file.IsDir() && isNamedAsArchive(file.Name()):
				e.reportDamage(path, "it cannot show whether newer keys exist, because "+err.Error())
			}
		}
	}
	return all
}

// backupFolders also has the folder that a link such as latest.backup leads into.
func (e *extraction) backupFolders() []string {
	folders := []string{filepath.Dir(e.backup)}
	if target, err := filepath.EvalSymlinks(e.backup); err == nil {
		folders = append(folders, filepath.Dir(target))
	}
	return slices.Compact(folders)
}

// isNamedAsArchive leaves out hidden files, such as those in which macOS keeps another file's attributes.
func isNamedAsArchive(name string) bool {
	return !strings.HasPrefix(name, ".") && slices.Contains([]string{".backup", ".increment", ".restrictions"}, filepath.Ext(name))
}

func readManifest(path string) (offline.Manifest, error) {
	file, size, err := openRegular(path)
	if err != nil {
		return offline.Manifest{}, err
	}
	defer func() { _ = file.Close() }() // it was only read
	return offline.ReadManifest(file, size)
}
