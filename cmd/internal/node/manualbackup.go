package node

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// noteManualBackup records the state that a client has saved through this node.
func (n *node) noteManualBackup(saved *fsm.State) {
	text, err := json.Marshal(alert.ManualBackup{Index: saved.Applied(), Time: saved.Time()})
	if err == nil {
		err = wholefile.Replace(filepath.Join(n.cfg.DataDir, datadir.BackedUpFile), text)
	}
	if err != nil {
		n.log.Warn("the backup is not noted, so the alert backup-never may stay", "err", err)
	}
}

// lastManualBackup treats a record that cannot be read as no backup, so that the alert errs towards asking for one.
func (n *node) lastManualBackup() alert.ManualBackup {
	var last alert.ManualBackup
	text, err := os.ReadFile(filepath.Join(n.cfg.DataDir, datadir.BackedUpFile))
	if err != nil || json.Unmarshal(text, &last) != nil {
		return alert.ManualBackup{}
	}
	return last
}
