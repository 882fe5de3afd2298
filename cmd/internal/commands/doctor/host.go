//go:build linux

package doctor

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
)

// maxProcFile bounds what is read of one file of the kernel.
const maxProcFile = 4 << 20

// host is the machine as it is asked. Tests replace what they cannot bring about.
type host struct {
	root     string // of /proc and /sys
	now      func() time.Time
	statfs   func(path string, into *unix.Statfs_t) error
	adjtimex func(*unix.Timex) (int, error)
	gettime  func(clock int32) (time.Duration, error)
	getres   func(clock int32) (time.Duration, error)
	rlimit   func(resource int) (unix.Rlimit, error)
	lookup   func(ctx context.Context, name string) ([]net.IP, error)
	latency  func(dir string) (time.Duration, error) // median of a small write and its fsync
	patience time.Duration                           // with one call of the cluster
	device   func(path string) (uint64, error)       // of the file system on which a file is
	built    time.Time                               // when the program's source was committed; zero: not known
}

func thisHost() host {
	return host{
		root: "/", now: time.Now, statfs: unix.Statfs, adjtimex: unix.Adjtimex, latency: syncLatency, built: buildTime(), patience: callTimeout,
		gettime: func(clock int32) (time.Duration, error) { return clockCall(unix.ClockGettime, clock) },
		getres:  func(clock int32) (time.Duration, error) { return clockCall(unix.ClockGetres, clock) },
		rlimit: func(resource int) (l unix.Rlimit, err error) {
			err = unix.Getrlimit(resource, &l)
			return l, err
		},
		device: func(path string) (uint64, error) {
			var s unix.Stat_t
			err := unix.Stat(path, &s)
			return s.Dev, err
		},
		lookup: func(ctx context.Context, name string) ([]net.IP, error) {
			return net.DefaultResolver.LookupIP(ctx, "ip", name)
		},
	}
}

func clockCall(call func(int32, *unix.Timespec) error, clock int32) (time.Duration, error) {
	var t unix.Timespec
	err := call(clock, &t)
	return time.Duration(t.Nano()), err
}

// read is a file of /proc or /sys without the blanks around it.
func (h host) read(path string) (string, error) {
	f, err := os.Open(filepath.Join(h.root, path))
	if err != nil {
		return "", err
	}
	defer f.Close()
	var b strings.Builder
	r := bufio.NewReader(f)
	for b.Len() < maxProcFile {
		line, err := r.ReadString('\n')
		b.WriteString(line)
		if err != nil {
			break // its end; the kernel's files have no other that helps anybody
		}
	}
	return strings.TrimSpace(b.String()), nil
}

// existing is the nearest folder at or above path that is there: where a data directory will be made.
func existing(path string) string {
	for {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// accessDir checks that a path is a directory which this user may enter, and use in the given ways.
func accessDir(path string, ways uint32) error { return unix.Access(path+"/.", ways|unix.X_OK) }

// ownerOf is the user who owns a file.
func ownerOf(path string) (int, error) {
	var s unix.Stat_t
	if err := unix.Stat(path, &s); err != nil {
		return 0, err
	}
	return int(s.Uid), nil
}

// process that the kernel names.
type process struct {
	pid     int
	command string
}

// lockHolder is the process that holds a lock on a file; 0 if none does or the kernel does not show it.
func (h host) lockHolder(path string) int {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil {
		return 0
	}
	all, err := h.read("/proc/locks")
	if err != nil {
		return 0
	}
	file := fmt.Sprintf("%02x:%02x:%d", unix.Major(s.Dev), unix.Minor(s.Dev), s.Ino)
	for line := range strings.Lines(all) {
		// "1: FLOCK  ADVISORY  WRITE 1362 fe:00:762126 0 EOF"; a waiting one has "->" behind the number.
		fields := strings.Fields(line)
		if len(fields) < 8 || fields[1] != "FLOCK" || fields[5] != file {
			continue
		}
		if pid, err := strconv.Atoi(fields[4]); err == nil && pid > 0 { // -1: of another pid namespace
			return pid
		}
	}
	return 0
}

// serverOf is the process that runs the node of a data directory; 0 if none does or the kernel does not show it.
func (h host) serverOf(dir string) int {
	for _, path := range datadir.Locks(dir) {
		if pid := h.lockHolder(path); pid != 0 {
			return pid
		}
	}
	return 0
}

// socketOwner finds who listens on an address; not known where the kernel shows this user no more than that somebody does.
func (h host) socketOwner(network, bind string) (process, bool) {
	sockets := h.listeners(network, bind)
	if len(sockets) == 0 {
		return process{}, false
	}
	folders, _ := os.ReadDir(filepath.Join(h.root, "/proc"))
	for _, folder := range folders {
		pid, err := strconv.Atoi(folder.Name())
		if err != nil {
			continue
		}
		if h.holds(pid, sockets) {
			command, _ := h.read(fmt.Sprintf("/proc/%d/comm", pid)) // a name for people; the number counts
			return process{pid, command}, true
		}
	}
	return process{}, false
}

func (h host) holds(pid int, sockets []string) bool {
	dir := filepath.Join(h.root, "/proc", strconv.Itoa(pid), "fd")
	open, _ := os.ReadDir(dir) // another user's: nothing to see
	return slices.ContainsFunc(open, func(fd os.DirEntry) bool {
		target, err := os.Readlink(filepath.Join(dir, fd.Name()))
		return err == nil && slices.Contains(sockets, target)
	})
}

// listeners are the sockets that are in the way of an address, as /proc/PID/fd names them.
func (h host) listeners(network, bind string) []string {
	host, port, err := net.SplitHostPort(bind)
	if err != nil {
		return nil
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil
	}
	var found []string
	for _, table := range []string{network, network + "6"} {
		all, err := h.read("/proc/net/" + table)
		if err != nil {
			continue
		}
		for line := range strings.Lines(all) {
			if inode, ok := listener(line, network, net.ParseIP(host), uint16(number)); ok {
				found = append(found, "socket:["+inode+"]")
			}
		}
	}
	return found
}

// Columns of /proc/net/tcp and udp, and the states in which a socket has a port for itself.
const (
	columnLocal = 1
	columnState = 3
	columnInode = 9
	tcpListen   = "0A"
	udpOpen     = "07"
)

// listener reads a line of /proc/net: the inode of a socket that listens on the port, at ip or at every address.
func listener(line, network string, ip net.IP, port uint16) (inode string, ok bool) {
	fields := strings.Fields(line)
	want := tcpListen
	if network == "udp" {
		want = udpOpen
	}
	if len(fields) <= columnInode || fields[columnState] != want {
		return "", false
	}
	addr, number, _ := strings.Cut(fields[columnLocal], ":")
	raw, err := hex.DecodeString(addr)
	if err != nil || len(raw)%4 != 0 || !strings.EqualFold(number, fmt.Sprintf("%04X", port)) {
		return "", false
	}
	for i := 0; i < len(raw); i += 4 { // the kernel prints words of the machine's order; all supported machines are little-endian
		slices.Reverse(raw[i : i+4])
	}
	local := net.IP(raw)
	overlaps := local.IsUnspecified() || ip == nil || ip.IsUnspecified() || local.Equal(ip)
	return fields[columnInode], overlaps
}
