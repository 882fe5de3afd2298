package stall_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/stall"
)

// All times in these tests are virtual.

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func TestAHungPathHoldsOneCallAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{})
		calls := make(chan string, 101)
		read := func(path string) (string, error) {
			calls <- path
			<-answer
			return "content", nil
		}
		began := time.Now()
		for range 100 {
			_, err := stall.Read(t.Context(), "/nfs", read)
			wantError(t, err, stall.ErrHung)
		}
		if len(calls) != 1 || time.Since(began) != 10*time.Second {
			t.Errorf("%d calls in %s", len(calls), time.Since(began))
		}
		wantError(t, stall.Within(t.Context(), "/other", time.Second, func() error { return io.EOF }), io.EOF)
		close(answer)
		synctest.Wait()
		if got, err := stall.Read(t.Context(), "/nfs", read); err != nil || got != "content" {
			t.Errorf("after the mount came back: %q, %v", got, err)
		}
	})
}

// disk takes this long for each write.
type disk time.Duration

func (d disk) Write(b []byte) (int, error) {
	<-time.After(time.Duration(d))
	return len(b), nil
}

func TestOnlyAWriteWithoutProgressTimesOut(t *testing.T) {
	const forever = 1000 * time.Hour
	for name, c := range map[string]struct {
		open, produce, write, sync, cancel time.Duration
		want                               error
		blocks                             int
	}{
		"slow disk":    {write: 100 * time.Second, blocks: 100},
		"slow source":  {produce: time.Hour, blocks: 100},
		"long fsync":   {sync: time.Hour, blocks: 100},
		"hung open":    {open: forever, want: stall.ErrHung},
		"hung write":   {write: forever, want: stall.ErrHung, blocks: 1},
		"hung fsync":   {sync: forever, want: stall.ErrHung, blocks: 100},
		"hung, cancel": {write: forever, cancel: time.Second, want: context.Canceled, blocks: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.cancel != 0 {
					time.AfterFunc(c.cancel, cancel)
				}
				blocks := 0
				produce := func(w io.Writer) error {
					for block := make([]byte, 1<<20); blocks < 100; blocks++ {
						<-time.After(c.produce)
						if _, err := w.Write(block); err != nil {
							return err
						}
					}
					return nil
				}
				returned := make(chan struct{})
				err := stall.Write(ctx, name, func(p *stall.Progress) error {
					defer close(returned)
					<-time.After(c.open)
					err := p.Stream(disk(c.write), produce)
					<-time.After(c.sync)
					return err
				})
				if c.want != nil { // the caller has not waited for the call, and cannot repeat it yet
					wantError(t, stall.Within(t.Context(), name, time.Second, func() error { return nil }), stall.ErrHung)
				}
				<-returned
				wantError(t, err, c.want)
				if blocks != c.blocks {
					t.Errorf("%d blocks were written, want %d", blocks, c.blocks)
				}
			})
		})
	}
}

func TestAProgramRunsUntilItIsCancelledAndMayCleanUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		killed := errors.New("killed")
		run := func() error {
			<-ctx.Done()
			<-time.After(time.Second)
			return killed
		}
		wantError(t, stall.Program(ctx, "./program", run), killed)
		wantError(t, stall.Program(ctx, "./program", run), context.DeadlineExceeded)
	})
}
