package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const (
	// readyWait is how long a node with a loaded state delays its start for the cluster. It covers several elections.
	readyWait = time.Minute
	// catchUpWait is how long fetching or replaying the leader's state may postpone the beginning of readyWait.
	catchUpWait = 10 * time.Minute
	// openWait and loadWait bound the extensions of systemd's timeout for the HSM and for the state, so that a start
	// that hangs fails in the end.
	openWait, loadWait = 5 * time.Minute, time.Hour
	// extendEvery spaces those extensions. Each lasts for six periods, because loading can starve the process.
	extendEvery = 10 * time.Second
	// A node checks its readiness often while systemd waits, and afterwards only to update the status line.
	checkStarting, checkStarted = 250 * time.Millisecond, 5 * time.Second
)

// supervisor sends a message of sd_notify(3), and reports whether it was delivered. It is nil if nobody listens.
type supervisor func(message string) bool

func systemd() supervisor {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	return func(message string) bool {
		conn, err := net.Dial("unixgram", socket)
		if err != nil {
			return false
		}
		defer func() { _ = conn.Close() }()
		_ = conn.SetDeadline(time.Now().Add(time.Second)) // a full queue must not keep the node from stopping
		_, err = conn.Write([]byte(message))
		return err == nil
	}
}

// ReportWaiting tells systemd that the start is complete, although the node waits for someone to give it a cluster.
func ReportWaiting() {
	if notify := systemd(); notify != nil {
		notify("READY=1\nSTATUS=waiting for conclave init or a join token")
	}
}

// extendStart keeps the start from timing out, until stop is called or the limit has passed.
func (notify supervisor) extendStart(ctx context.Context, limit time.Duration) (stop func()) {
	if notify == nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	var extending sync.WaitGroup
	extending.Go(func() {
		for ctx.Err() == nil {
			notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (6 * extendEvery).Microseconds()))
			idle(ctx, extendEvery)
		}
	})
	return func() { cancel(); extending.Wait() }
}

// during runs steps of the start, and extends its timeout meanwhile.
func (notify supervisor) during(ctx context.Context, limit time.Duration, steps ...func(context.Context) error) error {
	defer notify.extendStart(ctx, limit)()
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func idle(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// showStatus reports the end of the start, and then keeps the status line of "systemctl status" current until ctx ends.
func (n *node) showStatus(ctx context.Context, notify supervisor) error {
	if notify == nil {
		<-ctx.Done()
		return nil
	}
	var shown string
	show := func(missing string) {
		if status := n.statusLine(missing); status != shown && notify("STATUS="+status) {
			shown = status
		}
	}
	stop := notify.extendStart(ctx, loadWait)
	missing := n.awaitReadiness(ctx, show)
	stop()
	if missing != "" && ctx.Err() == nil {
		n.log.Warn("started, but not ready; before you restart another node, run: conclave node can-restart", "why", missing)
	}
	wasUnsealed := false
	for reported, checked := false, time.Now(); ctx.Err() == nil; idle(ctx, time.Second) {
		reported = reported || notify("READY=1")
		if unsealed := n.vault.Seal.Holds(); missing != "" && (unsealed != wasUnsealed || time.Since(checked) >= checkStarted) {
			missing, checked, wasUnsealed = n.vault.Members.Readiness(ctx).Missing, time.Now(), unsealed
		}
		show(missing)
	}
	return nil
}

// awaitReadiness waits until the next node can restart, or until it gives up. It returns what is still missing.
func (n *node) awaitReadiness(ctx context.Context, show func(missing string)) string {
	for ctx.Err() == nil && errors.Is(n.cluster.Alive(ctx), cluster.ErrStopped) { // raft is restoring its snapshot
		idle(ctx, checkStarting)
	}
	var r members.Readiness
	for loaded, since := time.Now(), time.Now(); ctx.Err() == nil; idle(ctx, checkStarting) {
		r = n.vault.Members.Readiness(ctx)
		if r.CatchingUp && time.Since(loaded) < catchUpWait {
			since = time.Now()
		}
		show(r.Missing)
		if r.Missing == "" || r.NeedsPeople || time.Since(since) >= readyWait {
			break
		}
	}
	return r.Missing
}

// statusLine ends with the verification words, which the person at this machine reads out during a ceremony.
func (n *node) statusLine(missing string) string {
	status := "sealed"
	if n.vault.Seal.Holds() {
		status = "unsealed"
	}
	if missing != "" {
		status += "; not ready: " + quote.Line(missing)
	}
	if words := n.health.Words(); len(words) > 0 {
		status += "; verification words: " + strings.Join(words, "; ")
	}
	return status
}
