package harness

import (
	"context"
	"fmt"
	"time"
)

// Poll calls try until it returns nil, and at least once. If the time limit or ctx expires first, Poll returns try's last error, with
// what as its prefix. The context that try receives expires with the limit.
//
// The pauses grow with the wait, because an attempt often starts a process and takes CPU time from what is being waited for.
func Poll(ctx context.Context, within time.Duration, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(pause*3/2, 200*time.Millisecond) {
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("%s: not within %s: %w", what, within, err)
		}
	}
}

// Test is the part of testing.TB that Eventually needs.
type Test interface {
	Helper()
	Fatal(args ...any)
}

// Eventually is Poll for tests: it fails the test with try's last error. It does not use the test's context, so it also works in a
// cleanup function.
func Eventually(t Test, within time.Duration, what string, try func() error) {
	t.Helper()
	if err := Poll(context.Background(), within, what, func(context.Context) error { return try() }); err != nil {
		t.Fatal(err)
	}
}
