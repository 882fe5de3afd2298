package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// openState opens the backup with the shares, and adds its increment.
func (e *extraction) openState() (*offline.State, error) {
	backup, err := e.readArchive(e.backup)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.backup, err)
	}
	if !backup.Manifest().IsBackup() {
		return nil, fmt.Errorf("%s is only a companion of a backup; name the file that ends in .backup", e.backup)
	}
	beside := strings.TrimSuffix(e.backup, ".backup") + ".increment"
	if _, err := os.Stat(beside); errors.Is(err, fs.ErrNotExist) && e.increment == "" && e.out != "" {
		e.compareFolder(backup.Manifest(), backup.Manifest()) // it finds an increment under another name
		return nil, usageError{fmt.Errorf("%s is missing, and an increment has the keys that were made after its backup; "+
			"name that file with --increment, or pass --increment none if the backup has none", beside)}
	}
	shares, err := e.readShares(backup)
	if err != nil {
		return nil, err
	}
	state, err := backup.Open(shares)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.backup, err)
	}
	e.sayRead(e.backup, state.Manifest())
	if err := e.addIncrement(state, cmp.Or(e.increment, beside)); err != nil {
		return nil, err
	}
	if state.Manifest().IsBackup() {
		e.say("no increment was read, so any key or version that was made after that time is missing")
	}
	e.compareFolder(backup.Manifest(), state.Manifest())
	return state, nil
}

// addIncrement fails only for an increment that the user has named. A bad file next to the backup must not block the older keys.
func (e *extraction) addIncrement(state *offline.State, path string) error {
	if path == "none" {
		return nil
	}
	increment, err := e.readArchive(path)
	if err == nil {
		err = state.AddIncrement(increment)
	}
	switch {
	case err == nil:
		e.sayRead(path, state.Manifest())
	case e.increment != "":
		return fmt.Errorf("%s: %w", path, err)
	case !errors.Is(err, fs.ErrNotExist):
		e.reportDamage(path, "skipped, because "+err.Error())
	}
	return nil
}

func (e *extraction) sayRead(path string, m offline.Manifest) {
	e.say(fmt.Sprintf("read %s, which reaches up to %s in cluster %s", path, reachOf(m), m.Cluster))
}

func reachOf(m offline.Manifest) string {
	return fmt.Sprintf("%s (%s)", m.Time.UTC().Format(time.RFC3339), m.Position())
}

func (e *extraction) readArchive(path string) (*offline.Archive, error) {
	file, size, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	return offline.ReadArchive(file, size, func(problem string) { e.reportDamage(path, problem) })
}

func openRegular(path string) (_ *os.File, size int64, _ error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() { // opening a pipe could block, and a zip archive is read from its end
		return nil, 0, errors.New("it is not a regular file")
	}
	file, err := os.Open(path)
	return file, info.Size(), err
}

func (e *extraction) readShares(backup *offline.Archive) (all []offline.Share, _ error) {
	var passphrases []string
	for _, path := range e.passphraseFiles {
		file, err := readSmallFile(path)
		if err != nil {
			return nil, err
		}
		// Spaces may be part of a passphrase, or an editor may have added them.
		text := offline.DecodeText(file)
		passphrases = slices.Compact(append(passphrases, strings.TrimRight(text, "\r\n"), strings.TrimSpace(text)))
		// Release 1.0.0-rc.1 and earlier used a file byte for byte if it was in big-endian UTF-16, or had an odd length.
		if raw := strings.TrimRight(string(file), "\r\n"); !slices.Contains(passphrases, raw) {
			passphrases = append(passphrases, raw)
		}
	}
	for _, path := range e.shares {
		file, err := readSmallFile(path)
		if err != nil {
			return nil, err
		}
		shares, err := backup.SharesIn(file, e.passphrasesFor(path, passphrases))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, shares...)
	}
	return all, nil
}

// passphrasesFor yields the passphrases from files, and then up to three from the terminal.
func (e *extraction) passphrasesFor(path string, fromFiles []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, passphrase := range fromFiles {
			if !yield(passphrase) {
				return
			}
		}
		terminal := int(os.Stdin.Fd())
		for tries := 0; tries < 3 && term.IsTerminal(terminal); tries++ {
			_, _ = fmt.Fprintf(e.stderr, "Passphrase of %s: ", printable(path))
			typed, err := term.ReadPassword(terminal)
			_, _ = fmt.Fprintln(e.stderr)
			if err != nil || !yield(string(typed)) {
				return
			}
			e.say("that passphrase does not open the file")
		}
	}
}

// maxSmallFile has room for the largest identity file, armored and in UTF-16.
const maxSmallFile = 4 << 20

func readSmallFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	content, err := io.ReadAll(io.LimitReader(file, maxSmallFile+1))
	if len(content) > maxSmallFile {
		return nil, fmt.Errorf("%s is too large for a paper, an identity file or a passphrase", path)
	}
	return content, err
}
