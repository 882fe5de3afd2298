package doctor

import (
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// selfCheckTimeout is shorter than the time for which nodes wait for each other's status, so that a hung mount does not make a node
// look unreachable.
const selfCheckTimeout = time.Second

// These name the checks of where a node keeps its files.
const (
	dataStorageName    = "data storage"
	pinStorageName     = "PIN storage"
	backupStorageName  = "backup storage"
	archiveStorageName = "archive storage"
)

// SelfCheck returns the function with which a running node checks its own machine and settings for doctor --production.
// The function returns nothing if the checks do not finish in time.
func SelfCheck(cfg config.Config) func() []members.HostCheck {
	return bounded(func() []Result { return (&checkup{host: thisHost(), cfg: cfg}).self() })
}

// bounded stops waiting for checks that hang. A call to a file system cannot be cancelled, so later callers share the one in progress.
func bounded(check func() []Result) func() []members.HostCheck {
	var running singleflight.Group
	return func() (all []members.HostCheck) {
		select {
		case done := <-running.DoChan("", func() (any, error) { return check(), nil }):
			results, _ := done.Val.([]Result)
			for _, r := range results {
				all = append(all, members.HostCheck{Name: r.Name, Status: string(r.Status), Found: r.Found, Advice: r.Advice})
			}
		case <-time.After(selfCheckTimeout):
		}
		return all
	}
}
