package bootclock_test

import (
	"testing"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cmd/internal/process/bootclock"
)

func TestAReadingLiesBetweenTwoOfTheKernel(t *testing.T) {
	kernel, clock := lease.BootTime(), bootclock.New()
	if before, got, after := kernel.Now(), clock.Now(), kernel.Now(); got < before || got > after {
		t.Errorf("read %v, want from %v to %v", got, before, after)
	}
}
