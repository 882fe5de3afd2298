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

// SignOffRecord is the latest statement that nobody needs a version.
type SignOffRecord struct {
	At           Time      `cbor:"1,keyasint,omitempty"`
	By           Actor     `cbor:"2,keyasint,omitempty"`
	WithdrawnAt  Time      `cbor:"3,keyasint,omitempty"` // zero while the sign-off stands
	WithdrawnFor FateCause `cbor:"4,keyasint,omitempty"`
}

// withdrawnCopy returns a withdrawn copy of the record, which may be nil.
func (r *SignOffRecord) withdrawnCopy(at Time, cause FateCause) *SignOffRecord {
	was := cmp.Or(r, new(SignOffRecord))
	return &SignOffRecord{At: was.At, By: was.By, WithdrawnAt: at, WithdrawnFor: cause}
}

func (v *KeyVersion) signOffWithdrawnFor(cause FateCause) bool {
	return v.SignOff != nil && v.SignOff.WithdrawnFor == cause && v.State < StateDestroying
}

// SignedOff reports whether the version has a sign-off that can still be withdrawn.
func (v *KeyVersion) SignedOff() bool {
	return v.SignOff != nil && v.SignOff.WithdrawnAt.IsZero() && v.State < StateDestroying
}

// SignOff states that nobody needs the versions below Below, or the single version that Version names. It changes
// no version's state. A version that is signed off already keeps its date, so a job can repeat the command.
type SignOff struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Below  Version `cbor:"2,keyasint,omitempty"`
	Reason string  `cbor:"3,keyasint,omitempty"`
	// Grant is the id of the caller's grant of ActionSignOff. Without a grant, the command needs the approvals to destroy the key.
	Grant string `cbor:"4,keyasint,omitempty"`
	// Version is set instead of Below. Naming a version overrules the evidence that it is needed, so a grant is not enough.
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
	// After the barrier, every node knows that a use contradicts the sign-off, whatever its clock says.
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

// demandApprovals asks for those approvals to destroy the key that were not given for the caller's grant.
func (c SignOff) demandApprovals(x *execution, k *Key) error {
	g := x.state.Access().Grant(c.Grant)
	if c.Version != 0 || g == nil || !g.givesSignOff() || !g.Scope.containsKey(k) {
		return x.demand(k.Class, ActionDestroy)
	}
	x.asked = true
	return x.need("the grant of sign-off was made without this approval; to give it once, remove the grant and make it again",
		x.state.Approvals().NotGivenForGrant(g, k)...)
}

// WithdrawSignOff withdraws the sign-off of one version, or of every version if Version is 0. It also confirms that a version which is kept
// because of a call must stay, and it keeps a named version that a lifetime would finish. It needs no approval, because it only keeps data.
type WithdrawSignOff struct {
	Name    KeyName `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Reason  string  `cbor:"3,keyasint,omitempty"`
	// Cancelled is set only in the event of a cancelled destruction, so that a restore spares the version too.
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
		return (v.SignedOff() || schedule.UndecidedEvidence(&k, &v) != nil) && (c.Version == 0 || c.Version == v.Version)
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

// replay is used when the command's events are not available. Machine.Replay has the events, and takes each
// version and its cause from them instead.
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
