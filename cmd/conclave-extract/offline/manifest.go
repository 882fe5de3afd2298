package offline

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// FeatureLevel is the highest level whose records this package knows. A later level may store keys in other ways.
const FeatureLevel = 7

// Manifest is what a backup, an increment or a file of restrictions says about itself. It is not encrypted.
type Manifest struct {
	Layout        int       `json:"conclave_backup"`
	Level         uint32    `json:"feature_level"`
	Cluster       string    `json:"cluster"`
	Epoch         uint32    `json:"epoch"`
	Time          time.Time `json:"time"` // of the last change
	Digest        string    `json:"state_digest"`
	Base          string    `json:"base_state_digest"`
	Checkpoint    string    `json:"log_checkpoint"`
	Since         uint64    `json:"restrictions_since"`
	MaterialUntil uint64    `json:"key_material_until"`
	Master        struct {
		Generation uint32 `json:"generation"`
		Threshold  int    `json:"threshold"`
		BackupKey  []byte `json:"backup_key"`
	} `json:"master"`
}

// IsBackup reports whether the file is a full backup, and not one of its companion files.
func (m Manifest) IsBackup() bool { return m.Since == 0 }

// HasState reports whether the file is a backup or an increment.
func (m Manifest) HasState() bool { return m.IsBackup() || m.Base != "" }

// Continues reports whether the file is an increment of the given backup.
func (m Manifest) Continues(backup Manifest) bool { return m.Base != "" && m.Base == backup.Digest }

// Position is how far a state reaches. Names and clocks say only when a file was written.
type Position struct {
	Epoch  uint32
	Events uint64 // of the lifecycle log
}

// Compare orders positions by epoch, and then by events.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Events, q.Events))
}

// String implements fmt.Stringer.
func (p Position) String() string { return fmt.Sprintf("epoch %d, %d events", p.Epoch, p.Events) }

// Position returns the position at which the file was written. The size of the log is the second line of its checkpoint.
func (m Manifest) Position() Position {
	_, rest, _ := strings.Cut(m.Checkpoint, "\n")
	line, _, _ := strings.Cut(rest, "\n")
	size, _ := strconv.ParseUint(line, 10, 64) // 0 only makes the file look stale
	return Position{m.Epoch, size}
}

// Evidence returns the position that a state must reach to have all the keys that the file has or records.
func (m Manifest) Evidence() Position {
	switch {
	case m.HasState():
		return m.Position()
	case m.MaterialUntil == 0:
		return Position{}
	}
	return Position{m.Epoch, m.MaterialUntil}
}
