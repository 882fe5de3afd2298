package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// CreateClass makes a custom class.
type CreateClass struct {
	Class Class `cbor:"1,keyasint,omitzero"`
}

// UpdateClass replaces the controls of a custom class and so of all its keys. Lowering any of them needs approval, or a reason, see
// ReasonSufficesToLower.
type UpdateClass struct {
	Class    Class  `cbor:"1,keyasint,omitzero"`
	Revision uint64 `cbor:"2,keyasint,omitempty"` // of the class as its author read it; 0: any
	Reason   string `cbor:"3,keyasint,omitempty"`
}

// DeleteClass removes a custom class of which there is no key.
type DeleteClass struct {
	Name string `cbor:"1,keyasint,omitempty"`
}

// SetKeyClass moves a key to another class. Lowering a control needs approval, or a reason, see
// ReasonSufficesToLower.
type SetKeyClass struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Class  string  `cbor:"2,keyasint,omitempty"`
	Reason string  `cbor:"3,keyasint,omitempty"`
}

func (c SetKeyClass) key() KeyName { return c.Name }
func (c SetKeyClass) basis(s *State) any {
	return []any{s.Classes().Record(c.Class), s.Access().ids(func(g *Grant) bool { return g.Scope == ScopeOfClass(c.Class) })}
}
func (c UpdateClass) basis(s *State) any { return c.premises(s, s.cluster.Lockdowns) }
func (c UpdateClass) premises(s *State, lockdowns []Lockdown) premises {
	return premises{s.Classes().Record(c.Class.Name), s.cluster.Moved, lockdowns}
}
func (c DeleteClass) basis(s *State) any { return s.Classes().Record(c.Name) }

// concerns: to change a class is to give each of its keys another.
func (c UpdateClass) concerns(s *State, r *Resource) {
	if was, known := s.Classes().Get(c.Class.Name); known {
		r.Scopes, r.Also = []Scope{ScopeOfClass(was.Name)}, append(c.Class.amountsTo(was), ActionOf(SetKeyClass{}))
	}
}

func (c SetKeyClass) concerns(s *State, r *Resource) {
	r.Into = c.Class
	if is, known := s.Classes().Get(c.Class); known && r.Key != nil {
		was, _ := s.Classes().Get(r.Key.Class)
		r.Also = is.amountsTo(was)
	}
	r.noteMove(s, func(k *Key) { k.Class = c.Class })
	if r.Key != nil && s.Access().widens(r.Key.Class, c.Class) {
		r.Also = append(r.Also, ActionGrant)
		for _, deny := range s.Access().naming(func(g *Grant) bool { return g.Deny && g.Scope == ScopeOfClass(r.Key.Class) }) {
			r.Governed = append(r.Governed, cmp.Or(deny.Reach, deny.Scope))
		}
	}
}

// widens reports whether somebody may gain a right to a key that moves from one class to another.
func (a Access) widens(from, to string) bool {
	return len(a.naming(func(g *Grant) bool {
		return g.Deny && g.Scope == ScopeOfClass(from) || !g.Deny && g.Scope == ScopeOfClass(to)
	})) > 0
}

func classSubject(name string) string { return "class/" + name }

func (c CreateClass) apply(x *execution) error {
	if err := cmp.Or(ValidClass(c.Class), x.checkNamesLevel(c.Class.DecryptWithoutQuorumFor...)); err != nil {
		return err
	}
	if x.state.Classes().Record(c.Class.Name) != nil {
		return refuse(CodeExists, "class %s already exists", c.Class.Name)
	}
	if x.state.classes.Len() >= MaxClasses {
		return refuse(CodeLimit, "there are %d classes, which is the limit", MaxClasses)
	}
	class := c.Class.normal()
	if err := class.attainable(x, Class{}); err != nil {
		return err
	}
	if err := class.demandAutoDestroyApprovals(x); err != nil {
		return err
	}
	class.CreatedAt, class.Revision = x.state.now, x.index
	x.state.classes.Set(class.Name, &class)
	x.emit(Event{Subject: classSubject(class.Name), Detail: class.told(Class{})})
	return nil
}

// replay creates the class, which gives nobody a right. It may have replaced a deleted class of the same name.
func (c CreateClass) replay(r *restore) Taken {
	switch was, known := r.state.Classes().Get(c.Class.Name); {
	case !known:
		return r.repeat(classSubject(c.Class.Name), c)
	case narrows(c.Class.normal(), was):
		return r.repeat(classSubject(was.Name), UpdateClass{Class: c.Class})
	}
	return Taken{}
}

// apply is a restriction if it forbids anything: nodes that have not applied it go by the old controls.
func (c UpdateClass) apply(x *execution) error {
	if err := cmp.Or(ValidClass(c.Class), x.checkNamesLevel(c.Class.DecryptWithoutQuorumFor...)); err != nil {
		return err
	}
	was, err := x.changeableClass(c.Class.Name)
	if err != nil {
		return err
	}
	if c.Revision != 0 && c.Revision != was.Revision {
		return refuse(CodeVersionConflict, "class %s has changed at index %d since revision %d was read: read it again", was.Name, was.Revision, c.Revision)
	}
	is := c.Class.normal()
	is.CreatedAt, is.Revision = was.CreatedAt, x.index
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := x.checkClassChange(is, was, c.Reason, func(yield func(*Key) bool) { x.state.Classes().keys(is.Name, yield) }); err != nil {
		return err
	}
	if narrows(is, was) || longer(is.OriginatorPeriod, was.OriginatorPeriod) { // a restore must hear of an end that was put off
		if err := x.roomForBarrier(); err != nil {
			return err
		}
		x.restrict(classSubject(is.Name))
		is.noteLeaving(x, was)
	} else {
		x.gives()
	}
	is.put(x, was)
	x.emit(Event{Subject: classSubject(is.Name), Reason: c.Reason, Detail: is.told(was)})
	if longer(was.DataLifetime, is.DataLifetime) {
		x.keepVersionsReadLate(func(yield func(*Key) bool) { x.state.Classes().keys(is.Name, yield) })
	}
	return nil
}

func (c UpdateClass) replay(r *restore) Taken {
	was, known := r.state.Classes().Get(c.Class.Name)
	if !known {
		return Taken{}
	}
	if longer(c.Class.OriginatorPeriod, was.OriginatorPeriod) {
		r.cannot(postponed)
	}
	if !narrows(c.Class.normal(), was) {
		return r.finish(classSubject(was.Name))
	}
	c.Revision = 0
	return r.repeat(classSubject(was.Name), c)
}

func (x *execution) changeableClass(name string) (Class, error) {
	c, ok := x.state.Classes().Get(name)
	switch {
	case !ok:
		return Class{}, refuse(CodeNotFound, "there is no class %q", clip(name))
	case c.BuiltIn():
		return Class{}, invalid("class %s is built in and cannot be changed: create your own (conclave class create)", name)
	}
	return c, nil
}

// checkClassChange: what is lower needs approval; what would break stands in the way, and is named.
func (x *execution) checkClassChange(is, was Class, reason string, keys func(func(*Key) bool)) error {
	lowered := Lowered(is, was)
	if len(lowered) > 0 && x.alone {
		return refuse(CodeConflict, "%s would be lower than in class %s, and a restore repeats only what takes rights away", strings.Join(lowered, ", "), was.Name)
	}
	rule := x.state.Approvals().Rule(approveLower)
	if len(lowered) > 0 && !slices.ContainsFunc(lowered, func(control string) bool { return !ReasonSufficesToLower(control) }) {
		if rule = approvalOf(x.state.cluster.Approvals, approveLower); strings.TrimSpace(reason) == "" {
			return invalid("%s would be lower than in class %s: give a reason, which is logged (--reason)", strings.Join(lowered, ", "), was.Name)
		}
	}
	if err := cmp.Or(is.attainable(x, was), x.demand(was.Name, x.deed.Action)); err != nil {
		return err
	}
	if err := x.demandAll(was.Name, is.hastens(was)); err != nil {
		return err
	}
	if len(lowered) > 0 { // a rule that is dropped or lowered is approved by its own approvers
		dropped := slices.DeleteFunc(slices.Clone(was.Approvals), func(a Approval) bool { return !is.Approval(a.Operation).lower(a) })
		if err := x.need(strings.Join(lowered, ", ")+" would be lower than in class "+was.Name, append(dropped, rule)...); err != nil {
			return err
		}
	}
	if is.DecryptWhileSuspended && !was.DecryptWhileSuspended { // it ends a part of every lockdown and suspension
		var ends []Approval
		locked := false
		for k := range keys {
			if x.state.cluster.Lockdown(k) != nil {
				ends, locked = append(ends, x.state.Approvals().Rule(approveLift)), true
			}
			if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.status().resumable() }) {
				ends = append(ends, x.state.Approvals().For(ActionResume.Deed(), &was)...)
			}
		}
		if locked && x.probe != nil && x.state.FeatureLevel() >= namedLockdownLevel {
			x.probe.Why = strings.TrimSuffix("keys under a lockdown could decrypt again; "+x.probe.Why, "; ")
		}
		if err := x.need("", ends...); err != nil {
			return err
		}
	}
	const shown = 3
	var breaks []ClassEffect
	n := 0
	keys(func(k *Key) bool {
		for _, e := range is.breaks(x.state, k, x.state.now) {
			if n++; len(breaks) < shown {
				breaks = append(breaks, e)
			}
		}
		return true
	})
	if n == 0 {
		return nil
	}
	var words []string
	for _, e := range breaks {
		words = append(words, clip(string(e.Key))+": "+e.Why)
	}
	if n > shown {
		words = append(words, "…")
	}
	return refuse(CodeConflict, "%d key versions conflict with class %s (%s): rotate or destroy them, or choose another class",
		n, is.Name, strings.Join(words, "; "))
}

// amountsTo lists the rights that it takes to give keys this class after another. To let suspended keys decrypt ends a part of every suspension and lockdown.
func (is Class) amountsTo(was Class) []Action {
	if is.DecryptWhileSuspended && !was.DecryptWhileSuspended {
		return append(is.hastens(was), ActionResume, ActionOf(LiftLockdown{}))
	}
	return is.hastens(was)
}

// hastens lists what happens to keys sooner than in another class: a period is a date for each of them.
func (is Class) hastens(was Class) (all []Action) {
	var effects ControlEffect
	for c := range Controls() {
		if c.isTightened(is, was) {
			effects |= c.effects
		}
	}
	if effects&DeactivatesVersions != 0 {
		all = append(all, ActionDeactivate)
	}
	if effects&DestroysVersions != 0 {
		all = append(all, ActionDestroy)
	}
	if effects&RotatesKeys != 0 {
		all = append(all, ActionOf(RotateKey{}))
	}
	return all
}

// attainable refuses approvals that nobody could give and names that are nobody's, unless the class before had them, too. A misspelt name would only show in an outage.
func (is Class) attainable(x *execution, was Class) error {
	for _, w := range is.newlyNamed(was) {
		if err := w.known(x.state); err != nil && !x.alone {
			return err
		}
	}
	for _, a := range is.Approvals {
		if had := was.Approval(a.Operation); had.Quorum != a.Quorum || had.Passkeys != a.Passkeys || !slices.Equal(had.Groups, a.Groups) {
			if err := a.attainable(x); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteLeaving remembers when keys ceased to be used under the longer lease: until that is in force everywhere, a node that does not
// know may go on for as long as that lease lasts.
func (is Class) noteLeaving(x *execution, was Class) {
	if was.Lease == LeaseAvailable && is.Lease != LeaseAvailable {
		x.state.leftAvailable = x.index
	}
}

// put stores a class and rebuilds the due dates of its keys if it has a period that it had not: else dates follow the class by
// themselves (see schedule).
func (is Class) put(x *execution, was Class) {
	grown := is.RotateEvery != 0 && was.RotateEvery == 0 || is.OriginatorPeriod != 0 && was.OriginatorPeriod == 0 ||
		is.RecipientPeriod != 0 && was.RecipientPeriod == 0
	automatic := max(is.PublishBefore, is.AutoDestroy, was.PublishBefore, was.AutoDestroy) != 0 ||
		slices.ContainsFunc(x.state.Issuers().KeysWithRenewal(), func(k *Key) bool { return k.Class == is.Name })
	if automatic { // the index has these dates with their periods added
		x.state.Classes().keys(is.Name, func(k *Key) bool {
			for _, e := range k.duesIn(&was) {
				x.state.schedule.Delete(e)
			}
			return true
		})
	}
	x.state.classes.Set(is.Name, &is)
	if grown || automatic {
		x.state.Classes().keys(is.Name, func(k *Key) bool { k.plan(x.state); return true })
	}
}

func (c DeleteClass) apply(x *execution) error {
	class, err := x.changeableClass(c.Name)
	if err != nil {
		return err
	}
	if n := x.state.Classes().Count(c.Name); n > 0 {
		return refuse(CodeConflict, "%d keys are in class %s: move them to another class first (conclave key set-class)", n, c.Name)
	}
	if n := len(x.state.Access().naming(func(g *Grant) bool { return g.Scope == ScopeOfClass(c.Name) })); n > 0 {
		return refuse(CodeConflict, "%d grants name class %s, and would apply to a later class with that name: remove them first (%s)",
			n, c.Name, suggest.Command("conclave grant list --path class:%s", c.Name))
	}
	if err := x.demand(class.Name, x.deed.Action); err != nil {
		return err
	}
	if len(class.Approvals) > 0 || class.MFA { // its name can be given to a class without them
		if err := x.need("what class "+class.Name+" demands of people would end", append(slices.Clone(class.Approvals), x.state.Approvals().Rule(approveLower))...); err != nil {
			return err
		}
	}
	x.state.classes.Delete(c.Name)
	x.emit(Event{Subject: classSubject(c.Name)})
	return nil
}

// apply is always a restriction: a node that has not applied it goes by the old controls.
func (c SetKeyClass) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err == nil {
		err = k.changeable()
	}
	if err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	is, err := x.state.Classes().known(c.Class)
	if err != nil {
		return err
	}
	was, _ := x.state.Classes().Get(k.Class)
	if is.Name == was.Name {
		return refuse(CodeExists, "key %s is already in class %s", k.Name, is.Name)
	}
	if err := is.demandFactor(x, x.deed.Action); err != nil { // as for making the key there
		return err
	}
	if err := x.checkClassChange(is, was, c.Reason, func(yield func(*Key) bool) { yield(&k) }); err != nil {
		return err
	}
	if deny := x.denied(func(g *Grant) bool { return g.Scope == ScopeOfClass(was.Name) }); deny != nil {
		return refuse(CodeDenied, "an administrator's deny (%s) names class %s, so only an administrator can move a key out of it",
			deny.ID(), was.Name)
	}
	if err := x.need("", is.Approval(DeedOf(CreateKey{}).Approval)); err != nil { // else a key is made in another class, and moved
		return err
	}
	if err := x.requireClassMoveApprovals(was, is); err != nil {
		return err
	}
	if is.HardwareOnly && k.hasImportedSecret() {
		if err := is.admitImported(x); err != nil {
			return err
		}
	}
	moved := k
	moved.Class = is.Name
	if err := cmp.Or(x.usable(is.Name), x.keepLockdowns(&k, &moved), x.state.cluster.Hold.keep(x, &k, &moved), x.demandIf(x.state.Access().widens(was.Name, is.Name), approveGrant)); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	is.noteLeaving(x, was)
	k.voidUses(x)
	left := x.leftDetail(&k, &moved)
	k.Class, x.state.cluster.Moved = is.Name, x.index
	x.state.setKey(k)
	x.result.KeyID = k.ID
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), Reason: c.Reason,
		Detail: strings.TrimSpace("from="+was.Name+" class="+is.Name+" "+is.told(was)) + left,
	})
	if longer(was.DataLifetime, is.DataLifetime) {
		x.keepVersionsReadLate(func(yield func(*Key) bool) { yield(&k) })
	}
	return nil
}

// replay moves the key even if that takes nothing away now, because the class may be narrowed later.
func (c SetKeyClass) replay(r *restore) Taken {
	k := r.livingKey(c.Name)
	if k == nil || k.Class == c.Class {
		return Taken{}
	}
	if r.state.Access().widens(k.Class, c.Class) {
		r.cannot("the key stays in class " + k.Class + ", because the move would add access: it leaves a deny or comes under a grant")
		return r.finish(keySubject(c.Name))
	}
	if hold := r.state.cluster.Hold; hold != nil && slices.Contains(hold.Lacking, classSubject(c.Class)) {
		r.cannot("class " + c.Class + " lacks a restriction")
	}
	return r.repeat(keySubject(c.Name), c)
}

// ClassEffect is what a change of class means for a version of a key.
type ClassEffect struct {
	Key     KeyName
	Version Version
	Control string
	Why     string
	// Keeps and Releases report that the class would make the version kept, or end that.
	Keeps, Releases bool
	// Fate is the version's fate in the class. Only an effect of auto_destroy has it.
	Fate Fate
}

// breaks lists what of a key a class forbids for good. Versions without material are past it.
func (c Class) breaks(s *State, k *Key, now Time) []ClassEffect {
	var all []ClassEffect
	add := func(v Version, control, why string) {
		all = append(all, ClassEffect{Key: k.Name, Version: v, Control: control, Why: why})
	}
	for _, v := range k.Versions {
		if v.State >= StateDestroying {
			continue
		}
		if !c.allows(k.Algorithm) {
			add(v.Version, "algorithms", k.Algorithm+" is not allowed")
		}
		if v.Exportable && !c.Export {
			add(v.Version, "export", "its material is exportable")
		}
		if c.HardwareOnly && v.MadeInSoftware && !s.cluster.Dev {
			if why := c.whyOriginRefused(s, k, &v); why != "" {
				add(v.Version, "hardware_only", why)
			}
		}
		if kind := k.Kind(); kind.HasFetchableSecret() && !c.Export {
			add(v.Version, "export", "it is "+kind.Noun+", which is handed out to clients")
		}
		if end := v.ActivatedAt.Add(c.OriginatorPeriod); c.OriginatorPeriod != 0 && !k.renews() && k.Kind().ClassPeriods &&
			!k.RollsOver(&c) && (v.State == StateActive || v.State == StateSuspended) && !end.After(now) {
			add(v.Version, "originator_period", "it ended at "+stamp(end)+
				", and the version would be deactivated immediately and permanently: choose a longer period, or deactivate it first (conclave key "+
				"deactivate)")
		}
		if v.State == StateDestroyScheduled && !v.DestroyAt.IsZero() && v.DestroyAt.Sub(v.ChangedAt) < c.MinDestroyWait {
			add(v.Version, "min_destroy_wait", "it is scheduled for destruction at "+
				stamp(v.DestroyAt)+", after a shorter wait than the class allows: cancel that first (conclave key cancel-destroy)")
		}
	}
	if k.OnTrial() && k.hasMaterial() && c.OriginatorPeriod != 0 {
		add(k.Primary, "originator_period", whyTrialNeedsNoPeriod(k.Name))
	}
	if u := s.Ledger().Record(k.ID); u != nil && k.hasMaterial() && !u.Limit.within(c.Budget) {
		add(0, "budget", "its own usage limit, "+u.Limit.String()+", is more than the class allows: lower it first (conclave key limit)")
	}
	if u := s.Ledger().Record(k.ID); u != nil && k.hasMaterial() && !u.Limit.None() && c.DecryptWithoutQuorum != 0 {
		add(0, "decrypt_without_quorum", "it has its own usage limit, which needs a quorum: remove that first (conclave key limit)")
	}
	if len(all) == 0 && c.HardwareOnly && !s.cluster.Dev && k.hasMaterial() {
		for _, n := range s.nodes.Values() {
			if !n.Device.HardwareSafe && n.DrainedAt == 0 { // a witness or a drained node opens no key, see canUse
				add(0, "hardware_only", "node "+string(n.ID)+" has no hardware boundary")
				break
			}
		}
	}
	return all
}

// hasMaterial reports whether any version can still be used for anything secret.
func (k Key) hasMaterial() bool {
	return slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.State < StateDestroying })
}

// follows lists what the scheduler would do to a key under a class at once, and the destructions that the class would add or
// bring forward. The ends of recipient periods come first, because they do the most harm.
// They are found by running the schedule, which has one only after the deactivation.
func (c Class) follows(s *State, k *Key, now Time) []ClassEffect {
	var all []ClassEffect
	add := func(v Version, kind DueKind, at Time) {
		why := kind.String() + " was due at " + stamp(at)
		if kind == DueProcessingEnd && k.Processes() {
			why += ", so DECRYPTION ENDS, and what this version protects becomes unreadable"
		}
		all = append(all, ClassEffect{Key: k.Name, Version: v, Control: kind.controlName(), Why: why})
	}
	for _, l := range s.Schedule().comingLosses(k, &c) {
		if l.Kind == DueProcessingEnd && !l.At.After(now) {
			add(l.Version, l.Kind, l.At)
		}
	}
	planned := s.Schedule().appendDues(nil, k)
	outlived := s.Schedule().usesPastLifetime(&c, k)
	kept := func(n Version) bool {
		return slices.ContainsFunc(outlived, func(u VersionUse) bool { return u.Version == n })
	}
	for _, e := range k.duesIn(&c) {
		byClass := e.class != "" || e.kind == DueWithdraw || (e.kind == DueRotate && k.RollsOver(&c))
		at := s.Schedule().step(k, &c, e.kind, e.version, e.in(&c)).Until
		alreadyPlanned := func(p dueEntry) bool { return p.kind == e.kind && p.version == e.version && !p.at.After(e.at) }
		if e.kind == DueRetire && !kept(e.version) && !slices.ContainsFunc(planned, alreadyPlanned) {
			why := "the class would schedule its destruction at " + stamp(max(at, e.at, now))
			v := k.VersionRecord(e.version)
			fate := s.Schedule().fate(k, &c, v, s.Schedule().step(k, &c, e.kind, e.version, e.at), now)
			all = append(all, ClassEffect{Key: k.Name, Version: e.version, Control: e.kind.controlName(), Why: why, Fate: fate})
			continue
		}
		if !byClass || e.kind == DueProcessingEnd || at.IsZero() || at.After(now) {
			continue
		}
		add(e.version, e.kind, at)
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if kept(v.Version) && s.Schedule().Kept(k, v) == nil {
			why := "it was read after this data lifetime would have ended, so it would be kept"
			all = append(all, ClassEffect{Key: k.Name, Version: v.Version, Control: "data_lifetime", Why: why, Keeps: true})
		} else if s.Schedule().Kept(k, v) != nil && v.keepEvidence(&c) == nil {
			why := "it is kept for a late read, which this data lifetime covers, so it is released and can be destroyed"
			all = append(all, ClassEffect{Key: k.Name, Version: v.Version, Control: "data_lifetime", Why: why, Releases: true})
		} else if f := s.Schedule().finishUnderClass(&c, k, v); f.Reached(now) && !s.Schedule().Finish(k, v).Reached(now) {
			why := "its data lifetime ended at " + stamp(f.At) + ", so it counts as finished, and can be destroyed"
			all = append(all, ClassEffect{Key: k.Name, Version: v.Version, Control: "data_lifetime", Why: why})
		}
	}
	return all
}

// ClassCheck is the verdict on a change of class before it is made.
type ClassCheck struct {
	Raised, Lowered []string
	Breaks, Follows []ClassEffect
	More            bool // a list is longer than limit
}

// Check says what replacing a class by is, or moving the named key to it, would do at a time; at most limit effects of each sort.
func (is Class) Check(s *State, was Class, key KeyName, now Time, limit int) ClassCheck {
	is = is.normal()
	check := ClassCheck{Raised: Raised(is, was), Lowered: Lowered(is, was)}
	take := func(list []ClassEffect, more []ClassEffect) []ClassEffect {
		if room := limit - len(list); len(more) > room {
			check.More, more = true, more[:room]
		}
		return append(list, more...)
	}
	look := func(k *Key) bool {
		check.Breaks, check.Follows = take(check.Breaks, is.breaks(s, k, now)), take(check.Follows, is.follows(s, k, now))
		return true
	}
	if k := s.KeyRecord(key); k != nil {
		look(k)
	} else {
		s.Classes().keys(is.Name, look)
	}
	return check
}
