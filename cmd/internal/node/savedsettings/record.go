package savedsettings

import (
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

const (
	// recordLife is long enough to buy machines. A node that is replaced years later must not get the lost cluster's settings.
	recordLife = 90 * 24 * time.Hour
	// maxRecord leaves room for the rest of the reply to a joining node.
	maxRecord = cluster.MaxJoinBytes / 2
)

// Record is what a restore has learnt of the lost nodes' settings.
type Record struct {
	// Nodes is empty if the backup had no settings.
	Nodes map[fsm.NodeID]backup.Settings `json:"nodes"`
	// Writer wrote the backup. Its settings stand in for those of a node that the backup does not know.
	Writer fsm.NodeID `json:"writer"`
	// Restored is the time of the restore.
	Restored time.Time `json:"restored"`
}

// Keep writes the record into a data directory, for the nodes that join through this one.
func (r Record) Keep(dataDir string) error {
	text, err := json.Marshal(r)
	if len(text) > maxRecord {
		r.Nodes = map[fsm.NodeID]backup.Settings{r.Writer: r.Nodes[r.Writer]}
		text, err = json.Marshal(r)
	}
	if err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dataDir, datadir.SavedSettingsFile), text)
}

// Kept returns the encoded record of a recent restore, or nil. A record is only advice, so one that cannot be read counts as absent.
func Kept(dataDir string, now time.Time) []byte {
	text, err := textfile.Read(filepath.Join(dataDir, datadir.SavedSettingsFile), maxRecord)
	if r := Parse(text); err != nil || r == nil || now.Sub(r.Restored) > recordLife {
		return nil
	}
	return text
}

// Parse decodes the result of Kept. It returns nil if that is no record.
func Parse(text []byte) *Record {
	var r Record
	if json.Unmarshal(text, &r) != nil {
		return nil
	}
	return &r
}
