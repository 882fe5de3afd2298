package recovery

import (
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Begun is the result of a recovery: the state with which the new epoch has begun, and the request that the custodians signed.
type Begun struct {
	State   *fsm.State
	Request epoch.Request
}

// Progress receives events in the caller's goroutine, as they happen. It may be nil.
type Progress func(Event)

func (p Progress) of(e Event) {
	if p != nil {
		p(e)
	}
}

// Event is a Reply, or one of the types below.
type Event interface{ event() }

// MadePIN reports that the PIN file of the new node's token was missing, and was created.
type MadePIN struct{ Config config.Config }

// Extent reports how far a survivor's state reaches, in the terms in which backups are compared.
type Extent struct {
	Epoch  uint32
	Events uint64
	Until  time.Time
	// BackupDir is the only folder with which the state is compared. It is empty if the node has none.
	BackupDir string
}

// WitnessPromoted reports that the survivor is a witness, and will be an ordinary node in the new epoch.
type WitnessPromoted struct{}

func (Extent) event()          {}
func (WitnessPromoted) event() {}

// Waiting reports a wait for the leases of nodes that may only be cut off.
type Waiting struct{ For time.Duration }

// Gap reports later logs that begin after the backup ends, so that all keys will be held.
type Gap struct {
	Err    error // matches ErrGap
	Advice string
}

// Replayed reports the outcome of replaying a restriction that came after the backup.
type Replayed fsm.Replayed

// Raised reports that the restored cluster was raised to the feature level of the lost one.
type Raised struct{ Level uint32 }

// LostChanges has the events of the changes that the restored cluster lacks.
type LostChanges []fsm.Event

// OnlyRestrictions reports a file that cannot show which other changes were made after a time.
type OnlyRestrictions struct {
	Path  string
	After time.Time
}

// AddedAccess has the events of an increment or a replay that may have given access.
type AddedAccess []fsm.Event

// AlertsLost reports that the restored cluster knows of no misuse after a time.
type AlertsLost struct{ After time.Time }

func (AlertsLost) event()       {}
func (Raised) event()           {}
func (LostChanges) event()      {}
func (OnlyRestrictions) event() {}
func (AddedAccess) event()      {}

// NoIncrement reports that the keys made after a time are not restored, if there are any.
type NoIncrement struct {
	Path  string // where it would be
	After time.Time
}

// KeysMissing reports that a later file knows of key material which the backup and its increment lack.
type KeysMissing struct {
	Log, Increment string
	Stale          bool // an increment was read, but an older one
	After          time.Time
}

// Outdated reports a file of restrictions that belongs to an earlier backup, and adds nothing to this one.
type Outdated struct{ Path string }

// RestrictionsSkipped reports a file of restrictions that belongs to a later backup, and cannot be replayed on this one.
type RestrictionsSkipped struct{ Path string }

func (RestrictionsSkipped) event() {}

// OlderLog reports a log that ends before the backup, and is skipped.
type OlderLog struct{ Path string }

// SetAside reports that an earlier request was renamed, to make room for the new one.
type SetAside struct{ From, To string }

// Lost names the keys that are missing.
type Lost []LostKey

// Recounted reports the signatures of a wallet that came after the backup.
type Recounted fsm.Recounted

// KeysTried reports how many keys have been tried so far.
type KeysTried struct{ Done, All int }

// DeviceKeepsKeys reports that a rehearsal could not wipe the keys that open the answers, because they are on a device.
type DeviceKeepsKeys struct{}

// ClassicalMaster reports that the restored cluster will have a master key that is not post-quantum.
type ClassicalMaster struct{}

// PartialLogKey reports a recovered log key that opens only the records from before the master key became post-quantum.
type PartialLogKey struct{ Path string }

func (ClassicalMaster) event() {}
func (PartialLogKey) event()   {}
func (Reply) event()           {}
func (MadePIN) event()         {}
func (Waiting) event()         {}
func (Gap) event()             {}
func (Replayed) event()        {}
func (NoIncrement) event()     {}
func (KeysMissing) event()     {}
func (Outdated) event()        {}
func (OlderLog) event()        {}
func (SetAside) event()        {}
func (Lost) event()            {}
func (Recounted) event()       {}
func (Unusable) event()        {}
func (KeysTried) event()       {}
func (DeviceKeepsKeys) event() {}
