package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Metadata is what users say of a key beside its labels; most keys have none.
type Metadata struct {
	Description string `cbor:"1,keyasint,omitempty"`
	Purpose     string `cbor:"2,keyasint,omitempty"`
	Links       []Link `cbor:"3,keyasint,omitempty"` // sorted
}

// Link ties a key to another object.
type Link struct {
	Kind   LinkKind `cbor:"1,keyasint,omitempty"`
	Target string   `cbor:"2,keyasint,omitempty"`
}

// LinkKind says what a link means.
type LinkKind string

const (
	LinkReplaces    LinkKind = "replaces"     // the target is a key's name
	LinkDerivedFrom LinkKind = "derived-from" // the target is a key's name
	LinkCertificate LinkKind = "certificate"  // the target names a certificate: a serial number, a URL, a subject
)

// Limits of metadata.
const (
	MaxPurpose = 128 // bytes
	MaxLinks   = 16
	maxTarget  = 512 // bytes: a key's name, or a URL
)

// Dates are the planned and passed dates of a version that most do not have.
type Dates struct {
	ActivateAt        Time `cbor:"1,keyasint,omitempty"` // of a pre-active one
	DeactivateAt      Time `cbor:"2,keyasint,omitempty"` // of one that is or will be active
	ProcessingEndedAt Time `cbor:"3,keyasint,omitempty"` // the recipient period of its class is over
	ExportedAt        Time `cbor:"4,keyasint,omitempty"` // its material left the cluster, last
	PutOff            Time `cbor:"5,keyasint,omitempty"` // when it would become active if the key were not suspended; resuming the key plans it again

	// IssuesAt is when an active version of a CA takes over, after it has published its CRL. See issuerswitch.go.
	IssuesAt Time `cbor:"6,keyasint,omitempty" level:"6"`
}

// with returns a changed copy: states share what is pointed to.
func (d *Dates) with(change func(*Dates)) *Dates {
	var c Dates
	if d != nil {
		c = *d
	}
	change(&c)
	return &c
}

// without is with, and nil when nothing is left.
func (d *Dates) without(change func(*Dates)) *Dates {
	if c := d.with(change); *c != (Dates{}) {
		return c
	}
	return nil
}

func (v KeyVersion) processingEnded() bool {
	return v.Dates != nil && !v.Dates.ProcessingEndedAt.IsZero()
}

// UpdateKey changes what users say of a key. Nil and empty lists leave alone what they are about.
type UpdateKey struct {
	Name         KeyName  `cbor:"1,keyasint,omitempty"`
	Revision     uint64   `cbor:"2,keyasint,omitempty"` // of the key as its author read it; 0: any
	SetLabels    []Label  `cbor:"3,keyasint,omitempty"`
	RemoveLabels []string `cbor:"4,keyasint,omitempty"`
	Description  *string  `cbor:"5,keyasint,omitempty"`
	Purpose      *string  `cbor:"6,keyasint,omitempty"`
	Owner        *Actor   `cbor:"7,keyasint,omitempty"`
	AddLinks     []Link   `cbor:"8,keyasint,omitempty"`
	RemoveLinks  []Link   `cbor:"9,keyasint,omitempty"`
	Version      Version  `cbor:"10,keyasint,omitempty"` // of the dates; 0: the primary one
	ActivateAt   *Time    `cbor:"11,keyasint,omitempty"`
	DeactivateAt *Time    `cbor:"12,keyasint,omitempty"` // the zero time: as the class says
	// NeverExportable forbids every export from now on, for good.
	NeverExportable bool           `cbor:"13,keyasint,omitempty"`
	RotateEvery     *time.Duration `cbor:"14,keyasint,omitempty"` // see Key; 0 ends it
	// Primary makes another active version the one that callers get who name none; 0: it stays.
	Primary Version `cbor:"15,keyasint,omitempty"`
	// LogValues adds the old and new values to the event: see Edit. The proposer sets it, so that earlier entries replay with their
	// own texts. It is not the client's choice, and so no part of the request's hash.
	LogValues bool `cbor:"16,keyasint,omitempty" level:"2" json:"-"`
}

func (c UpdateKey) key() KeyName { return c.Name }
func (c UpdateKey) dated() bool  { return c.ActivateAt != nil || c.DeactivateAt != nil }

func (c UpdateKey) concerns(s *State, r *Resource) {
	if r.Also = c.plans(r.Key); c.admits(r.Key) {
		r.Also = append(r.Also, ActionGrant)
	}
	r.noteMove(s, func(k *Key) {
		if labels, err := changedLabels(k.Labels, c); err == nil { // else the update is refused
			k.Labels = labels
		}
		k.Owner = *cmp.Or(c.Owner, &k.Owner)
	})
	if k := r.Key; k != nil && !k.PublicOnly && c.Primary != 0 && c.Primary != k.Primary {
		if v, _ := k.Version(c.Primary); v.Imported || v.Exportable { // the caller may know it: see ImportVersion
			r.Also = append(r.Also, k.secretUse())
		}
	}
}

// admits reports whether the label users gets a name that it has not.
func (c UpdateKey) admits(k *Key) bool {
	return slices.ContainsFunc(Key{Labels: c.SetLabels}.Users(), func(user string) bool { return k == nil || !k.MayUse(user) })
}

// grows: when there is more to remember of what users say. What cannot be applied changes nothing.
func (c UpdateKey) grows(s *State) bool {
	k, known := s.Key(c.Name)
	labels, err := changedLabels(k.Labels, c)
	return known && err == nil && len(fmt.Sprint(labels, changedMetadata(k.Meta(), c))) > len(fmt.Sprint(k.Labels, k.Meta()))
}

func validMetadata(m Metadata) error {
	if err := validText("the description", m.Description, MaxDescription); err != nil {
		return err
	}
	if err := validText("the purpose", m.Purpose, MaxPurpose); err != nil {
		return err
	}
	if len(m.Links) > MaxLinks {
		return invalid("a key may have at most %d links; this one has %d", MaxLinks, len(m.Links))
	}
	for _, l := range m.Links {
		if err := validLink(l); err != nil {
			return err
		}
	}
	return nil
}

func validLink(l Link) error {
	switch l.Kind {
	case LinkReplaces, LinkDerivedFrom:
		return ValidKeyName(l.Target)
	case LinkCertificate:
		if l.Target == "" {
			return invalid("a link to a certificate needs a target")
		}
		return validText("the link's target", l.Target, maxTarget)
	default:
		return invalid("link %q: use %s, %s or %s", clip(string(l.Kind)), LinkReplaces, LinkDerivedFrom, LinkCertificate)
	}
}

func compareLinks(a, b Link) int {
	return cmp.Or(strings.Compare(string(a.Kind), string(b.Kind)), strings.Compare(a.Target, b.Target))
}

// newMetadata is nil when there is nothing to keep.
func newMetadata(m Metadata) *Metadata {
	m.Links = slices.Compact(slices.SortedFunc(slices.Values(m.Links), compareLinks)) // nil if there is none
	if reflect.ValueOf(m).IsZero() {
		return nil
	}
	return &m
}

// Meta is the key's metadata, zero if it has none.
func (k Key) Meta() Metadata {
	if k.Metadata == nil {
		return Metadata{}
	}
	return *k.Metadata
}

// apply is a restriction if it takes users, the right to export, or time away, or turns to another primary version.
func (c UpdateKey) apply(x *execution) error {
	old, err := x.findKey(c.Name)
	if err == nil {
		err = old.changeable()
	}
	if err != nil {
		return err
	}
	if err := x.demand(old.Class, x.deed.Action); err != nil {
		return err
	}
	if c.Revision != 0 && c.Revision != old.Revision {
		return refuse(CodeVersionConflict, "key %s has changed at index %d since revision %d was read: read it again", old.Name, old.Revision, c.Revision)
	}
	k, told, err := c.updated(x, old)
	if err != nil {
		return err
	}
	if len(told) == 0 {
		return invalid("the update of key %s changes nothing", old.Name)
	}
	amounts := c.plans(&old)
	if k.Primary != old.Primary && k.knownElsewhere(k.Primary) {
		amounts = append(amounts, k.secretUse())
	}
	if err := cmp.Or(x.demandAll(old.Class, amounts), x.demandIf(c.admits(&old), approveGrant), x.keepLockdowns(&old, &k), x.state.cluster.Hold.keep(x, &old, &k)); err != nil {
		return err
	}
	if len(c.takes(&old)) == 0 && !c.postpones(x.state) && !c.locksDown(x.state) && k.Primary == old.Primary {
		x.gives()
	} else if c.Version == 0 && (c.ActivateAt != nil || c.DeactivateAt != nil) { // the log names the version: a backup may have another primary one
		c.Version = old.Primary
		if x.command, err = EncodeCommand(withoutLogValues(c)); err != nil || len(x.command) > maxRestriction {
			return invalid("the update is too large for the lifecycle log: split it into several")
		}
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	x.state.setKey(k)
	x.result.KeyID = k.ID
	e := Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Detail: strings.Join(told, " ") + x.leftDetail(&old, &k)}
	if c.LogValues {
		e.Detail += editsDetail(editsBetween(&old, &k))
	}
	if k.Primary != old.Primary {
		e.Action, e.Version = actionSetPrimary, k.Primary
		if u := x.state.Ledger().Record(k.ID); u != nil {
			u.noteWear(x.state)
		}
	}
	x.emit(e)
	if k.VersionRecord(k.Primary).SignedOff() {
		k.withdrawSignOff(x, k.Primary, BecausePrimary, "", "it became the primary version")
	}
	return nil
}

func (c UpdateKey) replay(r *restore) Taken {
	if c.postpones(r.state) {
		r.cannot(postponed)
	}
	if c.locksDown(r.state) {
		r.cannot("it brought the key under a lockdown: give it the label or the owner again")
	}
	r.cannot(c.turnsAway(r.state)...)
	var parts []Command
	if k := r.livingKey(c.Name); k != nil {
		parts = append(c.takes(k), c.endsLater(k)...)
	}
	taken := r.repeat(keySubject(c.Name), parts...)
	if taken.Applied {
		c.noteRest(r)
	}
	return taken
}

// noteRest reports what the update would still change after its restrictions were replayed.
func (c UpdateKey) noteRest(r *restore) {
	x := r.state.scratch(r.entry)
	k, _ := x.findKey(c.Name)          // it has just been updated
	next, rest, err := c.updated(x, k) // rest also lists unchanged dates
	if err != nil || len(rest) > 0 && !bytes.Equal(must(encoding.Marshal(next)), must(encoding.Marshal(k))) {
		r.note("its restrictions are in force, but not all of this: " + cmp.Or(strings.Join(rest, " "), "its other settings"))
	}
}

// postpones reports whether the update postpones or removes the final end of the key.
func (c UpdateKey) postpones(s *State) bool {
	k := s.KeyRecord(c.Name)
	if k == nil || c.DeactivateAt == nil || s.Schedule().finalEnd(k).IsZero() || cmp.Or(c.Version, k.Primary) != k.Primary {
		return false
	}
	d := k.PrimaryVersion().Dates
	return d != nil && !d.DeactivateAt.IsZero() && (c.DeactivateAt.IsZero() || c.DeactivateAt.After(d.DeactivateAt))
}

// turnsAway: another version than the one that was chosen is the primary one here, or will be on its date. The choice is not repeated, because it can put a key into use again.
func (c UpdateKey) turnsAway(s *State) []string {
	stored, lives := s.keys.Get(c.Name)
	k := stored.record()
	if !lives || c.Primary == 0 {
		return nil
	}
	if c.Primary == k.Primary && !slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.Version > k.Primary && v.underlying() == StatePreActive }) {
		return nil
	}
	return []string{fmt.Sprintf("it made version %d the primary one, and here another would protect: choose again (conclave key set-primary), or rotate", c.Primary)}
}

// takes is what of an update takes away from a key: who uses it, its export, or time. Each part is applied alone, so one that fails does not stop the others.
func (c UpdateKey) takes(k *Key) (parts []Command) {
	if c, less := c.takesRights(k); less {
		parts = append(parts, c)
	}
	if c, less := c.takesTime(k); less {
		parts = append(parts, c)
	}
	if c.RotateEvery != nil && longer(k.RotateEvery, *c.RotateEvery) {
		parts = append(parts, UpdateKey{Name: k.Name, RotateEvery: c.RotateEvery})
	}
	return parts
}

// endsLater is the end of a version that is not here, which may have been the end of the key. It fails, and that holds the key.
func (c UpdateKey) endsLater(k *Key) []Command {
	_, has := k.Version(cmp.Or(c.Version, k.Primary))
	if has || c.DeactivateAt == nil || c.DeactivateAt.IsZero() || k.status().underlying >= StateDeactivated {
		return nil
	}
	return []Command{UpdateKey{Name: k.Name, Version: c.Version, DeactivateAt: c.DeactivateAt}}
}

// takesTime: a version that is here is to begin later, or to end earlier.
func (c UpdateKey) takesTime(k *Key) (UpdateKey, bool) {
	v, _ := k.Version(cmp.Or(c.Version, k.Primary))
	again, planned := UpdateKey{Name: k.Name, Version: v.Version}, Dates{}
	if v.Dates != nil {
		planned = *v.Dates
	}
	if at := c.ActivateAt; at != nil && v.State == StatePreActive && !planned.ActivateAt.IsZero() && at.After(planned.ActivateAt) {
		again.ActivateAt = at
	}
	if at := c.DeactivateAt; at != nil && !at.IsZero() && v.Version != 0 && v.underlying() < StateDeactivated &&
		(planned.DeactivateAt.IsZero() || at.Before(planned.DeactivateAt)) {
		again.DeactivateAt = at
	}
	return again, again.dated()
}

// takesRights is what of an update takes the right to use the key, or to export it, away.
func (c UpdateKey) takesRights(k *Key) (UpdateKey, bool) {
	again := UpdateKey{Name: k.Name, NeverExportable: c.NeverExportable && !k.NeverExportable}
	had := k.Users()
	after := had
	if slices.Contains(c.RemoveLabels, UsersLabel) {
		after = nil
	}
	for _, l := range c.SetLabels {
		if l.Name == UsersLabel {
			after = splitUsers(l.Value)
		}
	}
	stay := slices.DeleteFunc(slices.Clone(had), func(user string) bool { return !slices.Contains(after, user) })
	switch {
	case len(stay) == len(had):
		return again, again.NeverExportable
	case len(stay) == 0:
		again.RemoveLabels = []string{UsersLabel}
	default:
		again.SetLabels = []Label{{Name: UsersLabel, Value: strings.Join(stay, ",")}}
	}
	return again, true
}

// updated returns the key as it will be, and a list of what changed.
func (c UpdateKey) updated(x *execution, k Key) (Key, []string, error) {
	var told []string
	labels, err := changedLabels(k.Labels, c)
	if err = cmp.Or(err, x.checkUsersLevel(c.SetLabels...)); err != nil {
		return k, nil, err
	}
	if !slices.Equal(labels, k.Labels) {
		before := k.usersDetail()
		k.Labels, told = labels, append(told, "labels")
		if now := k.usersDetail(); now != before {
			told = append(told, cmp.Or(strings.TrimSpace(now), "users=none"))
		}
	}
	if c.Owner != nil && *c.Owner != k.Owner {
		if err := validActor(*c.Owner); err != nil {
			return k, nil, err
		}
		owner := string(*c.Owner)
		if c.LogValues && strings.ContainsAny(owner, ` "'\`) { // it must not read as an edit
			owner = Quoted(owner)
		}
		told = append(told, "owner="+owner)
		k.Owner, k.FirstOwner = *c.Owner, cmp.Or(k.FirstOwner, k.Owner)
	}
	meta := changedMetadata(k.Meta(), c)
	if err := validMetadata(meta); err != nil {
		return k, nil, err
	}
	before := k.Meta()
	if meta.Description != before.Description {
		told = append(told, "description")
	}
	if meta.Purpose != before.Purpose {
		told = append(told, "purpose")
	}
	if !slices.Equal(meta.Links, before.Links) {
		told = append(told, "links")
	}
	k.Metadata = newMetadata(meta)
	if c.NeverExportable && !k.NeverExportable {
		if k.Kind().HasFetchableSecret() {
			return k, nil, k.errObjectIsFixed()
		}
		k.NeverExportable, told = true, append(told, "never_exportable")
	}
	if c.RotateEvery != nil && *c.RotateEvery != k.RotateEvery {
		if k.Kind().Rotation == RotatesByHolder {
			return k, nil, errRotatesElsewhere
		}
		if err := validRotation(*c.RotateEvery); err != nil {
			return k, nil, err
		}
		k.RotateEvery, told = *c.RotateEvery, append(told, "rotate_every="+c.RotateEvery.String())
		if err := k.checkOwnPeriod(); err != nil {
			return k, nil, err
		}
		if next := x.nextRotation(&k); k.RotateEvery != 0 && !next.IsZero() && !next.After(x.state.now) {
			return k, nil, refuse(CodeConflict, "key %s version %d is older than %s and would be rotated immediately: "+
				"rotate it when you are ready (conclave key rotate), then set the period", k.Name, k.Primary, k.RotateEvery)
		}
	}
	k, dates, err := c.redated(x, k)
	if err != nil {
		return k, nil, err
	}
	told = append(told, dates...)
	if c.Primary != 0 && c.Primary != k.Primary {
		told = append(told, fmt.Sprintf("primary=%d before=%d", c.Primary, k.Primary))
		k.makePrimary(x, c.Primary)
		err = k.mayBePrimary(x)
	}
	return k, told, err
}

func validRotation(every time.Duration) error {
	if every != 0 && (every < MinPeriod || every > MaxPeriod || every%time.Millisecond != 0) {
		return invalid("the rotation period is %s: it must be whole milliseconds between %s and 100 years, or 0 to remove the key's own period",
			every, MinPeriod)
	}
	return nil
}

// mayBePrimary: what new protection is made with is active, and is not rotated away at once.
func (k *Key) mayBePrimary(x *execution) error {
	v, ok := k.Version(k.Primary)
	if !ok {
		return refuse(CodeNotFound, "key %s has no version %d", k.Name, k.Primary)
	}
	if v.State != StateActive {
		return refuse(CodeState, "key %s version %d is %s: only an active version can be the primary one; %s", k.Name, v.Version, v.State, remedy(v.State))
	}
	if next := x.nextRotation(k); !next.IsZero() && !next.After(x.state.now) {
		return refuse(CodeConflict, "key %s version %d was due for rotation at %s, and would be rotated immediately: "+
			"name it in each use (--version), or rotate the key", k.Name, v.Version, stamp(next))
	}
	if u, used := x.state.Ledger().Record(k.ID).Version(v.Version); used && x.state.Ledger().wears(k.ID, u.Protected) {
		return refuse(CodeConflict, "key %s version %d has been used so often that it would be rotated immediately: "+
			"rotate the key (conclave key rotate)", k.Name, v.Version)
	}
	return nil
}

// validActor accepts an owner: a name in some role, as certificates have it.
func validActor(a Actor) error {
	if err := validText("the owner", string(a), maxActor); err != nil {
		return err
	}
	if !strings.HasPrefix(string(a), "spiffe://") {
		return invalid("an owner must have the form spiffe://CLUSTER/user/NAME, not %q", clip(string(a)))
	}
	return nil
}

func changedLabels(have []Label, c UpdateKey) ([]Label, error) {
	labels := slices.DeleteFunc(slices.Clone(have), func(l Label) bool {
		return slices.Contains(c.RemoveLabels, l.Name) || slices.ContainsFunc(c.SetLabels, func(s Label) bool { return s.Name == l.Name })
	})
	for _, name := range c.RemoveLabels {
		if !slices.ContainsFunc(have, func(l Label) bool { return l.Name == name }) {
			return nil, refuse(CodeNotFound, "the key has no label %q", clip(name))
		}
	}
	labels = sortedLabels(append(labels, c.SetLabels...))
	return labels, validLabels(labels)
}

func sortedLabels(labels []Label) []Label {
	if len(labels) == 0 {
		return nil
	}
	return slices.SortedFunc(slices.Values(labels), func(a, b Label) int { return cmp.Compare(a.Name, b.Name) })
}

func changedMetadata(m Metadata, c UpdateKey) Metadata {
	if c.Description != nil {
		m.Description = *c.Description
	}
	if c.Purpose != nil {
		m.Purpose = *c.Purpose
	}
	m.Links = slices.DeleteFunc(slices.Clone(m.Links), func(l Link) bool { return slices.Contains(c.RemoveLinks, l) })
	m.Links = slices.Compact(slices.SortedFunc(slices.Values(append(m.Links, c.AddLinks...)), compareLinks))
	if len(m.Links) == 0 {
		m.Links = nil
	}
	return m
}

// redated changes planned dates. Dates that have passed are facts.
func (c UpdateKey) redated(x *execution, k Key) (Key, []string, error) {
	if c.ActivateAt == nil && c.DeactivateAt == nil {
		if c.Version != 0 {
			return k, nil, invalid("--version selects the version whose dates change, but no date is given")
		}
		return k, nil, nil
	}
	if c.Version == 0 {
		c.Version = k.Primary
	}
	v, ok := k.Version(c.Version)
	if !ok {
		return k, nil, refuse(CodeNotFound, "key %s has no version %d", k.Name, c.Version)
	}
	var told []string
	if c.ActivateAt != nil {
		if v.Unproved() {
			return k, nil, misfit(k, ChangeKey{Action: ActionActivate}, v)
		}
		if v.State != StatePreActive {
			return k, nil, refuse(CodeState, "key %s version %d is %s: only a pre-active version can have its activation date changed",
				k.Name, v.Version, v.State)
		}
		if err := k.mayActivate(); err != nil && (v.Dates == nil || v.Dates.ActivateAt.IsZero()) { // a date that a rotation gave on purpose may move
			return k, nil, err
		}
		if err := x.checkAhead("the activation", *c.ActivateAt); err != nil {
			return k, nil, err
		}
		v.Dates = v.Dates.with(func(d *Dates) { d.ActivateAt = *c.ActivateAt })
		told = append(told, "activate_at="+stamp(*c.ActivateAt))
	}
	if c.DeactivateAt != nil {
		if v.State != StatePreActive && v.State != StateActive && v.State != StateSuspended {
			return k, nil, refuse(CodeState, "key %s version %d is %s: its deactivation date cannot be changed", k.Name, v.Version, v.State)
		}
		if !c.DeactivateAt.IsZero() {
			if err := x.checkAhead("the deactivation", *c.DeactivateAt); err != nil {
				return k, nil, err
			}
		}
		v.Dates = v.Dates.without(func(d *Dates) { d.DeactivateAt = *c.DeactivateAt })
		told = append(told, "deactivate_at="+stampOrNone(*c.DeactivateAt))
	}
	if err := ordered(v.Dates); err != nil {
		return k, nil, err
	}
	k.Versions = slices.Clone(k.Versions)
	k.Versions[v.Version-1] = v
	return k, told, nil
}

// plans lists what an update sets a date for, or does by another primary version. That takes the right and the approvals that it would take today.
func (c UpdateKey) plans(k *Key) (all []Action) {
	if c.Primary != 0 && k.stopped() && c.Primary != k.Primary {
		all = append(all, ActionResume)
	}
	if c.ActivateAt != nil {
		all = append(all, ActionActivate)
	}
	if c.ActivateAt != nil && k.stopped() { // on that date it is in use again
		if v, _ := k.Version(c.Version); v.Dates == nil || v.Dates.ActivateAt.IsZero() || c.ActivateAt.Before(v.Dates.ActivateAt) {
			all = append(all, ActionResume)
		}
	}
	if c.DeactivateAt != nil && !c.DeactivateAt.IsZero() {
		all = append(all, ActionDeactivate)
	}
	if c.RotateEvery != nil && *c.RotateEvery != 0 {
		all = append(all, ActionOf(RotateKey{}))
	}
	return all
}

// checkAhead: a date is planned for the future of this log, and not beyond what anybody plans.
func (x *execution) checkAhead(what string, at Time) error {
	if x.alone && !at.After(x.state.now) {
		return refuse(CodeConflict, "%s was planned for %s, which has passed, and it may have been postponed", what, stamp(at))
	}
	if !at.After(x.state.now) || at.After(x.state.now.Add(MaxPeriod)) {
		return invalid("%s at %s is not within the next 100 years: the cluster's time is %s", what, stamp(at), stamp(x.state.now))
	}
	return nil
}

// ordered: what is deactivated before it is active would never be anything.
func ordered(d *Dates) error {
	if d != nil && !d.ActivateAt.IsZero() && !d.DeactivateAt.IsZero() && !d.DeactivateAt.After(d.ActivateAt) {
		return invalid("the deactivation (%s) must come after the activation (%s)", stamp(d.DeactivateAt), stamp(d.ActivateAt))
	}
	return nil
}

func stampOrNone(t Time) string {
	if t.IsZero() {
		return "none"
	}
	return stamp(t)
}
