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

	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// openState opens the backup with the shares, and adds its increment.
func (e *extraction) openState() (*offline.State, error) {
	backup, err := e.readArchive(e.backup)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.backup, err)
	}
	if !backup.IsBackup() {
		return nil, fmt.Errorf("%s is only a companion of a backup; name the file that ends in .backup", e.backup)
	}
	shares, err := e.readShares(backup)
	if err != nil {
		return nil, err
	}
	state, err := backup.Open(shares)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.backup, err)
	}
	return state, e.addCompanions(state)
}

// addCompanions fails only for an increment that the user has named. A bad file next to the backup must not block the older keys.
func (e *extraction) addCompanions(state *offline.State) error {
	stem := strings.TrimSuffix(e.backup, ".backup")
	path := cmp.Or(e.increment, stem+".increment")
	increment, err := e.readArchive(path)
	if err == nil {
		err = state.AddIncrement(increment)
	}
	switch {
	case err != nil && e.increment != "":
		return fmt.Errorf("%s: %w", path, err)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		e.reportDamage(path, "skipped, because "+err.Error())
	}

	path = stem + ".restrictions"
	switch restrictions, err := e.readArchive(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		e.reportDamage(path, "it cannot show whether newer keys exist, because "+err.Error())
	case state.LacksKeysOf(restrictions):
		e.reportDamage(path, "it shows that newer keys exist, so the backup's .increment file is missing or stale")
	}
	return nil
}

func (e *extraction) readArchive(path string) (*offline.Archive, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // opening a pipe could block, and a zip archive is read from its end
		return nil, errors.New("it is not a regular file")
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	return offline.ReadArchive(file, info.Size(), func(problem string) { e.reportDamage(path, problem) })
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
