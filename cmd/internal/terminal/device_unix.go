//go:build unix

package terminal

import (
	"os"

	"golang.org/x/sys/unix"
)

// Prepare makes the terminal interpret escape sequences, which it always does on Unix.
func Prepare() {}

func openDevice() (*device, error) {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	return &device{tty, tty}, err
}

func (d *device) close() { _ = d.in.Close() } // nothing is buffered

// setEcho shows or hides what is typed, until restore is called.
func (d *device) setEcho(on bool) (restore func() error, err error) {
	fd := int(d.in.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}
	changed := *before
	if changed.Lflag &^= unix.ECHO; on {
		changed.Lflag |= unix.ECHO
	}
	return func() error { return unix.IoctlSetTermios(fd, setTermios, before) }, unix.IoctlSetTermios(fd, setTermios, &changed)
}
