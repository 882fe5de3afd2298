//go:build !linux

package system

import (
	"errors"
	"os"
	"os/exec"
	"time"
)

// These stubs stand in for the functions that node_linux.go documents. The commands that need them refuse to run on other systems.

func Allocate(*os.File, int64) error                   { return errors.ErrUnsupported }
func AllocateAhead(*os.File, int64) error              { return errors.ErrUnsupported }
func PunchHole(*os.File, int64, int64) error           { return errors.ErrUnsupported }
func DropCache(*os.File) error                         { return errors.ErrUnsupported }
func MemoryFile(string) (*os.File, error)              { return nil, errors.ErrUnsupported }
func InMemory(string) bool                             { return false }
func DiskSpace(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }
func OpenPath(string) (*os.File, error)                { return nil, errors.ErrUnsupported }
func OwnGroup(cmd *exec.Cmd)                           { cmd.Err = errors.ErrUnsupported }
func DieWithThread(cmd *exec.Cmd)                      { cmd.Err = errors.ErrUnsupported }
func Kill(int) error                                   { return errors.ErrUnsupported }
func OwnCPUTime() (time.Duration, error)               { return 0, errors.ErrUnsupported }
func CPUTime(int) (time.Duration, error)               { return 0, errors.ErrUnsupported }
