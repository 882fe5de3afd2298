//go:build !cgo || !linux

package bootclock

import "github.com/conclave-vault/conclave/cluster/lease"

// New returns the clock that also runs while the machine sleeps; nil where there is none.
func New() lease.Clock { return lease.BootTime() }
