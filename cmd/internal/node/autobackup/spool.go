//go:build linux

package autobackup

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// spool is a file without a name, which is a program's standard input. A pipe would not do: when the node is killed, the program sees
// an ordinary end of its input, and stores half a backup as a whole one.
type spool struct {
	*os.File
	watch int // an inotify descriptor that hears of reads; negative if there is none
}

func newSpool(dir string) (*spool, error) {
	f, err := os.CreateTemp(dir, ".backup-*")
	if err != nil {
		return nil, err
	}
	s := &spool{f, -1}
	if watch, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK); err == nil { // a backup must not fail for lack of one
		if _, err := unix.InotifyAddWatch(watch, f.Name(), unix.IN_ACCESS|unix.IN_OPEN); err == nil {
			s.watch = watch
		} else {
			_ = unix.Close(watch)
		}
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *spool) close() error {
	if s.watch >= 0 {
		_ = unix.Close(s.watch)
	}
	return s.Close()
}

var errUnread = errors.New("it exited with 0, but did not read the whole file from its standard input")

// consumed returns errUnread if the program is known not to have read everything. The program shares the file's offset, but leaves it at
// zero if it opens /dev/stdin.
func (s *spool) consumed(size int64) error {
	at, err := s.Seek(0, io.SeekCurrent)
	if err != nil || at >= size || at == 0 && s.touched() {
		return err
	}
	return errUnread
}

func (s *spool) touched() bool {
	_, err := unix.Read(s.watch, make([]byte, 4096))
	return !errors.Is(err, unix.EAGAIN)
}
