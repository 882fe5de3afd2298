//go:build linux

package doctor

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/process/bootclock"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Limits of clocks. A serving lease allows for clocks that differ in rate by 10 % and never for one that stands still.
const (
	// maxResolution is a tick of an old kernel; leases are counted in hundreds of milliseconds.
	maxResolution = 10 * time.Millisecond
	// maxSuspended is what the two clocks may differ by when the machine never slept: they are read one after the other.
	maxSuspended = time.Second
	// maxClockError is what the kernel may believe its wall clock to be wrong by: the leader stamps only within 5 s of the others.
	maxClockError = time.Second

	// timeError and staUnsync are adjtimex(2)'s words for a clock that nobody keeps right.
	timeError = 5
	staUnsync = 0x40
)

// steady are clock sources that are read in the processor: fast, of one rate, and the same on every core.
var steady = []string{"tsc", "arch_sys_counter", "timebase", "tod"}

func (c *checkup) clocks() []Result {
	return []Result{c.clockSource(), c.hypervisor(), c.resolution(), c.suspended(), c.synchronised(), c.wallClock()}
}

func (c *checkup) clockSource() Result {
	const name, dir = "clock source", "/sys/devices/system/clocksource/clocksource0/"
	current, err := c.read(dir + "current_clocksource")
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	available, _ := c.read(dir + "available_clocksource")
	found := fmt.Sprintf("%s (available: %s)", current, strings.Join(strings.Fields(available), ", "))
	if slices.Contains(steady, current) {
		return good(name, "%s", found)
	}
	flaw := "slow to read, or not steady"
	if bootclock.StopsWithGuest(current) {
		flaw = "may stand still while the hypervisor stops this machine"
	}
	return warn(name, found+": "+flaw+"; serving leases are measured with it",
		"use tsc: echo tsc > "+dir+"current_clocksource; if the kernel disabled tsc, dmesg | grep -i "+
			"clocksource says why")
}

func (c *checkup) hypervisor() Result {
	const name = "virtual machine"
	info, err := c.read("/proc/cpuinfo")
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	for line := range strings.Lines(info) {
		field, flags, _ := strings.Cut(line, ":")
		if strings.TrimSpace(field) == "flags" && slices.Contains(strings.Fields(flags), "hypervisor") {
			return warn(name,
				"this host runs under a hypervisor: if it is paused together with its clock, a lease can be used after it has expired",
				"switch off live snapshots, pausing and memory overcommitment for this guest; revocation cannot be enforced on a node whose "+
					"clock is frozen")
		}
	}
	return good(name, "no hypervisor detected")
}

func (c *checkup) resolution() Result {
	const name = "clock resolution"
	res, err := c.getres(unix.CLOCK_MONOTONIC)
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	if res > maxResolution {
		return warn(name, fmt.Sprintf("the monotonic clock steps by %v", res),
			"use a kernel with high resolution timers (CONFIG_HIGH_RES_TIMERS) and the clock source tsc")
	}
	return good(name, "%v", res)
}

// suspended compares the clock that stops while the machine sleeps, which leases are counted with, to the one that does not.
func (c *checkup) suspended() Result {
	const name = "suspend"
	running, err := c.gettime(unix.CLOCK_MONOTONIC)
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	passed, err := c.gettime(unix.CLOCK_BOOTTIME)
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	if asleep := passed - running; asleep > maxSuspended {
		return warn(name, fmt.Sprintf("this host has been suspended for %v since boot, and lease clocks stop during suspend",
			asleep.Round(time.Second)),
			"a node's host must not sleep: systemctl mask sleep.target suspend.target hibernate.target")
	}
	return good(name, "this host has not been suspended since boot")
}

// synchronised asks the kernel what an NTP or PTP program told it. Nothing is set: Modes is 0.
func (c *checkup) synchronised() Result {
	const name = "time synchronisation"
	const advice = "run an NTP client: apt install chrony (or systemd-timesyncd), then: chronyc tracking"
	var t unix.Timex
	state, err := c.adjtimex(&t)
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	worst := time.Duration(t.Maxerror) * time.Microsecond
	switch {
	case state == timeError || t.Status&staUnsync != 0:
		return warn(name, "the kernel's clock is not synchronised: a leader whose clock is 5 s off from the other nodes refuses changes "+
			"that need a timestamp",
			advice)
	case worst > maxClockError:
		return warn(name, fmt.Sprintf("the kernel's clock may be wrong by %v", worst), advice)
	}
	return good(name, "synchronised, with an error of at most %v", worst)
}

func (c *checkup) wallClock() Result {
	const name = "wall clock"
	now := c.now()
	if now.Before(c.built) {
		return fail(name,
			fmt.Sprintf("the clock shows %s, which is before this program was built (%s)", plain.Stamp(now), plain.Stamp(c.built)),
			"set the clock, and run an NTP client: apt install chrony")
	}
	return good(name, "%s", plain.Stamp(now))
}

// buildTime is when the source of this program was committed, as the Go tool stamped it into the program.
func buildTime() time.Time {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return time.Time{}
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			t, _ := time.Parse(time.RFC3339, s.Value) // zero if it is none: not known
			return t
		}
	}
	return time.Time{}
}

// lockNeeded is what the soft token keeps locked at the most: the guard's 10,000 working copies and the node's own keys at 32 bytes
// each, in chunks of 32 KiB.
const lockNeeded = 512 << 10

// lockBasic is the first chunk, with which it starts.
const lockBasic = 32 << 10

func (c *checkup) memory() []Result {
	return []Result{c.memoryLock(), c.swap(), c.coreDumps(), c.ptrace()}
}

// limit is a resource limit: of the running server if there is one, else of this process, which has what its shell has.
func (c *checkup) limit(title string, resource int) (limit uint64, whose string, err error) {
	if c.server != 0 {
		if limit, err := c.serverLimit(title); err == nil {
			return limit, fmt.Sprintf("the running server (pid %d)", c.server), nil
		}
	}
	l, err := c.rlimit(resource)
	return l.Cur, "a process started from this shell", err
}

// serverLimit reads "Max open files  1024  4096  files" of /proc/PID/limits.
func (c *checkup) serverLimit(title string) (uint64, error) {
	all, err := c.read(fmt.Sprintf("/proc/%d/limits", c.server))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(all) {
		rest, found := strings.CutPrefix(line, title)
		if fields := strings.Fields(rest); found && len(fields) > 0 {
			if fields[0] == "unlimited" {
				return math.MaxUint64, nil
			}
			return strconv.ParseUint(fields[0], 10, 64)
		}
	}
	return 0, fmt.Errorf("%q is not among the limits of process %d", title, c.server)
}

func count(n uint64) string {
	if n == math.MaxUint64 {
		return "any number"
	}
	return strconv.FormatUint(n, 10)
}

// memoryLock tries what the token does. Where keys cannot be locked and there is swap they can reach a disk, and stay on it.
func (c *checkup) memoryLock() Result {
	const name = "memory lock"
	limit, whose, _ := c.limit("Max locked memory", unix.RLIMIT_MEMLOCK) // the trial below decides
	granted := fmt.Sprintf("%s may lock %s", whose, space.Size(limit))
	if limit == math.MaxUint64 {
		granted = whose + " may lock any amount"
	}
	const advice = "grant it: LimitMEMLOCK=64M in the service's unit, or ulimit -l, or the capability CAP_IPC_LOCK"
	if c.server != 0 {
		return c.lockedByServer(name, granted, advice)
	}
	if err := tryLock(lockBasic); err != nil {
		text := fmt.Sprintf("the token's keys cannot be locked (%s: %v)", granted, err)
		if swaps, _ := harden.Swaps(c.root); len(swaps) > 0 {
			return fail(name, text+", and this host swaps to "+strings.Join(swaps, ", "), advice+"; or swapoff -a")
		}
		return warn(name, text, advice)
	}
	if err := tryLock(lockNeeded); err != nil {
		return warn(name, fmt.Sprintf("a full HSM token needs %s of locked memory, which is not available (%s: %v)",
			space.Size(lockNeeded), granted, err), advice)
	}
	return good(name, "%s were locked in a trial (%s)", space.Size(lockNeeded), granted)
}

// lockedByServer reads VmLck, which is what the running server has locked.
func (c *checkup) lockedByServer(name, granted, advice string) Result {
	status, err := c.read(fmt.Sprintf("/proc/%d/status", c.server))
	if err != nil {
		return absent(name, "cannot inspect the running server (pid %d): %v", c.server, err)
	}
	for line := range strings.Lines(status) {
		if rest, found := strings.CutPrefix(line, "VmLck:"); found {
			kib, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			if kib == "0" {
				return warn(name, granted+", and has locked nothing", advice+"; then restart the server")
			}
			return good(name, "%s, and has locked %s KiB", granted, kib)
		}
	}
	return absent(name, "the kernel does not report what the running server (pid %d) has locked", c.server)
}

// tryLock locks fresh memory and lets it go.
func tryLock(bytes int) error {
	b, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	return errors.Join(unix.Mlock(b), unix.Munmap(b))
}

func (c *checkup) swap() Result {
	const name = "swap"
	devices, err := harden.Swaps(c.root)
	switch {
	case err != nil:
		return absent(name, "the kernel does not report this: %v", err)
	case len(devices) > 0:
		return warn(name, "this host swaps to "+strings.Join(devices,
			", ")+": unlocked memory, such as the plaintext of requests in progress, can be written there",
			"run swapoff -a and remove it from /etc/fstab, or encrypt it with a new key at each boot")
	}
	return good(name, "none")
}

// coreDumps tries what the server does at its start: no dump, and a process that others of the same user cannot look into.
func (c *checkup) coreDumps() Result {
	const name = "core dumps"
	before, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	}
	if err == nil && before == 1 {
		err = unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0)
	}
	if err != nil {
		return warn(name, fmt.Sprintf("a process may not make itself undumpable: %v", err),
			"let the container's seccomp profile allow prctl(PR_SET_DUMPABLE)")
	}
	l, err := c.rlimit(unix.RLIMIT_CORE)
	if err != nil {
		return absent(name, "the kernel does not report this: %v", err)
	}
	if l.Cur == 0 {
		return good(name, "off in this shell; the server switches them off for itself too")
	}
	return good(name, "on in this shell; the server switches them off for itself, which worked in a test")
}

func (c *checkup) ptrace() Result {
	const name = "ptrace"
	scope, err := c.read("/proc/sys/kernel/yama/ptrace_scope")
	if err != nil {
		return absent(name, "the kernel has no Yama; the server makes itself undumpable, which keeps all but root out")
	}
	if scope == "0" {
		return good(name, "any process may attach to others of its user (ptrace_scope 0); "+
			"the server makes itself undumpable, which keeps all but root out")
	}
	return good(name, "restricted (ptrace_scope %s)", scope)
}
