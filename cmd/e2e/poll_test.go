package e2e_test

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// eventually polls until try succeeds, and fails the test with its last error. A busy machine must not fail a test, so within is only
// the least time that it waits.
func eventually(t testing.TB, within time.Duration, what string, try func() error) {
	t.Helper()
	harness.Eventually(t, max(within, leastPatience), what, try)
}

// patiently is eventually for a caller that handles the error.
func patiently(within time.Duration, try func() error) error {
	return harness.Poll(context.Background(), max(within, leastPatience), "waiting", func(context.Context) error { return try() })
}

const leastPatience = time.Minute
