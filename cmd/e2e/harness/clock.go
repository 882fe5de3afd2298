package harness

import (
	"context"
	"debug/elf"
	_ "embed" // for clockSource
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

//go:embed testdata/clock.c
var clockSource []byte

// Clock makes time pass for an unchanged copy of a Go program, through a preloaded library. The program needs no switch for that,
// but it must be linked dynamically and have its symbols.
//
// The wall, monotonic and boot clocks of all its processes advance together, so a step looks like a pause of their machines.
// The dates of files, and the clocks of other programs, stay in the present.
type Clock struct {
	Program string // a launcher with the program's name, in a directory that is fit for PATH

	seconds *atomic.Int64 // in a file that every process maps
}

// NewClock writes its files into dir, which must exist. It needs a C compiler.
func NewClock(ctx context.Context, program, dir string) (*Clock, error) {
	dir, err := filepath.EvalSymlinks(dir) // the library recognises the copy by its real path
	if err != nil {
		return nil, err
	}
	c := &Clock{Program: filepath.Join(dir, filepath.Base(program))}
	copied := filepath.Join(dir, "copy", filepath.Base(program))
	library := filepath.Join(dir, "clock.so")
	offsetFile := filepath.Join(dir, "offset")
	if _, err := (Shell{}).Output(ctx, "install", "-D", program, copied); err != nil {
		return nil, err
	}
	slot, err := symbolAddress(copied, "runtime.vdsoClockgettimeSym")
	if err != nil {
		return nil, err
	}
	if c.seconds, err = sharedCounter(offsetFile); err != nil {
		return nil, err
	}
	_, err = Shell{Stdin: clockSource}.Output(ctx, "cc", "-O2", "-shared", "-fPIC", "-Wl,-z,now", "-o", library,
		fmt.Sprintf("-DSLOT=%#x", slot), fmt.Sprintf("-DPROGRAM=%q", copied), fmt.Sprintf("-DOFFSET_FILE=%q", offsetFile), "-x", "c", "-")
	if err != nil {
		return nil, err
	}
	// Another process writes the launcher. A child that this one forks meanwhile would hold it open, and it could not be run.
	launcher := fmt.Appendf(nil, "#!/bin/sh\nLD_PRELOAD=%q exec %q \"$@\"\n", library, copied)
	_, err = Shell{Stdin: launcher}.Output(ctx, "install", "/dev/stdin", c.Program)
	return c, err
}

// Advance lets whole seconds pass. A timer that becomes due fires when its process next wakes up.
func (c *Clock) Advance(d time.Duration) { c.seconds.Add(int64(d / time.Second)) }

// Ahead returns the sum of all steps.
func (c *Clock) Ahead() time.Duration { return time.Duration(c.seconds.Load()) * time.Second }

// Now returns the time that the program sees.
func (c *Clock) Now() time.Time { return time.Now().Add(c.Ahead()) }

func symbolAddress(program, name string) (uint64, error) {
	f, err := elf.Open(program)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	if f.Section(".interp") == nil || f.Type != elf.ET_EXEC {
		return 0, fmt.Errorf("%s must be built with cgo, and not as a position-independent executable", program)
	}
	symbols, err := f.Symbols()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", program, err)
	}
	for _, s := range symbols {
		if s.Name == name {
			return s.Value, nil
		}
	}
	return 0, fmt.Errorf("%s has no symbol %s", program, name)
}

// sharedCounter maps a new file for the life of this process. With ordinary writes, a reader could see half of a value.
func sharedCounter(path string) (_ *atomic.Int64, err error) {
	const size = 8
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(size); err != nil {
		return nil, err
	}
	memory, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*atomic.Int64)(unsafe.Pointer(&memory[0])), nil
}
