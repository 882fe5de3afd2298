package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// ReadPid returns the process ID in the file "pid" of a node's directory, which `conclave dev` writes.
func ReadPid(dir string) (int, error) {
	text, err := os.ReadFile(filepath.Join(dir, "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// Alive reports whether pid is a process whose command line contains word, such as the test's temporary directory. The word tells the
// process from an unrelated one that was given the same ID later.
func Alive(pid int, word string) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && strings.Contains(string(line), word)
}

// Send signals a process that is not a child of the caller, provided that it is [Alive].
func Send(pid int, word string, s syscall.Signal) error {
	if !Alive(pid, word) {
		return fmt.Errorf("pid %d is not a process of %s", pid, word)
	}
	return syscall.Kill(pid, s)
}

// Paused returns nil if no thread of a process can run any more. Poll it after SIGSTOP: one thread receives that signal, and while
// that thread waits for the disk, the others keep running.
func Paused(pid int) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	if err != nil {
		return err
	}
	stopped := false
	for _, path := range threads {
		stat, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) {
			continue // the thread has exited
		}
		if err != nil {
			return err
		}
		_, state, _ := strings.Cut(string(stat), ") ") // the state follows the name, which is in brackets
		switch {
		case strings.HasPrefix(state, "T"):
			stopped = true
		case strings.HasPrefix(state, "D"): // it stops before it runs again
		default:
			return fmt.Errorf("%s: state %.1q", path, state)
		}
	}
	if !stopped {
		return fmt.Errorf("no thread of process %d is stopped", pid)
	}
	return nil
}
