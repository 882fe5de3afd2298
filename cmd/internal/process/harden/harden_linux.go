package harden

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Process switches core dumps off, and keeps others from looking into the process. The error says what was not possible.
func Process() error {
	var errs []error
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		errs = append(errs, fmt.Errorf("core dumps could not be switched off: %w", err))
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		errs = append(errs, fmt.Errorf("the process could not be made undumpable: %w", err))
	}
	return errors.Join(errs...)
}

// Memory locks all memory that the process has and will have, as it comes into use. For short programs: a server would lock the
// caches of its files too, and locks its keys one by one.
func Memory() error {
	all := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	// With a limit the lock might succeed, and the Go runtime end the program when it needs more.
	if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &all); err != nil && !mayLockAll() {
		return fmt.Errorf("this user may lock only a part of it: %w", err)
	}
	return unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
}

// mayLockAll reports whether the process has CAP_IPC_LOCK, which no limit binds.
func mayLockAll() bool {
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&(1<<unix.CAP_IPC_LOCK) != 0
}
