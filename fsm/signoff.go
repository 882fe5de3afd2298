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
	At           Time         `cbor:"1,keyasint,omitempty"`
	By           Actor        `cbor:"2,keyasint,omitempty"`
	WithdrawnAt  Time         `cbor:"3,keyasint,omitempty"` // zero: it stands
	WithdrawnFor SignOffCause `cbor:"4,keyasint,omitempty"`
}

// SignOffCause is why a sign-off no longer stands. The values are stored, and appear in events and in the API.
type SignOffCause string

// The causes.
const (
	WithdrawnByCommand SignOffCause = "command"
	WithdrawnUsed      SignOffCause = "used"
	WithdrawnAsked     SignOffCause = "asked"     // its state refused a caller who had the right
	WithdrawnPrimary   SignOffCause = "primary"   // it became the primary version again
	WithdrawnRestored  SignOffCause = "restored"  // the cluster lost entries, one of which may have withdrawn it
	WithdrawnCancelled SignOffCause = "cancelled" // its destruction was cancelled
)

// SignedOff reports whether the version has a sign-off that can still be withdrawn.
func (v *KeyVersion) SignedOff() bool {
	return v.SignOff != nil && v.SignOff.WithdrawnAt.IsZero() && v.State < StateDestroying
}

// SignOff states that nobody needs the versions below a given one. It changes no version's state. A version that is signed off
// already keeps its date, so a job can repeat the command.
type SignOff struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Below  Version `cbor:"2,keyasint,omitempty"`
	Reason string  `cbor:"3,keyasint,omitempty"`
	// Grant is the id of the caller's grant of ActionSignOff. Without one, the command needs the approvals to destroy.
	Grant string `cbor:"4,keyasint,omitempty"`
}

func (c SignOff) key() KeyName { return c.Name }

func (c SignOff) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if err := cmp.Or(k.changeable(), ValidReason(c.Reason)); err != nil {
		return err
	}
	if c.Below == 0 || c.Below > k.Primary {
		return invalid("the primary version of key %s is %d, and only earlier ones can be signed off: "+
			"name the version to which the data has moved (--below)", k.Name, k.Primary)
	}
	if err := c.demand(x, &k); err != nil {
		return err
	}
	x.result.KeyID = k.ID
	lacks := func(v KeyVersion) bool { return v.Version < c.Below && v.State < StateDestroying && !v.SignedOff() }
	if !slices.ContainsFunc(k.Versions, lacks) {
		return nil
	}
	// After the barrier, every node knows that a use contradicts the sign-off, whatever its clock says.
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.Versions = slices.Clone(k.Versions)
	for i, v := range k.Versions {
		if !lacks(v) {
			continue
		}
		k.Versions[i].SignOff = &SignOffRecord{At: x.state.now, By: x.entry.Actor}
		x.emit(Event{
			Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version, Reason: c.Reason,
			Detail: fmt.Sprintf("below=%d grant=%s", c.Below, cmp.Or(c.Grant, "none")),
		})
	}
	x.state.setKey(k)
	return nil
}

// demand asks for those approvals to destroy the key that were not given for the caller's grant.
func (c SignOff) demand(x *execution, k *Key) error {
	g := x.state.Access().Grant(c.Grant)
	if g == nil || !g.givesSignOff() || !g.Scope.has(k) {
		return x.demand(k.Class, ActionDestroy)
	}
	x.asked = true
	return x.need("the grant of sign-off was made without this approval; to give it once, remove the grant and make it again",
		x.state.Approvals().BeyondGrant(g, k)...)
}

// WithdrawSignOff withdraws the sign-off of one version, or of every version (0). It needs no approval, because it keeps data.
type WithdrawSignOff struct {
	Name    KeyName `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Reason  string  `cbor:"3,keyasint,omitempty"`
	// Cancelled is set only in the event of a cancelled destruction, so that a restore spares the version too.
	Cancelled bool `cbor:"4,keyasint,omitempty"`
}

func (c WithdrawSignOff) key() KeyName { return c.Name }

func (c WithdrawSignOff) fits(v KeyVersion) bool {
	return v.SignedOff() && (c.Version == 0 || c.Version == v.Version)
}

func (c WithdrawSignOff) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err := cmp.Or(err, ValidReason(c.Reason)); err != nil {
		return err
	}
	if !slices.ContainsFunc(k.Versions, c.fits) {
		return refuse(CodeState, "key %s has no such sign-off to withdraw: see its versions (conclave key show)", k.Name)
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	x.result.KeyID = k.ID
	for _, v := range k.Versions {
		if c.fits(v) {
			k.withdrawSignOff(x, v.Version, WithdrawnByCommand, c.Reason)
			k.holdIfInUse(x, v.Version)
		}
	}
	return nil
}

func (c WithdrawSignOff) replay(r *restore) Taken {
	k := r.livingKey(c.Name)
	if k != nil && c.Cancelled && !k.lacks(c.Version) {
		new(*k).withdrawSignOff(r.execution, c.Version, WithdrawnCancelled, c.Reason)
		return Taken{Applied: true}
	}
	if k == nil || !slices.ContainsFunc(k.Versions, c.fits) {
		return Taken{}
	}
	return r.repeat("", c)
}

// withdrawSignOff stores the key without a version's sign-off. Its event carries a command, so that a restore repeats it.
func (k *Key) withdrawSignOff(x *execution, n Version, cause SignOffCause, reason string) {
	v, _ := k.Version(n)
	was := cmp.Or(v.SignOff, new(SignOffRecord))
	cancelled := cause == WithdrawnCancelled
	v.SignOff = &SignOffRecord{At: was.At, By: was.By, WithdrawnAt: x.state.now, WithdrawnFor: cause}
	v.Spared = v.Spared || cancelled
	k.putVersion(x, v)
	if cause != WithdrawnByCommand {
		x.command = must(EncodeCommand(WithdrawSignOff{Name: k.Name, Version: n, Reason: reason, Cancelled: cancelled}))
		x.state.restriction = x.index
	}
	x.emit(Event{
		Action: ActionWithdrawSignOff, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: reason,
		Detail: "cause=" + string(cause), Command: x.command,
	})
	x.command = nil
}

// withdrawAllSignOffs is for a cluster that has lost entries, any of which may have withdrawn one.
func (x *execution) withdrawAllSignOffs() {
	var signed []Key
	x.state.scanKeys(func(name KeyName, k *Key) bool {
		if slices.ContainsFunc(k.Versions, WithdrawSignOff{}.fits) {
			signed = append(signed, *x.state.KeyRecord(name))
		}
		return true
	})
	for _, k := range signed {
		for _, v := range k.Versions {
			if v.SignedOff() {
				k.withdrawSignOff(x, v.Version, WithdrawnRestored, "whether it was used after its sign-off is not known")
			}
		}
	}
}
