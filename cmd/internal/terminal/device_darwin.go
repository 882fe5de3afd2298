package terminal

import "golang.org/x/sys/unix"

const getTermios, setTermios = unix.TIOCGETA, unix.TIOCSETA

// discardInput forgets what was typed and not yet read. It fails only where there is no terminal, and then asking fails too.
func (d *device) discardInput() {
	_ = unix.IoctlSetPointerInt(int(d.in.Fd()), unix.TIOCFLUSH, unix.TCIFLUSH)
}
