package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// stamp writes a time as the log's details do.
func stamp(t Time) string { return t.String() }

// Changes of a key's state that users order: the actions of ChangeKey.
const (
	ActionSuspend       Action = "key.suspend"
	ActionResume        Action = "key.resume"
	ActionDeactivate    Action = "key.deactivate"
	ActionCompromise    Action = "key.compromise"
	ActionRevoke        Action = "key.revoke" // KMIP: compromised when the reason (ParseRevocation) is a compromise, else deactivated
	ActionDestroy       Action = "key.destroy"
	ActionCancelDestroy Action = "key.cancel-destroy"
	ActionActivate      Action = "key.activate" // a pre-active version before its date, or without one
	ActionReopen        Action = "key.reopen"   // decryption after a recipient period that no longer applies
)

// ChangeKey applies Action to one version, or to every version it fits (Version 0).
type ChangeKey struct {
	Name       KeyName       `cbor:"1,keyasint,omitempty"`
	Version    Version       `cbor:"2,keyasint,omitempty"`
	Action     Action        `cbor:"3,keyasint,omitempty"`
	Reason     string        `cbor:"4,keyasint,omitempty"`
	OccurredAt Time          `cbor:"5,keyasint,omitempty"` // compromise only; zero: now
	After      time.Duration `cbor:"6,keyasint,omitempty"` // destroy only; zero: the class minimum
	// Taints are of the versions that a compromise was about. Only the command in its event has them.
	Taints []Taint `cbor:"7,keyasint,omitempty"`
	// RefuseSignatures is for a compromise: see KeyVersion.SignaturesRefused. It also applies to versions that were reported earlier.
	RefuseSignatures bool `cbor:"8,keyasint,omitempty" level:"3"`
	// OverrideInUse is for a destruction: it goes ahead in spite of Class.ProtectInUse. It needs a reason.
	OverrideInUse bool `cbor:"9,keyasint,omitempty" level:"4"`
	// IfFinished is for a deactivation or a destruction: it is refused unless the version is finished. See KeyVersion.DestroyIfFinished.
	IfFinished bool `cbor:"10,keyasint,omitempty" level:"5"`
	// UnlessKept is for a deactivation or a destruction by a job: it is refused if the version is kept. See
	// KeyVersion.DestroyUnlessKept.
	UnlessKept bool `cbor:"11,keyasint,omitempty" level:"6"`
	// Unneeded is for a destruction: the caller states that no data needs the versions. A call during the wait still holds it.
	Unneeded bool `cbor:"12,keyasint,omitempty" level:"7"`
}

func (c ChangeKey) key() KeyName { return c.Name }
func (c ChangeKey) by(s *State, from NodeID) bool {
	return c.Name.Own() && c.Name != s.cluster.Authority.Key && s.enrolled(from)
}
func (c ChangeKey) dated() bool { return c.Action == ActionDestroy }

// apply moves one version, or every version that the action fits, through NIST's states.
func (c ChangeKey) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if err := k.changeable(); err != nil && c.meaning() != ActionCompromise {
		return err
	}
	c, err = c.check(x, k)
	if err != nil {
		return err
	}
	if !k.Destroyed() { // else its class may be gone, too
		if err := c.demand(x, k); err != nil {
			return err
		}
	}
	fit, err := fitting(k, c)
	if err == nil && c.Action == ActionReopen {
		fit, err = k.versionsWithinPeriod(x, fit)
	}
	err = cmp.Or(err, c.checkObject(x, k), c.checkFinished(x, &k, fit), c.checkNotKept(x, &k, fit), c.checkOverrulesNobody(x, &k, fit),
		c.checkInUse(x, &k), c.checkUnneeded(x, &k))
	if err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	if c.Action == ActionReopen {
		c.reopen(x, k, fit)
		return nil
	}
	c.logTaints(x, k, fit)
	c.change(x, k, fit)
	if c.Action == ActionCancelDestroy {
		cancelled, _ := x.state.Key(k.Name)
		for _, n := range fit {
			cancelled.keepAfterCancelledDestroy(x, n)
		}
	}
	if c.meaning() == ActionCompromise && slices.ContainsFunc(fit, k.theftReaches) {
		x.state.Barriers().widen(x.index)
		k.endRequestsOfThief(x)
	}
	return nil
}

func (c ChangeKey) replay(r *restore) Taken {
	switch {
	case c.Name.Own() && c.Name == r.state.cluster.Authority.Key: // nodes end the key of a CA that was replaced
		return r.outliveAuthority(r.authorityReplaced())
	case c.meaning() == ActionCompromise:
		return c.replayCompromise(r)
	}
	return c.replayTransition(r)
}

// replayTransition changes the versions that are here. A refusal is no obstacle by itself, since the restriction may be in
// force already: what counts is whether a version could still be used.
func (c ChangeKey) replayTransition(r *restore) Taken {
	if !r.deed.Has(Restricts) || r.state.KeyRecord(c.Name) == nil {
		return Taken{}
	}
	c.Taints = nil          // see replayCompromise
	c.OverrideInUse = false // the destruction must be ordered again, and the backup may be of a lower feature level
	c.IfFinished = false    // the sign-off may be lost
	c.UnlessKept = false    // evidence from after the order may be here already
	c.Unneeded = false      // the command that gives the destruction a date must say so again
	if c.Action == ActionSuspend {
		r.cannot(c.supersedes(r.execution)...)
	}
	result := r.try(c)
	r.state.KeyRecord(c.Name).awaitOrder(r.execution)
	switch {
	case c.leaves(r.state.KeyRecord(c.Name)):
		r.cannot(strings.TrimPrefix(result.Message+"; a version could still be used", "; "))
	case result.Code == CodeNotFound && c.meaning() == ActionCompromise:
		r.cannot(result.Message + ", and it was compromised")
	case result.Code == CodeOK:
		r.applied = true
	case result.Code != CodeState && result.Code != CodeNotFound:
		r.cannot(result.Message)
	}
	return r.finish(keySubject(c.Name))
}

// supersedes is for a suspension that meets an earlier one, whose end is not applied again. The versions get the later reason.
// It returns what an administrator must hear before the key is resumed.
func (c ChangeKey) supersedes(x *execution) (against []string) {
	k := *x.state.KeyRecord(c.Name)
	k.Versions = slices.Clone(k.Versions)
	for i, v := range k.Versions {
		if was := v.status(); was.resumable() && was.by.Reason != c.Reason && (c.Version == 0 || c.Version == v.Version) {
			against = []string{fmt.Sprintf("it was suspended anew (%s) after an earlier suspension (%s)", clip(c.Reason), clip(was.by.Reason))}
			k.Versions[i].Suspension = &Suspension{x.index, c.Reason}
			if v.underlying() == StateSuspended {
				k.Versions[i].Reason = c.Reason
			}
		}
	}
	if against != nil {
		x.state.setKey(k)
	}
	return against
}

// leaves reports whether a version that the command was about can be used in spite of it, or could become active by its date.
func (c ChangeKey) leaves(k *Key) bool {
	return slices.ContainsFunc(k.Versions, func(v KeyVersion) bool {
		return (c.Version == 0 || c.Version == v.Version) && (c.Action != ActionDestroy && v.underlying() <= StateActive || c.Action == ActionDestroy && v.State < StateDestroyScheduled)
	})
}

func (c ChangeKey) change(x *execution, k Key, fit []Version) {
	ended := k.Versions[fit[0]-1].Suspended()
	if slices.Contains(x.state.Concerned(c).Also, ActionResume) {
		k = k.restarted()
	}
	k.Versions = slices.Clone(k.Versions)
	for i, v := range k.Versions {
		if !slices.Contains(fit, v.Version) {
			k.Versions[i] = v.bystander(c, x.index, ended)
			continue
		}
		to, _ := targetOf(c, v)
		k.Versions[i] = c.reactivateObject(x, &k, changed(v, c, to, x.index, x.state.now))
		if c.meaning() == ActionDeactivate && x.state.FeatureLevel() >= deactivationMarkLevel {
			k.Versions[i].DeactivatedByCommand = true
		}
		protection := c.updateDestructionWait(x, &k, &k.Versions[i])
		detail := changeDetail(c, k.Versions[i]) + c.signaturesDetail() + protection
		if c.meaning() == ActionDeactivate {
			detail += k.Versions[i].keepTrusted(x.state, &k)
		}
		if c.Action == ActionActivate && v.Version > k.Primary {
			k.makePrimary(x, v.Version)
		}
		x.emit(Event{
			Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version,
			From: v.State.String(), To: k.Versions[i].State.String(), Reason: c.Reason, Detail: detail,
		})
	}
	earlier := c.Action == ActionResume && slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.Suspended().Index != 0 }) // it may have put the date off
	if c.Version == 0 && !earlier {
		for i, v := range k.Versions {
			k.Versions[i] = v.replanned(x, &k, c.meaning())
		}
	}
	k.Revision = x.index
	x.state.setKey(k)
	x.result.KeyID, x.result.Version = k.ID, fit[len(fit)-1]
}

// bystander: a compromised version keeps its state, and is suspended and resumed with its key all the same. Else an exception or a rotation would get round the suspension.
func (v KeyVersion) bystander(c ChangeKey, index uint64, ended Suspension) KeyVersion {
	switch {
	case c.Version != 0 || v.underlying() != StateCompromised:
	case c.Action == ActionSuspend && v.Suspension == nil:
		v.Suspension = &Suspension{index, c.Reason}
	case c.Action == ActionResume && v.Suspension != nil && *v.Suspension == ended:
		v.Suspension = nil
	}
	return v
}

// replanned takes a pre-active version's date away: a key that was stopped as a whole does not begin again by itself. It is planned again when the key is resumed, or nobody could use the
// key after the version before it has ended.
func (v KeyVersion) replanned(x *execution, k *Key, did Action) KeyVersion {
	if v.underlying() != StatePreActive || v.Dates == nil || v.State != StatePreActive && did != ActionDeactivate {
		return v
	}
	was, next := *v.Dates, *v.Dates
	switch did {
	case ActionSuspend:
		next.ActivateAt, next.PutOff = 0, max(was.ActivateAt, was.PutOff)
	case ActionDeactivate:
		next.ActivateAt, next.PutOff = 0, 0
	case ActionResume:
		next.ActivateAt, next.PutOff = cmp.Or(was.ActivateAt, was.PutOff), 0
	}
	v.Dates = v.Dates.without(func(d *Dates) { *d = next })
	if next.ActivateAt == was.ActivateAt {
		return v
	}
	e := Event{Action: ActionOf(UpdateKey{}), Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version, Detail: "activate_at=none before=" + stamp(was.ActivateAt)}
	if !next.ActivateAt.IsZero() {
		e.Detail = "activate_at=" + stamp(next.ActivateAt)
	}
	x.emit(e)
	return v
}

// changeDetail puts the dates that the state keeps into the log too, where they stay when the state moves on.
func changeDetail(c ChangeKey, v KeyVersion) string {
	switch {
	case v.Suspension != nil && (c.Action == ActionSuspend || c.meaning() == ActionDeactivate):
		return "decrypts=after_resume"
	case v.State == StateDestroyScheduled && c.meaning() == ActionCompromise:
		return "occurred_at=" + stamp(v.OccurredAt)
	case v.State == StateDestroyScheduled:
		return "destroy_at=" + stamp(v.DestroyAt)
	case v.State == StateCompromised && c.Action != ActionCancelDestroy, v.State == StateDestroyedCompromised:
		return "occurred_at=" + stamp(v.OccurredAt)
	default:
		return ""
	}
}

func (c ChangeKey) signaturesDetail() string {
	if c.RefuseSignatures {
		return " signatures=refused"
	}
	return ""
}

// onlyRefusesSignatures reports whether the version's compromise is recorded already, and the command adds the refusal to it.
func (c ChangeKey) onlyRefusesSignatures(v KeyVersion) bool {
	return c.RefuseSignatures && !v.SignaturesRefused && !v.CompromisedAt.IsZero()
}

// check checks what the action demands of the order itself, and fills in the class's waiting time.
func (c ChangeKey) check(x *execution, k Key) (ChangeKey, error) {
	c, err := c.checkReason(x)
	if err != nil {
		return c, err
	}
	if err := c.checkOccurred(x); err != nil {
		return c, err
	}
	if c.RefuseSignatures && c.meaning() != ActionCompromise {
		return c, invalid("only the report of a compromise can refuse signatures: give the reason key-compromise")
	}
	if len(c.Taints) > 0 {
		return c, invalid("the cluster computes the hashes of compromised versions; a command must not supply them")
	}
	if c.Action != ActionDestroy {
		if c.After != 0 {
			return c, invalid("only destroy takes a waiting time, not %s", c.Action.Verb())
		}
		return c, nil
	}
	return c.checkWait(x, k)
}

func (c ChangeKey) checkReason(x *execution) (ChangeKey, error) {
	switch c.Action {
	case ActionSuspend, ActionDeactivate, ActionCompromise, ActionRevoke, ActionReopen:
		if strings.TrimSpace(c.Reason) == "" {
			return c, invalid("%s needs a reason (--reason), which is recorded for auditors", c.Action.Verb())
		}
	case ActionActivate, ActionResume, ActionDestroy, ActionCancelDestroy:
	default:
		return c, invalid("%q is not a key state change", clip(string(c.Action)))
	}
	if c.Action == ActionRevoke {
		r, err := ParseRevocation(c.Reason)
		if err != nil {
			return c, err
		}
		c.Reason = r.String()
	}
	return c, ValidReason(c.Reason)
}

// demand: what takes a right away in an emergency needs nobody's approval; what cannot be undone, or gives back, may.
func (c ChangeKey) demand(x *execution, k Key) error {
	c.Action = c.meaning()
	return cmp.Or(x.demandAll(k.Class, append(x.state.Concerned(c).Also, c.Action)), c.requireEmptyWalletApproval(x, k))
}

// concerns: a waiting version puts a suspended key into use again. That is refused (mayActivate), unless the suspended version was reported stolen.
func (c ChangeKey) concerns(_ *State, r *Resource) {
	if c.Action == ActionActivate && r.Key.stopped() && r.Key.mayActivate() == nil {
		r.Also = []Action{ActionResume}
	}
}

// restarted is k when a command with the right to resume, and its approval, puts another version into use. That ends the key's suspension for its compromised
// versions, which cannot be resumed themselves: else nobody could rewrap what they protected without that right, for ever.
func (k Key) restarted() Key {
	if !k.stopped() {
		return k
	}
	ended := k.status().by
	k.Versions = slices.Clone(k.Versions)
	for i, v := range k.Versions {
		k.Versions[i] = v.bystander(ChangeKey{Action: ActionResume}, 0, ended)
	}
	return k
}

// meaning is the action that a revocation comes to.
func (c ChangeKey) meaning() Action {
	if c.Action == ActionRevoke {
		return revokedAs(c.Reason)
	}
	return c.Action
}

func (c ChangeKey) checkOccurred(x *execution) error {
	switch {
	case c.OccurredAt.IsZero():
		return nil
	case c.meaning() != ActionCompromise:
		return invalid("only a compromise takes a time of occurrence, not %s", c.Action.Verb())
	case c.OccurredAt.After(x.state.now):
		return invalid("a compromise at %s is in the future: the cluster's time is %s", stamp(c.OccurredAt), stamp(x.state.now))
	default:
		return nil
	}
}

// checkWait: the waiting time is the users' last chance to notice, so the class sets its least.
func (c ChangeKey) checkWait(x *execution, k Key) (ChangeKey, error) {
	class, ok := x.state.Classes().Get(k.Class)
	if !ok {
		return c, refuse(CodeInvalid, "key %s has the unknown class %s", k.Name, k.Class)
	}
	switch {
	case c.After == 0:
		c.After = class.MinDestroyWait
	case c.After < class.MinDestroyWait:
		return c, invalid("class %s requires a wait of at least %s before a destruction, not %s", class.Name, class.MinDestroyWait, c.After)
	case c.After > MaxDestroyWait:
		return c, invalid("a destruction can be scheduled at most %s ahead, not %s", MaxDestroyWait, c.After)
	}
	c.After = c.After.Truncate(time.Millisecond) // the log's resolution
	return c, nil
}

// mayActivate refuses to put another version of a suspended key into use, now or on a date.
func (k Key) mayActivate() error {
	if by := k.suspension(); by.Index != 0 {
		return refuse(CodeState, "key %s is suspended (%s), and another version would make it usable again: "+
			"check with the person who suspended it, and resume it first (conclave key resume)", k.Name, clip(by.Reason))
	}
	return nil
}

// fitting lists the versions to change, ascending; CodeState when there is none.
func fitting(k Key, c ChangeKey) ([]Version, error) {
	if err := k.mayActivate(); c.Action == ActionActivate && err != nil {
		return nil, err
	}
	if c.Version != 0 {
		v, ok := k.Version(c.Version)
		if !ok {
			return nil, refuse(CodeNotFound, "key %s has no version %d", k.Name, c.Version)
		}
		if _, ok := targetOf(c, v); !ok {
			return nil, misfit(k, c, v)
		}
		return []Version{v.Version}, nil
	}
	var fit []Version
	for _, v := range k.Versions {
		if c.Action == ActionDestroy && v.State == StateActive {
			return nil, misfit(k, c, v)
		}
		if _, ok := targetOf(c, v); ok {
			fit = append(fit, v.Version)
		}
	}
	if len(fit) == 0 {
		return nil, misfit(k, c, k.PrimaryVersion())
	}
	if c.Action == ActionResume {
		fit = k.suspendedLast(fit)
	}
	return fit, nil
}

// suspendedLast are the versions that the latest suspension stopped. Those that were suspended before it stay so: the end of a drill must not end a suspension after a theft.
func (k Key) suspendedLast(suspended []Version) []Version {
	latest := uint64(0)
	for _, n := range suspended {
		latest = max(latest, k.Versions[n-1].Suspended().Index)
	}
	return slices.DeleteFunc(suspended, func(n Version) bool { return k.Versions[n-1].Suspended().Index != latest })
}

// misfit names the state that is in the way, and what to do.
func misfit(k Key, c ChangeKey, v KeyVersion) error {
	if v.State == StateDestroyScheduled && v.Before == StateCompromised && c.meaning() == ActionCompromise {
		return refuse(CodeState, "key %s version %d is %s, and its compromise is already recorded: see its dates (conclave key show)",
			k.Name, v.Version, v.State)
	}
	if c.Action == ActionActivate && v.Unproved() {
		return refuse(CodeState, "key %s version %d: %s", k.Name, v.Version, v.Proof.WhyUnusable())
	}
	if c.Action == ActionSuspend && v.Suspended().Index != 0 {
		return refuse(CodeState, "key %s is already suspended (%s), and anyone who resumes it will not see your reason: "+
			"tell them, or revoke it permanently (conclave key revoke)", k.Name, clip(v.Suspended().Reason))
	}
	return refuse(CodeState, "key %s version %d is %s: %s is not possible; %s", k.Name, v.Version, v.State, c.Action.Verb(), advice(c.Action, v.State))
}

func advice(action Action, from KeyState) string {
	switch {
	case action == ActionDestroy && from == StateActive:
		return "an active version cannot be destroyed, so deactivate it first (conclave key deactivate)"
	case action == ActionActivate:
		return "only a pre-active version can be activated"
	case action == ActionReopen:
		return "only a deactivated version whose recipient period has ended, or whose key agreements have, can be reopened"
	case action == ActionResume:
		return "only a suspended version can be resumed"
	case action == ActionCancelDestroy:
		return "only a scheduled destruction can be cancelled"
	case from == StatePreActive:
		return "it is not in use yet: postpone its activation (conclave key update --activate-at), or destroy it (conclave key destroy)"
	case from == StateDestroyScheduled:
		return "cancel the destruction first (conclave key cancel-destroy)"
	case from == StateDestroying || from == StateDestroyed || from == StateDestroyedCompromised:
		return "a destruction cannot be undone"
	default:
		return "see the states of its versions (conclave key show)"
	}
}
