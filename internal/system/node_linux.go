package system

import (
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Allocate reserves disk space for the first size bytes of a file, and extends the file if it is shorter than that.
func Allocate(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }

// AllocateAhead reserves disk space for the first size bytes of a file, without changing the file's length.
func AllocateAhead(f *os.File, size int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
}

// PunchHole frees the blocks of a part of a file, which then reads as zeros.
func PunchHole(f *os.File, offset, size int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}

// DropCache asks the kernel to drop a file's pages from the page cache.
func DropCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

// MemoryFile creates an anonymous file that exists only in memory.
func MemoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// DiskSpace returns the free and the total bytes of the file system that holds dir. free counts only the space available to this user.
func DiskSpace(dir string) (free, total uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, err
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// InMemory reports whether a path exists on a file system that a reboot erases.
func InMemory(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && (uint32(s.Type) == unix.TMPFS_MAGIC || uint32(s.Type) == unix.RAMFS_MAGIC)
}

// OpenPath opens a directory with O_PATH. The result only identifies the directory, so the caller needs no permission to read it.
func OpenPath(dir string) (*os.File, error) { return os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0) }

// OwnGroup makes cmd start in a process group of its own, which the terminal's signals do not reach.
func OwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// DieWithThread makes the kernel kill cmd when the thread that started it exits. Call it after OwnGroup.
func DieWithThread(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL }

// Kill sends SIGKILL to a process or, if pid is negative, to a process group.
func Kill(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }

// OwnCPUTime returns the processor time that all threads of this process have used.
func OwnCPUTime() (time.Duration, error) {
	var u unix.Rusage
	err := unix.Getrusage(unix.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), err
}

// CPUTime returns the processor time that another process has used (clock_getcpuclockid(3)).
func CPUTime(pid int) (time.Duration, error) {
	const schedulerClock = 2
	var t unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t)
	return time.Duration(t.Nano()), err
}
