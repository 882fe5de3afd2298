package alert

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

// KeyDamaged and IntegrityFailed report what the guard of one node has found.
const KeyDamaged, IntegrityFailed = "key-damaged", "integrity-failed"

// DamagedVersion is a stored key version that a node cannot open.
type DamagedVersion struct {
	Key     fsm.KeyName
	Version fsm.Version
}

func damagedVersions(f Facts) (all []calendar.Entry) {
	for _, d := range f.Damaged {
		all = append(all, calendar.Entry{Kind: calendar.Condition, Name: string(d.Key), Version: d.Version})
	}
	return all
}

func versionLabel(e calendar.Entry) string { return fmt.Sprintf("%s version %d", e.Name, e.Version) }
