// Package harden keeps what a process holds in memory away from disks and from other processes of the same user. It is no boundary against
// root, and nothing here ends a program: a container may forbid all of it.
package harden

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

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

// Memory locks all memory that the process has and will have, as it comes into use. For short programs: a server would lock the caches of its
// files too, and locks its keys one by one.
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

var once sync.Once

// Holder is for a person's program that is about to hold a secret: Process, and Memory. What could not be done is said on w, once. Memory that
// is not locked matters only where there is swap.
func Holder(w io.Writer) {
	once.Do(func() {
		swaps, _ := Swaps("/") // where the kernel does not tell, a warning would be a guess
		say(w, Process(), Memory(), swaps)
	})
}

func say(w io.Writer, process, memory error, swaps []string) {
	if process != nil {
		_, _ = fmt.Fprintf(w, "warning: other programs of yours may be able to read this program's memory: %s\n",
			strings.ReplaceAll(process.Error(), "\n", "; "))
	}
	if memory != nil && len(swaps) > 0 {
		fmt.Fprintf(w, "warning: the secrets that this program holds may be written to this machine's swap (%s), as it may not lock its memory (%v). "+
			"Switch swap off for as long as it runs: sudo swapoff -a\n", strings.Join(swaps, ", "), memory)
	}
}

// Swaps are the devices and files to which the kernel writes memory; zram keeps it in memory. root is "/" but in tests.
func Swaps(root string) (devices []string, err error) {
	table, err := os.ReadFile(filepath.Join(root, "proc/swaps"))
	for i, line := range strings.Split(string(table), "\n") {
		if fields := strings.Fields(line); i > 0 && len(fields) > 0 && !strings.HasPrefix(fields[0], "/dev/zram") {
			devices = append(devices, fields[0])
		}
	}
	return devices, err
}
