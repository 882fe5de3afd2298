// Package dependence names the reasons why a key version may still be needed. Nodes and clients share these names.
package dependence

import (
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// LedgerSkew is how much later than other records the ledger may date the same call, because they read the clock at different moments.
const LedgerSkew = time.Minute

// Asked is the action of a caller who had the right, and was refused because of the version's state. It is no use.
const Asked = fsm.Action(fsm.BecauseAsked)

// Unreached is the cause of a version that the retirement of a folder covers, but has ended without signing off.
const Unreached fsm.FateCause = "unreached"

// Writes are the operations whose results only the same version's secret opens or verifies. A rewrap is recorded as an
// encryption by the version that it moves the value to.
var Writes = []fsm.Action{fsm.OpEncrypt, fsm.OpDataKey, fsm.OpEncryptPublic, fsm.OpEncapsulate, fsm.OpMAC}

// Obstacle is a reason not to retire a version without looking at it. The API shows the values.
type Obstacle string

// The obstacles.
const (
	Current       Obstacle = "current"  // it is the primary version, a coming one, or the one with which a CA issues
	Reserved      Obstacle = "reserved" // the key is one of the cluster's own
	Kept          Obstacle = "kept"     // see fsm.Keep
	Retiring      Obstacle = "retiring" // the retirement of its folder has given it a date
	Used          Obstacle = "used"
	New           Obstacle = "new" // it is younger than the time for which it must be idle
	Gap           Obstacle = "gap"
	Certificates  Obstacle = "certificates"
	CloudCopy     Obstacle = "cloud-copy"
	ObjectClients Obstacle = "object-clients"
	TangBindings  Obstacle = "tang-bindings"
	WalletFunds   Obstacle = "wallet-funds"
)

// OfKind returns what needs keys of a kind without calling, or "". No record says when such a need ends.
func OfKind(kind *fsm.KeyKind) Obstacle {
	switch {
	case kind.HasFetchableSecret():
		return ObjectClients
	case kind.Allows(fsm.OpTangRecover):
		return TangBindings
	case kind.Marks.Wallet:
		return WalletFunds
	}
	return ""
}

// Subject is a key, one of its versions, or all keys of a class.
type Subject struct {
	Key     fsm.KeyName
	Version fsm.Version
	Below   fsm.Version // if set, only the earlier versions
	Class   string
}

// Narrowed returns what may lose some of its uses by a command, or the zero Subject.
func Narrowed(command fsm.Command) Subject {
	switch c := command.(type) {
	case fsm.ChangeKey:
		if c.Action.Deed().Has(fsm.Restricts) {
			return Subject{Key: c.Name, Version: c.Version}
		}
	case fsm.UpdateKey:
		if c.NeverExportable {
			return Subject{Key: c.Name}
		} else if c.DeactivateAt != nil && !c.DeactivateAt.IsZero() {
			return Subject{Key: c.Name, Version: c.Version}
		}
	case fsm.SetKeyClass, fsm.SetBudget, fsm.DestroyObject, fsm.RenameObject, fsm.SetTangNetworks:
		return Subject{Key: fsm.KeyOf(c)}
	case fsm.SignOff:
		return Subject{Key: c.Name, Version: c.Version, Below: c.Below}
	case fsm.UpdateClass:
		return Subject{Class: c.Class.Name}
	}
	return Subject{}
}
