package usage

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// markFile says beside the segments since when uses stay out of the log that no record in it counts. It is needed when there is no space for a record, so it takes
// none: its bytes are there since the log was opened, and are overwritten in place.
const (
	markFile   = "stopped"
	markLayout = "2006-01-02T15:04:05.000000000Z\n" // always as long; the zero time: none stay out
)

// readMark returns the zero time also for what is no time: a crash while the file was made.
func readMark(dir string) (time.Time, error) {
	b, err := wholefile.ReadStored(filepath.Join(dir, markFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return time.Time{}, err
	}
	at, err := time.Parse(markLayout, string(b))
	if err != nil {
		return time.Time{}, nil
	}
	return at, nil
}

// openMark reads the mark that an earlier process left, and sees to it that its bytes are on the disk.
func (l *Log) openMark() (err error) {
	if l.marked, err = readMark(l.cfg.Dir); err != nil {
		return err
	}
	if l.mark, err = os.OpenFile(filepath.Join(l.cfg.Dir, markFile), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	return errors.Join(l.setMark(l.marked), segment.SyncDir(l.cfg.Dir))
}

func (l *Log) setMark(at time.Time) error {
	err := l.cfg.Disk.Write(space.Vital, func() error { // of a file system that writes nothing in place
		_, err := l.mark.WriteAt([]byte(at.UTC().Format(markLayout)), 0)
		return err
	})
	l.marked = at
	return errors.Join(err, l.mark.Sync())
}

// settleMark is called when all that was recorded is on the disk.
func (l *Log) settleMark() error {
	if l.marked.Equal(l.since) {
		return nil
	}
	return l.setMark(l.since)
}
