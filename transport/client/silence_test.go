package client_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func saysNothing(ctx context.Context, _ proto.Message) (proto.Message, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestADeadlineShorterThanAnAttemptGetsPastASilentNode(t *testing.T) {
	t.Parallel() // it waits
	home := found(t)
	mute := listen(t, "127.0.0.1:0") // it never finishes a handshake
	defer func() { _ = mute.Close() }()
	for _, first := range []string{mute.Addr().String(), serve(t, home, saysNothing).Addr} {
		c := connect(home, nil, first, serve(t, home, signs("n2")).Addr)
		sign := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := c.Sign(ctx, &vaultpb.SignRequest{Name: "k"})
			return err
		}
		if err := sign(100 * time.Millisecond); kind.Of(err) != kind.Deadline {
			t.Fatalf("the first call: %v", err)
		}
		if err := sign(2 * time.Second); err != nil {
			t.Errorf("the second call: %v", err)
		}
	}
}

func TestASilentNodeIsTriedLast(t *testing.T) {
	t.Parallel() // it waits
	home, dir := found(t), filepath.Join(t.TempDir(), "silent")
	n1, n2, n3 := serve(t, home, saysNothing), serve(t, home, signs("n2")), serve(t, home, signs("n3"))
	process := func() *client.Client {
		return connect(home, func(cfg *client.Config) { cfg.AttemptTimeout, cfg.SilenceDir = time.Second, dir }, n1.Addr, n2.Addr, n3.Addr)
	}
	want := func(when string, c *client.Client, node string) {
		t.Helper()
		if got := signer(t, c); got != node {
			t.Fatalf("%s: signed by %s, want %s", when, got, node)
		}
	}
	refuses := says(nil, kind.New(kind.Unavailable, "no lease", nil))

	c := process()
	want("at first", c, "n2")
	n1.become(signs("n1")) // so that the answer shows whether it was asked
	want("in the next process", process(), "n2")
	n2.become(refuses)
	want("when the next node fails too", c, "n3")

	notes, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(notes) != 1 {
		t.Fatalf("a refusal is not silence, but the notes are %q: %v", notes, err)
	}
	date := func(age time.Duration) {
		t.Helper()
		if err := os.Chtimes(notes[0], time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	date(6 * time.Minute)
	expired := process()
	date(-time.Hour)
	future := process()
	date(0)
	fresh := process()
	want("after five minutes", expired, "n1")
	want("after the clock was set back", future, "n1")
	want("after it has answered", process(), "n1")
	n3.become(refuses)
	want("when no other node serves", fresh, "n1")
}

// slowLog counts records, and takes a while for each, as a busy terminal does.
type slowLog struct {
	slog.Handler
	begun   func()
	written atomic.Int32
}

func (l *slowLog) Enabled(_ context.Context, level slog.Level) bool { return level == slog.LevelInfo }

func (l *slowLog) Handle(context.Context, slog.Record) error {
	l.begun()
	time.Sleep(200 * time.Millisecond)
	l.written.Add(1)
	return nil
}

// A line that came later would stand in the middle of what the caller prints next.
func TestTheNoticeOfASlowCallIsWrittenBeforeTheCallReturns(t *testing.T) {
	t.Parallel() // it waits
	home := found(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := &slowLog{begun: cancel}
	c := connect(home, func(cfg *client.Config) { cfg.Logger = slog.New(log) }, serve(t, home, saysNothing).Addr)
	if _, err := c.Sign(ctx, &vaultpb.SignRequest{Name: "k"}); !errors.Is(err, context.Canceled) {
		t.Fatalf("the call: %v", err)
	}
	if n := log.written.Load(); n != 1 {
		t.Errorf("%d notices were written when the call returned, want 1", n)
	}
}

func TestACallThatEndsAsItBecomesSlowGivesNoNotice(t *testing.T) {
	t.Parallel() // it waits
	home := found(t)
	log := &slowLog{begun: func() { t.Error("a call that has ended is reported as waiting") }}
	c := connect(home, func(cfg *client.Config) { cfg.Logger = slog.New(log) }, serve(t, home, saysNothing).Addr)
	var calls sync.WaitGroup
	for range 50 { // the deadline and the notice are due at the same time
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), client.SlowCall)
			defer cancel()
			if _, err := c.ListKeys(ctx, &vaultpb.ListKeysRequest{}); kind.Of(err) != kind.Deadline {
				t.Errorf("the call: %v", err)
			}
		})
	}
	calls.Wait()
}
