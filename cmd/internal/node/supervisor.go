package node

import (
	"context"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// showStatus keeps the status line of "systemctl status" current, until ctx ends. During a ceremony, the person at this machine reads
// the verification words from it.
func (n *node) showStatus(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for shown := ""; ; {
		status := "sealed"
		if n.vault.Seal.Holds() {
			status = "unsealed"
		}
		if words := n.health.Words(); len(words) > 0 {
			status += "; verification words: " + strings.Join(words, "; ")
		}
		if status != shown {
			if sent, err := daemon.SdNotify(false, "STATUS="+status); sent {
				shown = status
			} else if err == nil { // systemd did not start this process
				tick.Stop()
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
