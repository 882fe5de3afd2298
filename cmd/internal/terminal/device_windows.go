package terminal

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// Prepare makes the console interpret escape sequences. If it cannot, TERM tells the commands to use neither colours nor meters.
// The mode is not restored, because shells set their own after each command, and another program of a pipeline may still need it.
func Prepare() {
	d, err := openDevice()
	if err != nil {
		return
	}
	defer d.close()
	var mode uint32
	const escapes = windows.ENABLE_PROCESSED_OUTPUT | windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING
	screen := windows.Handle(d.out.Fd())
	if windows.GetConsoleMode(screen, &mode) != nil || windows.SetConsoleMode(screen, mode|escapes) != nil {
		_ = os.Setenv("TERM", "dumb") // the name and the value are valid
	}
}

func openDevice() (*device, error) {
	in, err := os.OpenFile("CONIN$", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	out, err := os.OpenFile("CONOUT$", os.O_RDWR, 0)
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return &device{in, out}, nil
}

// close cancels a read that Await has left behind. Close would wait for a read that does not stop, so nobody waits for Close.
func (d *device) close() {
	_ = windows.CancelIoEx(windows.Handle(d.in.Fd()), nil) // it fails if there is no such read
	go func() { _ = d.in.Close() }()
	_ = d.out.Close() // nothing is buffered
}

// discardInput forgets what was typed and not yet read.
func (d *device) discardInput() { _ = windows.FlushConsoleInputBuffer(windows.Handle(d.in.Fd())) }

// setEcho has nothing to do, because the console shows what is typed only while a program reads a line.
func (*device) setEcho(bool) (restore func() error, err error) {
	return func() error { return nil }, nil
}
