package space_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/internal/space"
)

const gib = 1 << 30

// disk is one whose free space a test sets. The reserve is really made.
type disk struct {
	*space.Disk
	free  atomic.Uint64 // the disk is looked at beside the test
	total uint64
	said  strings.Builder
	dir   string
}

func open(t *testing.T, free, total uint64) *disk {
	t.Helper()
	d := &disk{total: total, dir: t.TempDir()}
	d.free.Store(free)
	d.open(t)
	return d
}

func (d *disk) open(t *testing.T) {
	t.Helper()
	var err error
	d.Disk, err = space.Open(space.Config{
		Dir: d.dir, Logger: slog.New(slog.NewTextHandler(&d.said, nil)),
		Measure: func(string) (uint64, uint64, error) { return d.free.Load(), d.total, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
}

// watch runs a disk in a bubble until f returns.
func watch(t *testing.T, free, total uint64, f func(d *disk)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := open(t, free, total)
		go func() { _ = d.Run(t.Context()) }()
		f(d)
	})
}

// pass lets time go by, and the disk be looked at.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// TestLow: below 5 % or 256 MiB, whichever is less, and for a moment longer than that.
func TestLow(t *testing.T) {
	for _, c := range []struct{ total, limit uint64 }{{1000 * gib, 256 << 20}, {gib, gib / 20}} {
		watch(t, c.total, c.total, func(d *disk) {
			for i, step := range []struct {
				free uint64
				low  bool
			}{{c.limit, false}, {c.limit - 1, true}, {c.limit + c.limit/4 - 1, true}, {c.limit + c.limit/4, false}} {
				d.free.Store(step.free)
				pass(2 * time.Second)
				if r := d.Report(); r.Low != step.low || r.Limit != c.limit || (r.Trouble() != "") != step.low {
					t.Errorf("step %d of %d: %+v, %q", i, c.total, r, r.Trouble())
				}
			}
			if n := strings.Count(d.said.String(), "nearly full"); n != 1 {
				t.Errorf("it was said %d times:\n%s", n, d.said.String())
			}
		})
	}
}

// TestASnapshotMustFit: with less space than the next one takes the disk is nearly full, however much that is.
func TestASnapshotMustFit(t *testing.T) {
	watch(t, 10*gib, 1000*gib, func(d *disk) {
		d.Need(8 * gib)
		pass(2 * time.Second)
		if r := d.Report(); r.Low || d.Fits() != nil {
			t.Errorf("%+v, %v", r, d.Fits())
		}
		d.free.Store(9 * gib)
		pass(2 * time.Second)
		if r := d.Report(); !r.Low || d.Fits() == nil {
			t.Errorf("%+v, %v", r, d.Fits())
		}
	})
}

// TestTimeLeft follows the faster of the last hour and the last day, and warns a week before.
func TestTimeLeft(t *testing.T) {
	watch(t, 500*gib, 1000*gib, func(d *disk) {
		fall := func(perHour uint64, hours int) {
			for range hours * 6 {
				d.free.Store(d.free.Load() - perHour/6)
				pass(10 * time.Minute)
			}
		}
		fall(0, 30)
		if r := d.Report(); r.FullIn != 0 || r.Trouble() != "" {
			t.Errorf("at rest: %+v", r)
		}
		fall(gib, 24)
		if r := d.Report(); r.FullIn < 19*24*time.Hour || r.FullIn > 21*24*time.Hour || r.Trouble() != "" {
			t.Errorf("a GiB an hour: %+v", r)
		}
		fall(10*gib, 2)
		if r := d.Report(); r.FullIn < 40*time.Hour || r.FullIn > 48*time.Hour || !strings.Contains(r.Trouble(), "hours") {
			t.Errorf("ten GiB an hour: %s, %q", r.FullIn, r.Trouble())
		}
		if n := strings.Count(d.said.String(), "will be nearly full soon"); n != 1 {
			t.Errorf("it was said %d times:\n%s", n, d.said.String())
		}
	})
}

func TestABurstPredictsNothing(t *testing.T) {
	for _, quiet := range []int{0, 15, 55, 200} { // minutes before the burst
		watch(t, 85*gib, 251*gib, func(d *disk) {
			for minute := range quiet + 120 {
				if minute >= quiet && minute < quiet+15 {
					d.free.Store(d.free.Load() - gib)
				}
				pass(time.Minute)
				if trouble := d.Report().Trouble(); trouble != "" {
					t.Fatalf("%d minutes after a burst began: %s", minute-quiet, trouble)
				}
			}
		})
	}
}

func TestTheForecastEndsWithTheGrowth(t *testing.T) {
	watch(t, 85*gib, 251*gib, func(d *disk) {
		pass(5 * time.Hour)
		for range 7 {
			d.free.Store(d.free.Load() - gib)
			pass(10 * time.Minute)
		}
		if d.Report().Trouble() == "" {
			t.Error("an hour of growth predicts nothing")
		}
		if pass(40 * time.Minute); d.Report().Trouble() != "" {
			t.Errorf("after the growth: %s", d.Report().Trouble())
		}
	})
}

var errFull = &os.PathError{Op: "write", Path: "f", Err: unix.ENOSPC}

// TestTheReserveIsGivenOut piece by piece, to each as much as it may have; a restart knows what is left, and it comes back with the space.
func TestTheReserveIsGivenOut(t *testing.T) {
	d := open(t, 10*gib, 1000*gib)
	r := d.Report()
	if info, err := os.Stat(filepath.Join(d.dir, "reserve")); err != nil || uint64(info.Size()) != r.Reserve || r.Held != r.Reserve || r.Reserve == 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	d.free.Store(0)
	tries := func(leave space.Share) (n int) {
		if err := d.Write(leave, func() error { n++; return fmt.Errorf("bolt: %w", errFull) }); !space.Full(err) {
			t.Errorf("it ended with %v", err)
		}
		return n - 1
	}
	if all, bulk, entries := tries(space.All), tries(space.Bulk), tries(space.Entries); all != 0 || bulk != 8 || entries != 4 {
		t.Errorf("pieces: %d, %d, %d", all, bulk, entries)
	}
	d.Close()
	d.open(t)
	if r := d.Report(); r.Held != r.Reserve/4 || !r.Low || !d.Scarce(space.Bulk) || d.Scarce(space.Vital) {
		t.Errorf("after a restart: %+v", r)
	}
	if n := tries(space.Vital); n != 4 {
		t.Errorf("the last pieces: %d", n)
	}
	d.Close()
	d.free.Store(10 * gib)
	d.open(t)
	if r := d.Report(); r.Low || d.Scarce(space.Bulk) {
		t.Errorf("with space again: %+v", r)
	}
	if info, err := os.Stat(filepath.Join(d.dir, "reserve")); err != nil || uint64(info.Size()) != r.Reserve {
		t.Errorf("the reserve: %v, %v", info.Size(), err)
	}
}

// TestWhatIsNotForWantOfSpace is not tried again: of a failed fsync nobody knows what it lost.
func TestWhatIsNotForWantOfSpace(t *testing.T) {
	d := open(t, 10*gib, 1000*gib)
	for _, err := range []error{nil, unix.EIO, unix.ENOSPC, &os.PathError{Op: "sync", Err: unix.ENOSPC}} {
		n := 0
		if got := d.Write(space.Vital, func() error { n++; return err }); n != 1 || !errors.Is(got, err) {
			t.Errorf("%v: %d tries, %v", err, n, got)
		}
	}
}

// TestNoDisk: whoever has none goes on without.
func TestNoDisk(t *testing.T) {
	var d *space.Disk
	if err := d.Write(space.Vital, func() error { return errFull }); err != errFull {
		t.Error(err)
	}
	d.Need(1)
	if d.Report() != (space.Report{}) || d.Scarce(space.Bulk) || d.Fits() != nil || d.Close() != nil {
		t.Error("no disk is in trouble")
	}
}

// TestFilesHaveBlocksAhead while there is space, and keep them when there is none; their sizes stay.
func TestFilesHaveBlocksAhead(t *testing.T) {
	watch(t, 10*gib, 1000*gib, func(d *disk) {
		path := filepath.Join(d.dir, "log")
		d.Grows(func() string { return path })
		d.Grows(func() string { return "" })
		want := func(size, least int64) {
			t.Helper()
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if has := info.Sys().(*syscall.Stat_t).Blocks * 512; info.Size() != size || has < least {
				t.Errorf("%d bytes in blocks for %d; want %d and at least %d", info.Size(), has, size, least)
			}
		}
		pass(2 * time.Second) // it is not made yet
		if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		want(1, 8<<20)
		if err := os.Truncate(path, 6<<20); err != nil { // as bbolt grows its file
			t.Fatal(err)
		}
		pass(2 * time.Second)
		want(6<<20, 14<<20)
		d.free.Store(0)
		pass(20 * time.Second)
		want(6<<20, 14<<20)
	})
}
