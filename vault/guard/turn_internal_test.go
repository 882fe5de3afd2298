package guard

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestATurnHasOneHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var one turn
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		for _, when := range []string{"before the first waiter", "after it"} {
			if !one.try() {
				t.Fatalf("%s: a free turn was refused", when)
			}
			if one.try() || !errors.Is(one.take(gone), context.Canceled) {
				t.Fatalf("%s: a held turn was taken", when)
			}
			taken := make(chan error, 1)
			go func() { taken <- one.take(t.Context()) }()
			if synctest.Wait(); len(taken) > 0 {
				t.Fatalf("%s: take did not wait", when)
			}
			if one.unlock(); one.try() || <-taken != nil {
				t.Fatalf("%s: the waiter was not next", when)
			}
			one.unlock()
		}
	})
}
