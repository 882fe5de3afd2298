package node

import (
	"context"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// announceEvents tells the receivers of events of misuse until ctx ends.
func (n *node) announceEvents(ctx context.Context) error {
	fresh := freshness{node: n}
	var checked uint64 // the index of the last state that was current; an idle cluster need not ask its leader twice a second
	cfg := alert.AnnouncerConfig{File: filepath.Join(n.cfg.DataDir, datadir.AnnouncedFile), Logger: n.log, State: func() *fsm.State {
		s := n.replica.State()
		if s.Applied() != checked {
			if !fresh.check(ctx) {
				return nil
			}
			s = n.replica.State()
			checked = s.Applied()
		}
		if !s.Initialised() || n.replica.Complete(s) != nil {
			return nil
		}
		return s
	}}
	if len(n.feeds) > 0 {
		cfg.Record = n.recordEvent
	}
	return alert.NewAnnouncer(cfg).Run(ctx)
}

// recordEvent puts a message into the usage log, as recordAlert does. No call of the API lists such records.
func (n *node) recordEvent(ctx context.Context, m alert.Message, raised bool) bool {
	action := feed.Cleared
	if raised {
		action = feed.Raised
	}
	durable := n.usage.AppendAlert(action, m.What, usage.Alert{
		Name: string(m.Kind), Severity: m.Severity(), ID: n.cfg.Node + "/" + string(m.Kind) + "/" + m.ID, Why: m.Why(), Next: m.Next(),
	})
	if durable == nil {
		return false
	}
	select {
	case <-durable:
	case <-ctx.Done(): // the usage log ends later, and writes what it has
	}
	return true
}
