package files

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// Sink writes to Path. Older files are Path.1, which is the newest of them, Path.2, and so on.
type Sink struct {
	Path     string // its directory must exist: one that is missing may be a disk that is not mounted
	MaxBytes int64  // of each file; more than any line has
	Keep     int    // files, the one at Path included; at least 2
	// Line appends a record, without a line's end in it or after it.
	Line func([]byte, feed.Record) ([]byte, error)
	// Sync makes a file or a directory durable; nil: (*os.File).Sync.
	Sync func(*os.File) error

	out []byte // kept for the next delivery
}

// writeBytes is how much is gathered for one write.
const writeBytes = 128 << 10

// Close implements feed.Sink.
func (*Sink) Close() {}

// Deliver implements feed.Sink.
func (s *Sink) Deliver(ctx context.Context, records []feed.Record) error {
	return stall.Write(ctx, s.Path, func(*stall.Progress) error { return s.deliver(ctx, records) })
}

func (s *Sink) deliver(ctx context.Context, records []feed.Record) error {
	for {
		written, err := s.fill(records)
		if records = records[written:]; err != nil || len(records) == 0 {
			return err
		}
		if err := errors.Join(ctx.Err(), s.rotate()); err != nil {
			return err
		}
	}
}

// fill appends as many records as fit, and makes them durable.
func (s *Sink) fill(records []feed.Record) (written int, err error) {
	// The group may read, so that a log shipper need not be the node's user. A link could lead to one of the node's own files.
	f, err := os.OpenFile(s.Path, os.O_RDWR|os.O_APPEND|os.O_CREATE|system.NoFollow, 0o640)
	if err != nil {
		return 0, fmt.Errorf("%w; the directory must exist, the node must be allowed to write there, and the file must not be a link", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	out, size := s.out[:0], info.Size() // without out
	switch last := make([]byte, 1); {
	case !info.Mode().IsRegular():
		return 0, fmt.Errorf("%s is not a regular file; remove it", s.Path)
	case info.Size() == 0: // its name, and a rotation before it, are durable before anything is in it
		err = s.syncDir()
	default:
		if _, err = f.ReadAt(last, info.Size()-1); last[0] != '\n' {
			out = append(out, '\n') // a crash or a full disk left the stump of a line; its record comes again
		}
	}
	if err != nil {
		return 0, err
	}
	for _, r := range records {
		if len(out) >= writeBytes {
			if _, err := f.Write(out); err != nil {
				return 0, err
			}
			out, size = out[:0], size+int64(len(out))
		}
		more, err := s.Line(out, r)
		if err != nil {
			return 0, err
		}
		if n := len(more) - len(out); int64(n) >= s.MaxBytes {
			return 0, fmt.Errorf("a record of %d bytes exceeds the maximum file size; raise max_mib", n)
		}
		if size+int64(len(more)) >= s.MaxBytes {
			break
		}
		out, written = append(more, '\n'), written+1
	}
	if s.out = out; written == 0 {
		return 0, nil
	}
	if _, err := f.Write(out); err != nil {
		return 0, err
	}
	return written, s.sync(f)
}

// rotate frees Path. It moves only the files before the first free number, so a rotation that is tried again after a failure removes no further file.
func (s *Sink) rotate() error {
	name := func(n int) string {
		if n == 0 {
			return s.Path
		}
		return s.Path + "." + strconv.Itoa(n)
	}
	free := 1
	for ; free < s.Keep-1; free++ {
		if _, err := os.Lstat(name(free)); errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	for n := free; n > 0; n-- {
		if err := os.Rename(name(n-1), name(n)); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(filepath.Dir(s.Path))
	for _, e := range entries { // Keep may have been larger once
		number, ours := strings.CutPrefix(e.Name(), filepath.Base(s.Path)+".")
		if n, _ := strconv.Atoi(number); ours && n >= s.Keep && number == strconv.Itoa(n) {
			err = errors.Join(err, os.Remove(name(n)))
		}
	}
	return err
}

func (s *Sink) syncDir() error {
	dir, err := os.Open(filepath.Dir(s.Path))
	if err != nil {
		return err
	}
	return errors.Join(s.sync(dir), dir.Close())
}

func (s *Sink) sync(f *os.File) error {
	if s.Sync != nil {
		return s.Sync(f)
	}
	return f.Sync()
}
