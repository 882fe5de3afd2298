package token

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/internal/system"
)

// recordSize is one disk sector. A record is overwritten in place, so that a node on a full disk can still count an attempt.
const recordSize = 512

// entry is the content of a record, as JSON padded with spaces.
type entry struct {
	History history `json:"history"`
	Version uint64  `json:"version"` // counts the writes
	Process string  `json:"process"` // opener.id of the last write
}

// record is the locked file with a token's history.
//
// It is in the data directory. Commands also run where that is missing or read-only, and keep it in the temporary directory then. The
// server does not, because a service's or a container's temporary directory is new at each start.
type record struct {
	entry
	file   *os.File
	source string // the file that the entry came from
	spare  string // the path in the temporary directory
	own    string // the path in the data directory
	opener opener
}

func openRecord(o opener, name string) (*record, error) {
	r := &record{opener: o, own: filepath.Join(o.cfg.DataDir, datadir.PINAttemptsFile(name))}
	unique := sha256.Sum256([]byte(r.own))
	r.spare = filepath.Join(os.TempDir(), fmt.Sprintf("conclave-pin-attempts-%d-%x", os.Geteuid(), unique[:8]))
	if err := r.lockEither(); err != nil {
		return nil, err
	}
	for _, path := range []string{r.own, r.spare} {
		if e := r.readEntry(path); r.source == "" || e.Version > r.Version {
			r.entry, r.source = e, path
		}
	}
	return r, nil
}

// lockEither locks the file in the data directory, or else the one in the temporary directory.
func (r *record) lockEither() error {
	if r.opener.foreign {
		return r.lock(r.spare)
	}
	err := r.lock(r.own)
	if err != nil && !r.opener.server && r.lock(r.spare) == nil {
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(r.opener.cfg.DataDir, 0o700); err == nil {
			err = r.lock(r.own)
		}
	}
	return err
}

// lock opens the file at path, waits for its lock, and makes sure that it can hold an entry.
func (r *record) lock(path string) error {
	for {
		var f *os.File
		if err := r.withSpace(func() (err error) { f, err = r.open(path); return err }); err != nil {
			return err
		}
		err := filelock.Wait(f)
		opened, statErr := f.Stat()
		named, missing := os.Lstat(path)
		if err = errors.Join(err, statErr); err == nil && missing == nil && os.SameFile(opened, named) {
			if r.file = f; opened.Size() == 0 {
				err = r.store(entry{})
			}
			if err == nil {
				return nil
			}
		}
		_ = filelock.Close(f)
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return err
		} // otherwise the file was removed during the wait
	}
}

// open creates the file if necessary. What root creates in the data directory must belong to the node's user.
func (r *record) open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return r.openExisting(path, os.O_RDWR)
	}
	if err != nil {
		return nil, err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err == nil {
		if info, unknown := dir.Stat(); unknown == nil && path == r.own && os.Geteuid() == 0 {
			if owner, _ := system.InodeOf(info); owner.UID != 0 {
				err = f.Chown(owner.UID, owner.GID)
			}
		}
		err = errors.Join(err, dir.Sync(), dir.Close())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(path))
	}
	return f, nil
}

// openExisting refuses links, and a file that another user has put into the temporary directory.
func (r *record) openExisting(path string, mode int) (*os.File, error) {
	f, err := os.OpenFile(path, mode|system.NoFollow|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		if owner, _ := system.InodeOf(info); !info.Mode().IsRegular() || path == r.spare && owner.UID != os.Geteuid() {
			err = fmt.Errorf("%s is not a regular file of this user", path)
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// readEntry takes a damaged record for failed attempts, because it may have held some.
func (r *record) readEntry(path string) (e entry) {
	f, err := r.openExisting(path, os.O_RDONLY)
	if err != nil {
		return e
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, recordSize))
	if err != nil || len(text) > 0 && json.Unmarshal(text, &e) != nil {
		return entry{History: history{Failures: 2}}
	}
	return e
}

// write makes a history durable.
func (r *record) write(h history) error {
	next := entry{History: h, Version: r.Version + 1, Process: r.opener.id}
	if err := r.store(next); err != nil {
		return err
	}
	if r.source == r.spare && r.file.Name() == r.own {
		_ = os.Remove(r.spare) // it would come back if an operator deleted the record in the data directory
	}
	r.entry, r.source = next, r.file.Name()
	return nil
}

func (r *record) store(e entry) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	text = append(append(text, bytes.Repeat([]byte{' '}, recordSize-1-len(text))...), '\n')
	return r.withSpace(func() error {
		if _, err := r.file.WriteAt(text, 0); err != nil {
			return err
		}
		return r.file.Sync()
	})
}

// withSpace lets the server use the reserve that it keeps for a full disk.
func (r *record) withSpace(write func() error) error {
	err := write()
	if !space.Full(err) || !r.opener.server {
		return err
	}
	disk, openErr := space.Open(space.Config{Dir: r.opener.cfg.DataDir, Logger: slog.New(slog.DiscardHandler)})
	if openErr != nil {
		return err
	}
	return errors.Join(disk.Write(space.Vital, write), disk.Close())
}

// close leaves nothing in the temporary directory if there is no failure to remember or to overrule.
func (r *record) close() {
	if r.file.Name() == r.spare && r.History.Failures == 0 && r.readEntry(r.own).History.Failures == 0 {
		_ = os.Remove(r.spare)
	}
	_ = filelock.Close(r.file)
}
