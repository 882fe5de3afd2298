package terminal

import "golang.org/x/sys/unix"

const getTermios, setTermios = unix.TCGETS, unix.TCSETS

// discardInput forgets what was typed and not yet read. It fails only where there is no terminal, and then asking fails too.
func (d *device) discardInput() { _ = unix.IoctlSetInt(int(d.in.Fd()), unix.TCFLSH, unix.TCIFLUSH) }
