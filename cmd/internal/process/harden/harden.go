// Package harden keeps what a process holds in memory away from disks and from other processes of the same user. It is no boundary against
// root, and nothing here ends a program: a container may forbid all of it.
package harden

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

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
