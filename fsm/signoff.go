package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// The actions of SignOff.
const (
	ActionSignOff         Action = "key.sign-off"
	ActionWithdrawSignOff Action = "key.withdraw-sign-off"
)

// SignOffRecord records the latest sign-off of a key version. A sign-off is a statement that the version is no longer needed.
type SignOffRecord struct {
	At           Time      `cbor:"1,keyasint,omitempty"`
	By           Actor     `cbor:"2,keyasint,omitempty"`
	WithdrawnAt  Time      `cbor:"3,keyasint,omitempty"` // zero unless the sign-off was withdrawn
	WithdrawnFor FateCause `cbor:"4,keyasint,omitempty"`

	// The other fields are set if the retirement of a folder has made the sign-off. Retirement is the index of its entry.
	Retirement uint64 `cbor:"5,keyasint,omitempty" level:"7"`
	// Since is the time from which a call contradicts the sign-off. It is earlier than At, because the request waited for approval.
	Since Time `cbor:"6,keyasint,omitempty" level:"7"`
	// WaitFrom and DestroyFrom are the earliest times at which the waiting period begins and ends. A withdrawal clears them.
	WaitFrom    Time `cbor:"7,keyasint,omitempty" level:"7"`
	DestroyFrom Time `cbor:"8,keyasint,omitempty" level:"7"`
}

// withdrawnCopy returns a copy of the record that is marked as withdrawn. The receiver may be nil.
func (r *SignOffRecord) withdrawnCopy(at Time, cause FateCause) *SignOffRecord {
	was := cmp.Or(r, new(SignOffRecord))
	return &SignOffRecord{At: was.At, By: was.By, Since: was.Since, WithdrawnAt: at, WithdrawnFor: cause}
}

func (v *KeyVersion) signOffWithdrawnFor(cause FateCause) bool {
	return v.SignOff != nil && v.SignOff.WithdrawnFor == cause && v.State < StateDestroying
}

// SignedOff reports whether the version has a sign-off that can still be withdrawn.
func (v *KeyVersion) SignedOff() bool {
	return v.SignOff != nil && v.SignOff.WithdrawnAt.IsZero() && v.State < StateDestroying
}

// SignOff states that old versions of a key are no longer needed. It covers either all versions lower than the field Below, or the one
// version in the field Version. It does not change the state of any version. A version that is already signed off keeps the date of its
// sign-off, so a job can safely repeat the command.
type SignOff struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Below  Version `cbor:"2,keyasint,omitempty"`
	Reason string  `cbor:"3,keyasint,omitempty"`
	// Grant is the id of the grant that gives the caller ActionSignOff. Without such a grant, the command needs the same approvals as
	// destroying the key.
	Grant string `cbor:"4,keyasint,omitempty"`
	// Version signs off a single version, and is set instead of Below. This overrules any evidence that the version is still needed, so it
	// needs the approvals to destroy the key even if the caller has a grant.
	Version Version `cbor:"5,keyasint,omitempty" level:"6"`
}

func (c SignOff) key() KeyName { return c.Name }

func (c SignOff) concerns(_ *State, r *Resource) {
	if c.Version != 0 {
		r.Also = []Action{ActionDestroy}
	}
}

func (c SignOff) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if err := cmp.Or(k.changeable(), ValidReason(c.Reason), c.check(&k)); err != nil {
		return err
	}
	if err := c.demandApprovals(x, &k); err != nil {
		return err
	}
	x.result.KeyID = k.ID
	covered, _ := x.state.Schedule().Covers(&k, c)
	covered = slices.DeleteFunc(covered, func(n Version) bool { return k.VersionRecord(n).SignedOff() })
	if len(covered) == 0 {
		return nil
	}
	// The barrier makes sure that every node learns of the sign-off. After that, a node knows that any use of these versions contradicts
	// the sign-off, whatever its clock says.
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.Versions = slices.Clone(k.Versions)
	for _, n := range covered {
		v := &k.Versions[n-1]
		detail := fmt.Sprintf("below=%d grant=%s", c.Below, cmp.Or(c.Grant, "none"))
		if c.Version != 0 {
			detail = "named kept=" + cmp.Or(string(x.state.Schedule().skipReason(&k, v).Cause), "no")
		}
		v.signOff(x, c.Version != 0)
		x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: c.Reason, Detail: detail})
	}
	x.state.setKey(k)
	return nil
}

func (c SignOff) check(k *Key) error {
	switch {
	case c.Version != 0 && c.Below != 0:
		return invalid("a sign-off takes either one version (--version) or a range (--below), not both")
	case c.Version != 0 && k.lacks(c.Version):
		return refuse(CodeNotFound, "key %s has no version %d", k.Name, c.Version)
	case c.Version >= k.Primary:
		return invalid("the primary version of key %s is %d, and only earlier ones can be signed off", k.Name, k.Primary)
	case c.Version != 0 && k.VersionRecord(c.Version).State >= StateDestroying:
		return refuse(CodeState, "key %s version %d is %s, so there is nothing to sign off",
			k.Name, c.Version, k.VersionRecord(c.Version).State)
	case c.Version == 0 && (c.Below == 0 || c.Below > k.Primary):
		return invalid("the primary version of key %s is %d, and only earlier ones can be signed off: "+
			"name the version to which the data has moved (--below)", k.Name, k.Primary)
	}
	return nil
}

// demandApprovals requires the same approvals for a sign-off as for destroying the key. If the caller signs off a range under a grant, the
// approvals that were given when the grant was made are not required again.
func (c SignOff) demandApprovals(x *execution, k *Key) error {
	g := x.state.Access().Grant(c.Grant)
	if c.Version != 0 || g == nil || !g.givesSignOff() || !g.Scope.containsKey(k) {
		return x.demand(k.Class, ActionDestroy)
	}
	x.asked = true
	return x.need("the grant of sign-off was made without this approval; to give it once, remove the grant and make it again",
		x.state.Approvals().UnmetSignOffRules(g, k)...)
}

// WithdrawSignOff withdraws the sign-off of one version, or of every version if Version is 0. It needs no approval, because its only effect
// is to keep data.
//
// The command has two further uses. If a version is kept because a call needed it, the command confirms that the version must stay. And if
// a data lifetime would finish the version named in Version, the command keeps that version. From HoldLevel on, it keeps any old version
// that it names, and holds any destruction that has a date. It is refused if the terms of that destruction allow no hold.
type WithdrawSignOff struct {
	Name    KeyName `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Reason  string  `cbor:"3,keyasint,omitempty"`
	// Cancelled is set only when the command is carried by the event of a cancelled destruction. A restore that replays the event then
	// keeps the version too.
	Cancelled bool `cbor:"4,keyasint,omitempty"`
}

func (c WithdrawSignOff) key() KeyName { return c.Name }

func (c WithdrawSignOff) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err := cmp.Or(err, ValidReason(c.Reason)); err != nil {
		return err
	}
	schedule := x.state.Schedule()
	isAffected := func(v KeyVersion) bool {
		if c.Version == v.Version && x.state.keepsVersions() && schedule.Finish(&k, &v).By != "" {
			return true
		}
		if c.Version != 0 && c.Version != v.Version {
			return false
		}
		return v.SignedOff() || schedule.UndecidedEvidence(&k, &v) != nil || c.keepsUnsigned(x.state, &k, &v)
	}
	for _, v := range k.Versions {
		if err := k.checkKeepHolds(x.state, &v); err != nil && isAffected(v) {
			return err
		}
	}
	if !slices.ContainsFunc(k.Versions, isAffected) {
		return refuse(CodeState, "key %s has no such sign-off to withdraw: see its versions (conclave key show)", k.Name)
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	x.result.KeyID = k.ID
	for _, v := range k.Versions {
		if isAffected(v) {
			k.keepOnRequest(x, v.Version, c.Reason)
		}
	}
	return nil
}

// keepsUnsigned reports whether the command keeps a version that has no sign-off to withdraw. An old version can be kept in advance, which
// takes it out of a retirement that still waits for approval.
func (c WithdrawSignOff) keepsUnsigned(s *State, k *Key, v *KeyVersion) bool {
	if !s.holdsPersonalOrders() || v.State >= StateDestroying {
		return false
	}
	if c.Version == 0 {
		return !v.DestroyAt.IsZero() && v.CallsHoldDestruction()
	}
	return !v.DestroyAt.IsZero() || (v.Version < k.Primary && s.Schedule().Kept(k, v) == nil)
}

// replay repeats the withdrawal in a restore that has only the command, and not its events. Machine.Replay does have the events, so it
// reads each version, and the cause for keeping it, from them instead.
func (c WithdrawSignOff) replay(r *restore) Taken {
	lost := lostEvidence{action: ActionWithdrawSignOff, name: c.Name, cause: BecauseOrdered, reason: c.Reason}
	if c.Cancelled {
		lost.cause = BecauseCancelled
	}
	var taken Taken
	for _, v := range cmp.Or(r.livingKey(c.Name), new(Key)).Versions {
		if v.Version == c.Version || (c.Version == 0 && v.SignedOff()) {
			lost.version = v.Version
			taken = lost.replay(r)
		}
	}
	return taken
}
