package control

import (
	"context"
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Retry says whether another node may succeed where one has failed. Nodes, clients and the rotation of the master key all decide by it.
type Retry uint8

const (
	// Final means that every node would give this error.
	Final Retry = iota
	// TimedOut means that the node has not answered in time, for no known cause.
	TimedOut
	// NotNow means that the node cannot do any such work at present.
	NotNow
	// NotThisKey means that the node cannot do it with this key. It may still work with other keys.
	NotThisKey
)

// unnamed marks an error that does not keep its meaning across nodes.
const unnamed = ""

// errOfThisNode is the sentinel of the errors that NodeError makes.
var errOfThisNode = errors.New("this node cannot do it now")

// named has the causes of errors, with each one before the more general ones that it wraps. Names are append-only, because nodes of two
// releases exchange them, and clients get them.
var named = []struct {
	name  string
	err   error
	retry Retry
}{
	{"invalid", ErrInvalid, Final},
	{"not-leader", ErrNotLeader, NotNow},
	{"outcome-unknown", ErrOutcomeUnknown, NotNow},
	{"unavailable", ErrUnavailable, NotNow},
	{"ceremony", ErrCeremony, Final},
	{"no-ceremony", ErrNoCeremony, Final},
	{"share", ErrShare, Final},
	{"uninitialised", ErrUninitialised, Final},
	{"sealed", hsm.ErrSealed, NotNow},
	{"unauthenticated", policy.ErrUnauthenticated, Final},
	{"denied", policy.ErrDenied, Final},
	{"reconnect", policy.ErrReconnect, NotNow}, // this connection ends
	{"not-found", guard.ErrNotFound, Final},
	{"token", ErrToken, Final},
	{"clock", ErrClock, NotNow}, // another node may lead by then
	{"deadline", context.DeadlineExceeded, TimedOut},
	{"canceled", context.Canceled, Final},
	{"input", hsm.ErrInput, Final},
	{"unsupported", hsm.ErrUnsupported, NotThisKey},
	{"key-state", guard.ErrKeyState, Final},
	{"needs-approval", guard.ErrNeedsApproval, Final},
	{"no-lease", guard.ErrNoLease, NotNow},
	{"fenced", guard.ErrFenced, NotNow},
	{"disk", ErrDisk, Final},
	{"bug", ErrBug, Final},
	{"material", hsm.ErrMaterial, NotThisKey},
	{"wrapped-key", hsm.ErrWrappedKey, NotThisKey}, // another node may have an intact record, or an HSM that accepts the key
	{"integrity", hsm.ErrIntegrity, NotNow},
	{"cannot-ask", guard.ErrUnavailable, NotNow},
	{"import-keys", ErrImportKeys, NotNow},
	{"not-enrolled", ErrNotEnrolled, NotNow},
	{"wrong-key", guard.ErrWrongKey, Final},
	{unnamed, hsm.ErrBusy, NotNow}, // it has the name of the next row, which older nodes know; see fault.Busy
	{"device", hsm.ErrDevice, NotThisKey},
	{"device-closed", hsm.ErrClosed, NotNow}, // this node is stopping
	{"dropped", hsm.ErrHandle, NotThisKey},
	{"usage-full", usage.ErrFull, NotNow},
	{"not-forwarded", guard.ErrNotForwarded, NotNow},
	{"state-damaged", fsm.ErrDamaged, NotNow},
	{"level-too-low", ErrLevelTooLow, NotNow},
	{unnamed, hsm.ErrLost, NotNow},
	{unnamed, guard.ErrRulesChanged, NotNow},
	{unnamed, usage.ErrClosed, NotNow}, // this node is stopping, or its disk has failed
	{unnamed, ErrBehind, NotNow},
	{unnamed, ErrNotMember, NotNow},
	{unnamed, ErrRemoved, NotNow},
	{unnamed, errOfThisNode, NotNow},
}

// NodeError returns a new sentinel whose Retry is NotNow. It is for the packages that import this one, which the table cannot name.
func NodeError(text string) error { return &carried{errOfThisNode, text} }

// NameOf returns the identifier by which other nodes and clients know an error's cause, or "".
func NameOf(err error) string {
	for _, n := range named {
		if n.name != unnamed && errors.Is(err, n.err) {
			return n.name
		}
	}
	return unnamed
}

// RetryOf returns the Retry of an error's first cause that is not Final. A timeout counts only if the error has no other such cause.
func RetryOf(err error) Retry {
	found := Final
	for _, n := range named {
		if n.retry > found && found <= TimedOut && errors.Is(err, n.err) {
			found = n.retry
		}
	}
	return found
}

// TryAnother reports whether another node may succeed.
func TryAnother(err error) bool { return RetryOf(err) != Final }
