package fsm

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file has the commands that retire the old versions of a folder with one decision, and that cancel this.
//
// RetireVersions only records the decision, because a folder can have any number of keys. The leader then applies it to a few keys in each
// entry (retirementsteps.go), and the record ends when the last key is reached. retirementchoice.go decides which versions it covers. Each
// of those gets a sign-off that carries the dates, so the schedule stays a function of a key and its class, and whatever withdraws a
// sign-off also ends the retirement of that version.

// The actions of a folder's retirement.
const (
	ActionRetire           Action = "key.retire"
	ActionCancelRetirement Action = "key.cancel-retirement"

	actionContinueRetirement Action = "key.continue-retirement"
)

const (
	// maxRetirements limits the retirements in progress, their cancellations, and the ended ones. Each takes seconds or minutes.
	maxRetirements = 32
	// maxRetiredAlgorithms is more than there are algorithms.
	maxRetiredAlgorithms = 64
	// maxCallerGroups limits CallerFacts.Groups, in bytes, so that the command fits into a request for approval.
	maxCallerGroups = 24 << 10
)

// CallerFacts are what grants can depend on, apart from the caller's identity. The node that was called fills them in, so that the leader
// can later decide which keys the caller may change. Apply does not evaluate grants.
type CallerFacts struct {
	Groups string `cbor:"1,keyasint,omitempty"` // those that an identity provider vouches for, one a line
	From   string `cbor:"2,keyasint,omitempty"` // the caller's network address
	Factor bool   `cbor:"3,keyasint,omitempty"` // the caller has shown a second factor
}

// RetireVersions signs off the old versions of the keys below a folder, and has the schedule destroy them. It needs the approvals of the
// cluster's rule for destroy. It changes no class, gives no right, and covers no version that is replaced later.
type RetireVersions struct {
	Folder KeyName `cbor:"1,keyasint,omitempty"` // without a slash at the end
	// ReplacedBefore is a past time. Only the versions that were replaced before it are covered.
	ReplacedBefore Time `cbor:"2,keyasint,omitempty"`
	// DestroyFrom is the earliest date of a destruction. The class's waiting period comes before it, as far as there is time.
	DestroyFrom Time `cbor:"3,keyasint,omitempty"`
	// Algorithms are those of the keys that it covers. If it is empty, it covers the keys that encrypt.
	Algorithms []string    `cbor:"4,keyasint,omitempty"`
	Reason     string      `cbor:"5,keyasint,omitempty"`
	Caller     CallerFacts `cbor:"6,keyasint,omitzero"`
}

// Retirement is the progress of a RetireVersions or a CancelRetirement through the keys of its folder.
type Retirement struct {
	Index   uint64         `cbor:"1,keyasint,omitempty"` // of the command's entry
	Order   RetireVersions `cbor:"2,keyasint,omitzero"`  // a cancellation has only Folder, Reason and Caller
	Cancels bool           `cbor:"3,keyasint,omitempty"`
	// By gave the command. It is empty for a cancellation that a restore has repeated, which must make no version usable again.
	By Actor `cbor:"4,keyasint,omitempty"`
	// Since is when the approval was requested, or when the command was given if it needed none.
	Since    Time       `cbor:"5,keyasint,omitempty"`
	Approved []Approval `cbor:"6,keyasint,omitempty"` // the rules that the command has met
	// After is the last key that was reached, and Versions counts the versions that were changed.
	After    KeyName `cbor:"7,keyasint,omitempty"`
	Versions uint64  `cbor:"8,keyasint,omitempty"`
	// Outcome is RetirementDone or RetirementStopped in Cluster.EndedRetirements, and otherwise empty.
	Outcome string `cbor:"9,keyasint,omitempty"`
}

// How a Retirement ends.
const (
	RetirementDone    = "done"    // it has reached every key
	RetirementStopped = "stopped" // a cancellation or a restore has ended it early
)

// RetiresWithFolder reports whether the version's standing sign-off comes from the retirement of a folder.
func (v *KeyVersion) RetiresWithFolder() bool { return v.SignedOff() && v.SignOff.Retirement != 0 }

func retirementReason(index uint64) string { return fmt.Sprintf("retirement %d of its folder", index) }

// isBelow reports whether a name is inside a folder, at any depth.
func (n KeyName) isBelow(folder KeyName) bool {
	return strings.HasPrefix(string(n), string(folder)+"/")
}

// foldersOverlap reports whether a key can be below both folders.
func foldersOverlap(a, b KeyName) bool { return a == b || a.isBelow(b) || b.isBelow(a) }

func (c RetireVersions) concerns(_ *State, r *Resource) { r.Name, r.Folder = c.Folder, true }
func (RetireVersions) dated() bool                      { return true }

// terms leaves out the caller's facts. They can only narrow what the other terms cover, and the names of groups can fill a screen.
func (c RetireVersions) terms() []Term {
	c.Caller = CallerFacts{}
	return appendTerms(nil, "", reflect.ValueOf(c))
}

// PlanRetirement returns the record that the command would leave if it were executed now. since is as in Retirement.
func (s *State) PlanRetirement(c RetireVersions, by Actor, since Time) Retirement {
	r := Retirement{Index: s.applied, Order: c, By: by, Since: since}
	if rule := s.Approvals().Rule(ActionRetire.Deed().Approval); rule.Quorum > 0 {
		r.Approved = []Approval{rule}
	}
	return r
}

func (c RetireVersions) apply(x *execution) error {
	if err := cmp.Or(c.check(x), x.roomForRetirement(false), x.demandIf(true, x.deed.Approval)); err != nil {
		return err
	}
	r := x.state.PlanRetirement(c, x.entry.Actor, cmp.Or(x.askedAt, x.state.now))
	r.begin(x, fmt.Sprintf(" replaced_before=%s destroy_from=%s algorithms=%s",
		stamp(c.ReplacedBefore), stamp(c.DestroyFrom), cmp.Or(joined(c.Algorithms), "encryption")))
	return nil
}

func (c RetireVersions) check(x *execution) error {
	malformed := func(algorithm string) bool { return !isName(algorithm, maxShort) }
	switch now := x.state.now; {
	case c.ReplacedBefore <= 0 || c.DestroyFrom <= 0:
		return invalid("a retirement needs the time before which versions were replaced, and the earliest date of their destruction")
	case c.ReplacedBefore.After(now):
		return invalid("a retirement covers only versions that are replaced already, and %s is in the future: the cluster's time is %s",
			stamp(c.ReplacedBefore), stamp(now))
	case c.DestroyFrom.Before(now.Add(-day - RequestLife)): // today's date must still be valid when its request is executed
		return invalid("the date of the destruction, %s, is in the past: the cluster's time is %s", stamp(c.DestroyFrom), stamp(now))
	case c.DestroyFrom.After(now.Add(MaxDestroyWait)):
		return invalid("a destruction can be planned at most %s ahead, not for %s", MaxDestroyWait, stamp(c.DestroyFrom))
	case len(c.Algorithms) > maxRetiredAlgorithms || slices.ContainsFunc(c.Algorithms, malformed):
		return invalid("a retirement takes at most %d algorithms, each by its name, such as hmac-sha256", maxRetiredAlgorithms)
	}
	return checkFolderOrder(c.Folder, c.Reason, c.Caller)
}

func checkFolderOrder(folder KeyName, reason string, caller CallerFacts) error {
	if err := ValidKeyName(string(folder)); err != nil {
		return invalid("%q is not a folder: write it as the beginning of its keys' names, such as payments/eu", clip(string(folder)))
	}
	if len(caller.Groups) > maxCallerGroups {
		return invalid("the names of your groups have %d bytes, and this command can record %d", len(caller.Groups), maxCallerGroups)
	}
	return cmp.Or(ValidReason(reason), validText("the caller's address", caller.From, maxShort))
}

func (x *execution) roomForRetirement(cancels bool) error {
	n := 0
	for _, r := range x.state.cluster.Retirements {
		if r.Cancels == cancels {
			n++
		}
	}
	if n >= maxRetirements && !x.alone {
		return refuse(CodeLimit, "%d commands of this kind are still being applied to their folders: try again in a minute", n)
	}
	return nil
}

// begin stores the record, and logs the command.
func (r Retirement) begin(x *execution, detail string) {
	r.Index = x.index
	r.Order.Caller.Factor = r.Order.Caller.Factor && x.state.Factors().Until(x.entry.Actor, x.entry.Credential).After(x.state.now)
	x.state.cluster.Retirements = append(slices.Clone(x.state.cluster.Retirements), r)
	x.emit(Event{Subject: clusterSubject, Reason: r.Order.Reason, Detail: r.detail() + detail})
}

func (r Retirement) detail() string {
	return fmt.Sprintf("folder=%s retirement=%d", r.Order.Folder, r.Index)
}

// end moves the record to the ended ones. outcome says whether it has reached every key.
func (r Retirement) end(x *execution, outcome, reason string) {
	rest := slices.DeleteFunc(slices.Clone(x.state.cluster.Retirements), func(other Retirement) bool { return other.Index == r.Index })
	if len(rest) == 0 {
		rest = nil // a snapshot does not tell an empty list from none
	}
	x.state.cluster.Retirements = rest
	r.Outcome = outcome
	ended := x.state.cluster.EndedRetirements
	x.state.cluster.EndedRetirements = append(slices.Clone(ended[max(0, len(ended)+1-maxRetirements):]), r)
	x.emit(Event{
		Action: actionContinueRetirement, Subject: clusterSubject, To: outcome, Reason: reason,
		Detail: fmt.Sprintf("%s versions=%d", r.detail(), r.Versions),
	})
}

// endRetirements stops the retirements in progress that overlap a folder, or all of them if folder is empty.
func (x *execution) endRetirements(folder KeyName, reason string) {
	for _, r := range x.state.cluster.Retirements {
		if !r.Cancels && (folder == "" || foldersOverlap(folder, r.Order.Folder)) {
			r.end(x, RetirementStopped, reason)
		}
	}
}

// CancelRetirement cancels every earlier retirement for the keys below a folder. It is in force at once, and needs no approval, because it
// only keeps data. It also stops the overlapping retirements that are in progress or wait for approval.
//
// A version whose waiting period has begun decrypts again, if the caller may cancel its destruction alone. Otherwise the destruction is
// held. No other version becomes kept, so that a retirement with corrected dates can cover them again.
type CancelRetirement struct {
	Folder KeyName     `cbor:"1,keyasint,omitempty"`
	Reason string      `cbor:"2,keyasint,omitempty"`
	Caller CallerFacts `cbor:"3,keyasint,omitzero"`
}

func (c CancelRetirement) concerns(_ *State, r *Resource) { r.Name, r.Folder = c.Folder, true }

func (c CancelRetirement) apply(x *execution) error {
	if err := cmp.Or(checkFolderOrder(c.Folder, c.Reason, c.Caller), x.roomForRetirement(true)); err != nil {
		return err
	}
	r := Retirement{Order: RetireVersions{Folder: c.Folder, Reason: c.Reason, Caller: c.Caller}, Cancels: true, Since: x.state.now}
	if !x.alone {
		r.By = x.entry.Actor
	}
	r.begin(x, "")
	const why = "the retirement of an overlapping folder was cancelled"
	x.endRetirements(c.Folder, why)
	for _, request := range x.state.Approvals().RetirementRequests(c.Folder, x.state.now) {
		request.end(x, RequestOutdated, why)
	}
	return nil
}

func (c CancelRetirement) replay(r *restore) Taken { return r.repeat(clusterSubject, c) }

// RetirementRequests returns the open requests to retire a folder that overlaps the given one.
func (as Approvals) RetirementRequests(folder KeyName, now Time) []*ChangeRequest {
	return slices.DeleteFunc(as.Requests(), func(r *ChangeRequest) bool {
		if !r.Open(now) {
			return true
		}
		command, _ := DecodeCommand(r.Command) // the state machine has encoded it
		c, retires := command.(RetireVersions)
		return !retires || !foldersOverlap(folder, c.Folder)
	})
}

// isRetirementCancelled reports whether a version's retirement was cancelled by a command that has not reached its key yet.
func (s Schedule) isRetirementCancelled(k *Key, v *KeyVersion) bool {
	return slices.ContainsFunc(s.state.cluster.Retirements, func(r Retirement) bool { return r.Cancels && r.recalls(k, v) })
}

// recalls reports whether the cancellation r applies to a version.
func (r Retirement) recalls(k *Key, v *KeyVersion) bool {
	return v.RetiresWithFolder() && v.SignOff.Retirement < r.Index && k.Name.isBelow(r.Order.Folder)
}
