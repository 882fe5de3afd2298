package lease

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

type bootTime struct{}

// BootTime returns the clock that also runs while the machine sleeps (CLOCK_BOOTTIME); nil where there is none.
func BootTime() Clock { return bootTime{} }

func (bootTime) Now() time.Duration {
	var t unix.Timespec
	// The call never blocks, so the scheduler need not hear of it, which would take longer than the call.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		return 1<<63 - 1 // no lease is valid at the end of time
	}
	return time.Duration(t.Nano())
}
