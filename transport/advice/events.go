package advice

import (
	"cmp"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// Event holds the facts of an alert about misuse.
type Event struct {
	ID      string
	Summary string // what happened, without names: "a decoy key was touched"
	Who     string // the caller's name, or a phrase if Actor is empty
	Actor   fsm.Actor
	Key     fsm.KeyName // empty if no existing key was named, or if the event stands for many keys
	Version fsm.Version // 0 if the event is not about one version
	Remedy  alert.Remedy

	Count       uint64
	First, Last time.Time

	// These describe the latest attempt. Cause may quote users' text.
	Action, Credential, Address, Cause string
}

// EventOf returns the facts of an alert about misuse, or nil if the alert is a condition. If the event has no cause of
// its own, Cause has the alert's whole sentence.
func EventOf(a *vaultpb.Alert) *Event {
	e := a.GetEvent()
	if e == nil {
		return nil
	}
	m := &fsm.Misuse{
		Kind: fsm.MisuseKind(a.GetName()), Who: fsm.Actor(e.GetActor()), Key: fsm.KeyName(e.GetKey()), Folded: e.GetFolded(),
	}
	return &Event{
		ID: e.GetId(), Summary: alert.EventRuleOf(m.Kind).What, Who: alert.Caller(m), Actor: m.Who, Key: m.Key,
		Version: fsm.Version(e.GetVersion()), Remedy: alert.RemedyOf(m),
		Count: e.GetCount(), First: timeOf(a.GetSince()), Last: timeOf(e.GetLastAt()),
		Action: e.GetAction(), Credential: e.GetCredential(), Address: e.GetAddress(), Cause: cmp.Or(e.GetCause(), a.GetWhat()),
	}
}
