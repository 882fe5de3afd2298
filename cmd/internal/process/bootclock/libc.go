//go:build cgo && linux

package bootclock

/*
#include <stdint.h>
#include <time.h>

static int64_t boot_nanoseconds(void) {
	struct timespec t;
	if (clock_gettime(CLOCK_BOOTTIME, &t) != 0) {
		return INT64_MAX; // no lease is valid at the end of time
	}
	return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}
*/
import "C"

import (
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// New returns the clock that also runs while the machine sleeps.
func New() lease.Clock { return libc{} }

type libc struct{}

// Now implements lease.Clock.
func (libc) Now() time.Duration { return time.Duration(C.boot_nanoseconds()) }
