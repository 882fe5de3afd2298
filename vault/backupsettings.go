package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// kindSettings is the kind of the node-to-node request that asks a node for those of its settings that may be included in a backup.
const kindSettings = "settings"

// maxSettingsBytes limits the size of one node's settings in a backup, so that a faulty node cannot make the backup's manifest too large to
// be read. Real settings are far smaller.
const maxSettingsBytes = 64 << 10

// offerSettings registers the handler that returns this node's settings to any node that is writing a backup.
func (b *Backups) offerSettings(own backup.Settings) {
	control.Handle(b.plane, kindSettings, func(context.Context, struct{}) (backup.Settings, error) { return own, nil })
}

// collectSettings asks every node for its settings, to include them in a backup. It leaves out the nodes that are down,
// because a backup must not depend on them.
func (b *Backups) collectSettings(ctx context.Context, s *fsm.State) map[fsm.NodeID]backup.Settings {
	type answer struct {
		node     fsm.NodeID
		settings backup.Settings
		err      error
	}
	answers := control.AskAll(ctx, b.plane, s, func(ctx context.Context, n fsm.Node) answer {
		settings, err := control.Ask[backup.Settings](ctx, b.plane, n.ID, kindSettings, struct{}{})
		return answer{n.ID, settings, err}
	})
	all := map[fsm.NodeID]backup.Settings{}
	for _, a := range answers {
		size := 0
		for name, value := range a.settings {
			size += len(name) + len(value)
		}
		if a.err == nil && size > 0 && size <= maxSettingsBytes {
			all[a.node] = a.settings
		}
	}
	return all
}
