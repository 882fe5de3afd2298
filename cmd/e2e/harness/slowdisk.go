package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// SlowDisk delays each fsync of the process until restore is called. It needs strace, which also slows the other system calls a little,
// and root, because a node lets nobody else trace it.
func (p *Process) SlowDisk(ctx context.Context, delay time.Duration) (restore func(), err error) {
	const calls, patience = "fsync,fdatasync", 30 * time.Second
	inject := fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds())
	tracer, err := Start(exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+calls, "-e", inject, "-p", fmt.Sprint(p.Pid())))
	if err != nil {
		return nil, err
	}
	if err := tracer.Await(ctx, patience, "attached"); err != nil {
		tracer.Kill()
		return nil, err
	}
	return func() { _, _ = tracer.Stop(patience) }, nil // it has already exited if the process has
}
