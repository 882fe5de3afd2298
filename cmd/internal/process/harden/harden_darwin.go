package harden

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Process switches core dumps off. By default macOS lets only an administrator attach to a process.
func Process() error {
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("core dumps could not be switched off: %w", err)
	}
	return nil
}

// Memory fails, because macOS cannot lock a whole process. It encrypts its swap.
func Memory() error { return errors.ErrUnsupported }
