//go:build !linux

package doctor

import (
	"context"
	"time"
)

// host has what the checks of a client need. The checks of a node are in files that are compiled only for Linux.
type host struct {
	now      func() time.Time
	patience time.Duration
}

func thisHost() host { return host{now: time.Now, patience: callTimeout} }

func (*checkup) node(context.Context) []Result {
	return []Result{fail("operating system", "a node needs Linux", "run this on the node's machine, or without --config and CONCLAVE_CONFIG")}
}

func (*checkup) backups() Result { return absent(backupsName, "a node needs Linux") }

func (*checkup) self() []Result { return nil }
