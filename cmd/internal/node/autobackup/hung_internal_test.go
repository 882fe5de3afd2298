package autobackup

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
)

// silent is a destination that never answers.
type silent struct{ place }

func (silent) has(ctx context.Context, _ string) bool {
	<-ctx.Done()
	return true
}

func (silent) put(ctx context.Context, _ string, _ func(context.Context, io.Writer) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// staged is a node whose state the test advances.
type staged struct {
	Source
	state atomic.Pointer[fsm.State]
}

func (s *staged) State() *fsm.State { return s.state.Load() }

func TestAChangeIsLateWhileTheDestinationHangs(t *testing.T) {
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: t.TempDir(), Keep: 1})
	r.after(0)
	r.create("monday")
	r.look()
	from := &staged{Source: r.from}
	from.state.Store(r.from.State())
	r.create("tuesday")
	synctest.Test(t, func(t *testing.T) {
		s := NewSchedule(r.cfg, "n1", filepath.Join(t.TempDir(), "notes"), slog.New(slog.DiscardHandler))
		s.last = r.last
		s.now = r.now
		s.place = silent{}
		go func() { _ = s.Run(t.Context(), from) }() // synctest fails if it does not stop with the test
		synctest.Wait()
		if !s.Unsaved().IsZero() {
			t.Error("a change is late, although all are saved")
		}
		from.state.Store(r.from.State())
		<-time.After(2 * lookEvery)
		if s.Unsaved().IsZero() {
			t.Error("the new key is not reported as unsaved")
		}
	})
}
