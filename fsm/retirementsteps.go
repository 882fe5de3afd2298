package fsm

import "slices"

// This file applies the retirement of a folder, or its cancellation, to a bounded number of versions in each log entry.

const (
	// maxRetiredAtOnce limits the versions of the keys in one entry. A single key may have more, up to MaxVersions.
	maxRetiredAtOnce = 256
	// maxScannedAtOnce limits the keys that the leader reads for one entry, so that it notices a cancellation soon.
	maxScannedAtOnce = 4096
)

// ContinueRetirement applies a Retirement to the next keys. The leader proposes it, because only nodes can evaluate the caller's grants.
// Every replica decides everything else about each version.
type ContinueRetirement struct {
	Index uint64 `cbor:"1,keyasint,omitempty"` // of the Retirement
	// After must equal Retirement.After, so that the proposal of a former leader is not applied twice.
	After KeyName `cbor:"2,keyasint,omitempty"`
	// Through is the last key that the leader has read. It is empty if the leader has reached the end of the folder.
	Through KeyName `cbor:"3,keyasint,omitempty"`
	// Permitted and Denied are the keys with a version to change, by whether the caller has the right: see Retirement.RightNeeded. A
	// retirement leaves the denied keys out. A cancellation applies to them too, but makes none of their versions usable again.
	Permitted []KeyName `cbor:"4,keyasint,omitempty"`
	Denied    []KeyName `cbor:"5,keyasint,omitempty"`
}

// RightNeeded returns the action that the caller must be allowed on each key.
func (r Retirement) RightNeeded() Action {
	if r.Cancels {
		return ActionCancelDestroy
	}
	return ActionDestroy
}

// Walk selects the keys of the folder that come after a name.
func (r Retirement) Walk(after KeyName) KeyWalk {
	return KeyWalk{Prefix: string(r.Order.Folder) + "/", After: after}
}

// NextRetirementStep builds the command that continues a retirement. permits reports whether its caller has the right to a key.
func (s Schedule) NextRetirementStep(r Retirement, now Time, permits func(*Key) bool) ContinueRetirement {
	c := ContinueRetirement{Index: r.Index, After: r.After}
	scanned, versions := 0, 0
	for k := range s.state.Walk(r.Walk(r.After)) {
		if scanned == maxScannedAtOnce || (versions > 0 && versions+len(k.Versions) > maxRetiredAtOnce) {
			return c
		}
		scanned++
		c.Through = k.Name
		switch covered, skipped := s.RetirementCovers(r, k, now); {
		case len(covered) == 0 && len(s.calledMeanwhile(k, skipped)) == 0:
			continue
		case permits(k):
			c.Permitted = append(c.Permitted, k.Name)
		case r.Cancels:
			c.Denied = append(c.Denied, k.Name)
		default:
			continue
		}
		versions += len(k.Versions)
	}
	c.Through = ""
	return c
}

func (c ContinueRetirement) apply(x *execution) error {
	i := slices.IndexFunc(x.state.cluster.Retirements, func(r Retirement) bool { return r.Index == c.Index })
	if i < 0 || x.state.cluster.Retirements[i].After != c.After {
		return refuse(CodeVersionConflict, "retirement %d has gone on, or has ended", c.Index)
	}
	if n := len(c.Permitted) + len(c.Denied); n > maxRetiredAtOnce || (c.Through != "" && c.Through <= c.After) {
		return invalid("a step of a retirement goes forward by at most %d keys; this one has %d", maxRetiredAtOnce, n)
	}
	r := x.state.cluster.Retirements[i]
	for _, name := range c.Permitted {
		r.Versions += r.applyTo(x, name, true)
	}
	for _, name := range c.Denied {
		r.Versions += r.applyTo(x, name, false)
	}
	if r.After = c.Through; c.Through == "" {
		r.end(x, RetirementDone, "")
		return nil
	}
	x.state.cluster.Retirements = slices.Clone(x.state.cluster.Retirements)
	x.state.cluster.Retirements[i] = r
	return nil
}

// calledMeanwhile returns the skipped versions that were called since the retirement was requested, and that are not kept yet. Such a call
// counts as much as one after the sign-off. Otherwise the next run of the same command would take the version.
func (s Schedule) calledMeanwhile(k *Key, skipped []Skipped) []Skipped {
	return slices.DeleteFunc(slices.Clone(skipped), func(why Skipped) bool {
		v := k.VersionRecord(why.Version)
		return !why.Cause.IsClientCall() || s.Kept(k, v) != nil || v.State == StateDestroyScheduled
	})
}

// applyTo changes the versions of one key, and returns their number. It opens no barrier, because it stops no use. A node that has yet to
// apply it reports a use with its time, which contradicts the sign-off all the same.
func (r Retirement) applyTo(x *execution, name KeyName, permitted bool) uint64 {
	k, found := x.state.Key(name)
	if !found || (!permitted && !r.Cancels) {
		return 0
	}
	covered, skipped := x.state.Schedule().RetirementCovers(r, &k, x.state.now)
	for _, called := range x.state.Schedule().calledMeanwhile(&k, skipped) {
		k.keep(x, called.Version, Keep{Cause: called.Cause, At: called.At}, "it was called while its folder's retirement waited for approval")
	}
	if r.Cancels {
		for _, n := range covered {
			r.recall(x, name, n, permitted)
		}
		return uint64(len(covered))
	}
	if len(covered) == 0 {
		return 0
	}
	k.Versions = slices.Clone(k.Versions)
	for _, n := range covered {
		k.Versions[n-1].signOffWithFolder(r, x.state.Classes().Record(k.Class), x.state.now)
		x.emit(Event{
			Action: ActionSignOff, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: r.Order.Reason,
			Detail: r.detail() + " destroy_from=" + stamp(r.Order.DestroyFrom),
		})
	}
	k.Revision = x.index
	x.state.setKey(k)
	return uint64(len(covered))
}

// recall cancels the retirement of one version.
func (r Retirement) recall(x *execution, name KeyName, n Version, permitted bool) {
	k, _ := x.state.Key(name)
	reason := "the retirement of folder " + string(r.Order.Folder) + " was cancelled"
	class := x.state.Classes().Record(k.Class)
	cancel := ChangeKey{Name: name, Version: n, Action: ActionCancelDestroy, Reason: reason}
	alone := permitted && r.By != "" && len(x.state.Approvals().For(cancel.Action.Deed(), class)) == 0 &&
		(r.Order.Caller.Factor || !class.NeedsFactor(cancel.Action.Deed()))
	if v := k.VersionRecord(n); v.State == StateDestroyScheduled && v.DestroyIfFinished && alone {
		cancel.applyScheduledChange(x, k)
		k, _ = x.state.Key(name)
	}
	// The hold comes first, because a data lifetime can keep the version finished after the withdrawal.
	if !k.holdIfNeeded(x, n, "") {
		k.withdrawSignOff(x, n, BecauseRecalled, "", reason)
		k.holdIfNeeded(x, n, "")
	}
}
