package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// kindSettings asks a node for the settings that a backup may hold.
const kindSettings = "settings"

// maxSettingsBytes is far above any real node's settings. It keeps a faulty node from making the manifest too large to be read.
const maxSettingsBytes = 64 << 10

// offerSettings gives this node's settings to every node that writes a backup.
func (b *Backups) offerSettings(own backup.Settings) {
	control.Handle(b.plane, kindSettings, func(context.Context, struct{}) (backup.Settings, error) { return own, nil })
}

// collectSettings leaves out the nodes that are down or run an older release, because a backup must not depend on them.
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
