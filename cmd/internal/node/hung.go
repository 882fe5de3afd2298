package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/token"
)

const (
	// hungPoll is how often the node checks its token, and asks again whether it may exit.
	hungPoll = 5 * time.Second
	// exitAfter counts from when the token reports a hung call, which is two minutes after the call began. The total is the five minutes
	// that a start may take, because reconnecting to a slow device takes as long.
	exitAfter = 3 * time.Minute
	// hungStopTime is how long each part gets to stop while a call hangs. The API needs up to 5 s to let its calls finish.
	hungStopTime = 6 * time.Second
)

// errModuleHung has no kind, so the exit code is 1, on which supervisors restart the process.
var errModuleHung = errors.New("a call into the PKCS #11 module has not returned for 5 minutes; " +
	"exiting so that the supervisor restarts the node")

// watchModule ends the node when a call into its PKCS #11 module has hung for too long, as soon as the cluster can do without it. A call
// into C cannot be cancelled, so only a new process can use the device again.
func (n *node) watchModule(ctx context.Context) error {
	tick := time.NewTicker(hungPoll)
	defer tick.Stop()
	var deadline time.Time
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case !token.Hung(n.token):
			deadline = time.Time{}
			n.hung.Store(nil)
		case deadline.IsZero():
			deadline = time.Now().Add(exitAfter)
			n.reportHung(fmt.Sprintf("the node exits at %s if the cluster can do without it", deadline.UTC().Format("15:04:05 MST")))
		case !time.Now().Before(deadline):
			if err := n.mayExit(ctx); err != nil && ctx.Err() == nil {
				n.reportHung("the node does not exit, because " + err.Error())
			} else if err == nil && token.Hung(n.token) { // the call may have returned while the others were asked
				n.fail(errModuleHung)
			}
		}
	}
}

func (n *node) mayExit(ctx context.Context) error {
	if n.cfg.HSM.PIN.Prompt {
		return errors.New("somebody must type its PIN at a start")
	}
	return n.vault.Seal.CheckMayExit(ctx)
}

// reportHung sets the text of the alert, and logs it if it has changed.
func (n *node) reportHung(next string) {
	text := "a call into the PKCS #11 module has not returned; " + next
	if before := n.hung.Swap(&text); before == nil || *before != text {
		n.log.Error("a call into the PKCS #11 module has not returned; check the device and its connection", "next", next)
	}
}

// stopLimit bounds the wait for one part to stop while a call hangs: the part may have made that call. The parts after it must still stop,
// to write the usage log and to hand over the leadership.
func (n *node) stopLimit() <-chan time.Time {
	if n.hung.Load() == nil {
		return nil
	}
	return time.After(hungStopTime)
}
