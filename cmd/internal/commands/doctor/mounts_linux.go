package doctor

import (
	"context"
	"os"
	"os/exec"
	"sync"

	"github.com/conclave-vault/conclave/internal/stall"
)

const hungAdvice = "restore the mount, or detach it with umount -f: conclave help monitoring"

// findHungPaths waits for all configured paths at the same time. The checks of those that hang then fail at once,
// instead of each waiting for its own deadline.
func (c *checkup) findHungPaths(ctx context.Context) {
	var probes sync.WaitGroup
	for _, path := range c.cfg.ExternalPaths() {
		probes.Go(func() { _, _ = stall.Read(ctx, path, os.Stat) })
	}
	probes.Wait()
}

// unlessHung runs a check of a configured path. The check must not change the checkup, because it may be abandoned.
func unlessHung(name, path string, check func() Result) Result {
	result, err := stall.Read(context.Background(), path, func(string) (Result, error) { return check(), nil })
	if err != nil {
		return fail(name, err.Error(), hungAdvice)
	}
	return result
}

func findProgram(name string) error {
	_, err := stall.Read(context.Background(), name, exec.LookPath)
	return err
}
