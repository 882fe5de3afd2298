package recovery

import (
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// SettingsReviewed reports how this node's settings compare with those in the backup.
type SettingsReviewed struct{ savedsettings.Review }

// SettingsUnreadable reports that the backup's settings cannot be read. The restore continues without them.
type SettingsUnreadable struct{ Err error }

func (SettingsReviewed) event()   {}
func (SettingsUnreadable) event() {}

func (r *Restoration) savedSettings(content *backup.Content) savedsettings.Record {
	nodes, err := content.Settings()
	if err != nil {
		r.tell.of(SettingsUnreadable{err})
	}
	return savedsettings.Record{Nodes: nodes, Writer: r.file.Manifest().Node, Restored: time.Now()}
}

// restoreSettings runs before the node becomes a member, so that a restore which is interrupted repeats it.
func (r *Restoration) restoreSettings(content *backup.Content) error {
	record := r.savedSettings(content)
	if err := record.Keep(r.cfg.DataDir); err != nil {
		return err
	}
	r.tell.of(SettingsReviewed{record.Review(r.cfg, r.SettingsFile)})
	return nil
}
