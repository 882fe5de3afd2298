package usage_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// stopping is a log that a test stops and lets go on, by the free space of its disk.
type stopping struct {
	*running
	cfg  usage.Config
	free atomic.Uint64
}

func openStopping(t *testing.T) *stopping {
	t.Helper()
	s := &stopping{cfg: config(t.TempDir())}
	disk, err := space.Open(space.Config{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Measure: func(string) (uint64, uint64, error) { return s.free.Load(), size, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { disk.Close() })
	go func() { _ = disk.Run(t.Context()) }()
	s.cfg.Disk = disk
	s.space(size)
	s.running = open(t, s.cfg)
	s.settle(0)
	synctest.Wait() // for the summary, which creates its file in the background
	return s
}

// size of the disk.
const size = 16 << 20

// giveOut is longer than it takes until half of the reserve is given out.
const giveOut = 10 * time.Second

func (s *stopping) space(free uint64) {
	s.free.Store(free)
	time.Sleep(giveOut)
	synctest.Wait()
}

// killed is what the disk has when the process is killed now.
func (s *stopping) killed() string {
	s.t.Helper()
	dir := filepath.Join(s.t.TempDir(), "killed")
	if err := os.CopyFS(dir, os.DirFS(s.cfg.Dir)); err != nil {
		s.t.Fatal(err)
	}
	return dir
}

// restart opens a log and ends it in good order.
func restart(t *testing.T, dir string) usage.Summary {
	t.Helper()
	open(t, config(dir)).stop()
	_, s := uses(t, dir)
	return s
}

// TestAKillWhileTheLogIsStopped: that it had stopped, and since when, is known after it, though nothing more could be written.
func TestAKillWhileTheLogIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openStopping(t)
		defer l.stop()
		if _, s := uses(t, l.killed()); !s.Stopped.IsZero() {
			t.Errorf("it has not stopped: %+v", s)
		}
		before := used(t, l.cfg.Dir)
		began := time.Now()
		l.space(0)
		if trouble := l.Trouble(); !strings.Contains(trouble, "its usage log has stopped") {
			t.Errorf("trouble: %q", trouble)
		}
		l.append(1, 6)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if after := used(t, l.cfg.Dir); after != before {
			t.Errorf("to say that there is no space took some: %d bytes, and %d before", after, before)
		}
		dir := l.killed()
		if _, s := uses(t, dir); s.Stopped.Before(began) || s.Stopped.After(began.Add(giveOut)) || s.Missing != 0 {
			t.Errorf("before the restart: %+v", s)
		}
		for range 2 { // it is said once
			if s := restart(t, dir); len(s.Lost) != 1 || s.Lost[0].Before(began) || s.Lost[0].After(began.Add(giveOut)) || s.Crashes != 0 || !s.Stopped.IsZero() {
				t.Errorf("after a restart: %+v", s)
			}
		}
		again := open(t, config(dir))
		defer again.stop()
		if p, err := again.Read(usage.Query{KeyID: "somebody's", Limit: 10}); err != nil || len(p.Entries) != 1 || p.Entries[0].Kind != usage.KindLost {
			t.Errorf("who reads is told: %+v, %v", p, err)
		}
	})
}

// TestWhatIsCountedIsNotLost: once a minute while the log is stopped, when there is space again, and at an end in good order.
func TestWhatIsCountedIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openStopping(t)
		l.space(0)
		l.append(1, 6)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		counted := time.Now()
		l.append(6, 8)
		if s := restart(t, l.killed()); s.Missing != 5 || len(s.Lost) != 1 || s.Lost[0].Before(counted.Add(-time.Minute-time.Second)) {
			t.Errorf("killed after the first were counted: %+v", s)
		}
		l.space(size)
		if s := restart(t, l.killed()); s.Missing != 7 || len(s.Lost) != 0 || s.Crashes != 1 {
			t.Errorf("killed when there was space again: %+v", s)
		}
		l.space(0)
		l.append(8, 9)
		l.stop()
		if s := restart(t, l.cfg.Dir); s.Missing != 8 || len(s.Lost) != 0 || s.Crashes != 0 {
			t.Errorf("ended in good order: %+v", s)
		}
	})
}

// used is how much of the disk a folder's files take.
func used(t *testing.T, dir string) (blocks int64) {
	t.Helper()
	all, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		info, err := e.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		blocks += info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	return blocks
}
