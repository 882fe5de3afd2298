package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// CreateObject makes a key that is a KMIP object.
type CreateObject struct {
	ID       KeyID    `cbor:"1,keyasint,omitempty"`
	Folder   string   `cbor:"2,keyasint,omitempty"`
	Material Material `cbor:"3,keyasint,omitzero"`
	Object   Object   `cbor:"4,keyasint,omitzero"`
}

func (c CreateObject) key() KeyName {
	return KeyName(c.Folder + "/" + cmp.Or(c.Object.Identifier, string(c.ID)))
}

func (c CreateObject) concerns(_ *State, r *Resource) { r.Key, r.Class = nil, ClassStandard }

// dated reports whether the command plans a date, in which case the node that proposes it needs a reliable clock. Only the deactivation
// date counts, because the activation date does not affect KMIP's Get. A database that sends only an activation date therefore need not
// wait for reliable clocks.
func (c CreateObject) dated() bool { return !c.Object.DeactivateAt.IsZero() }

func (c CreateObject) apply(x *execution) error {
	if err := cmp.Or(c.check(x, ClassStandard), x.checkNamesUnique(c.key(), c.Object.Attributes, nil)); err != nil {
		return err
	}
	c.add(x, Key{Class: ClassStandard})
	return nil
}

func (c CreateObject) check(x *execution, class string) error {
	o := c.Object
	switch {
	case o.Type.String() == "":
		return invalid("only symmetric keys and secret data can be stored, not objects of type %d", o.Type)
	case c.Material.Exportable:
		return invalid("the key that protects an object cannot be exportable")
	case (o.Identifier != "" || !o.InitialAt.IsZero()) && x.deed.Action != ActionImportObject:
		return invalid("only an imported object brings its identifier and its initial date")
	}
	return cmp.Or(
		validSize("the encrypted secret", o.Sealed, 1, MaxObjectBytes+sealedOverhead), validSize("the digest", o.Digest, 0, hashSize),
		checkAttributes(o.Attributes), checkObjectDates(o.ActivateAt, o.DeactivateAt),
		CreateKey{ID: c.ID, Name: c.key(), Algorithm: ObjectAlgorithm, Class: class, Material: c.Material}.check(x, origin{}))
}

func checkObjectDates(dates ...Time) error {
	if slices.ContainsFunc(dates, func(t Time) bool { return !t.inCalendar() }) {
		return invalid("a date of the object is out of range")
	}
	return nil
}

// add stores a new object, which the caller has already validated. The object takes its class and labels from replaced, the key that it
// replaces, except for the label "users". If it replaces no key, the caller passes a Key that has a class but no id.
func (c CreateObject) add(x *execution, replaced Key) {
	o := c.Object
	o.DestroyedAt, o.ChangedAt, o.Revision, o.Replaces, o.ReplacedBy = 0, x.state.now, x.index, replaced.ID, ""
	o.Attributes, o.Hidden = nilIfEmpty(o.Attributes), false
	k := Key{
		ID: c.ID, Name: c.key(), Algorithm: ObjectAlgorithm, Class: replaced.Class, Owner: shared(x.entry.Actor), CreatedAt: x.state.now,
		Labels:     sortedLabels(slices.DeleteFunc(slices.Clone(replaced.Labels), func(l Label) bool { return l.Name == UsersLabel })),
		NoRotation: true, Object: &o,
	}
	detail := fmt.Sprintf("object=%s class=%s registered=%t%s", o.Type, k.Class, o.Registered, namesDetail(o.Attributes))
	if replaced.ID != "" {
		detail += " replaces=" + string(replaced.ID)
	}
	x.state.names.Set(k.ID, k.Name)
	k.addVersion(x, c.Material, 0, x.deed.Action, origin{}, detail)
}

// nilIfEmpty returns nil for an empty list. An empty list becomes nil when it is read from a snapshot, and the state must be the same on
// every node.
func nilIfEmpty(all []Attribute) []Attribute {
	if len(all) == 0 {
		return nil
	}
	return all
}

// namesDetail formats an object's Name attributes for an event's detail. Clients know the object by these names, so the log must still show
// them after the object is gone.
func namesDetail(all []Attribute) (detail string) {
	for _, a := range all {
		if a.Name == AttributeName {
			detail += fmt.Sprintf(" name=%.256q", a.Value)
		}
	}
	return detail
}

// findObject returns the key of a KMIP object. It returns an error if the key is not an object, or if its key material is gone.
func (x *execution) findObject(name KeyName) (Key, error) {
	k, err := x.findKey(name)
	switch {
	case err != nil:
		return k, err
	case !k.hasMaterial():
		return k, refuse(CodeNotFound, "key %s is %s, which cannot be undone", name, k.PrimaryVersion().State)
	case k.Object == nil:
		return k, refuse(CodeNotFound, "key %s is not a KMIP object", name)
	}
	return k, nil
}

// findVisible is like findObject, but also refuses an object that a client has destroyed or an officer has hidden. If revision is not 0, it
// is the revision that the caller last read, and the object is refused if it has changed since.
func (x *execution) findVisible(name KeyName, revision uint64) (Key, error) {
	k, err := x.findObject(name)
	switch {
	case err != nil:
		return k, err
	case k.Object.Hidden:
		return k, refuse(CodeNotFound, "object %s was hidden by an officer at %s", name, stamp(k.Object.DestroyedAt))
	case !k.Object.DestroyedAt.IsZero():
		return k, refuse(CodeNotFound, "object %s was destroyed by a client at %s", name, stamp(k.Object.DestroyedAt))
	case revision != 0 && revision != k.Object.Revision:
		return k, refuse(CodeVersionConflict, "object %s has changed since revision %d was read: read it again", name, revision)
	}
	return k, nil
}

// putObject replaces the key's Object with o, stores the key, and emits the event e.
func (k Key) putObject(x *execution, o Object, e Event) {
	o.ChangedAt, o.Revision, o.Attributes = x.state.now, x.index, nilIfEmpty(o.Attributes)
	k.Object, k.Revision = &o, x.index
	x.state.setKey(k)
	x.result.KeyID = k.ID
	e.Subject, e.SubjectID = keySubject(k.Name), string(k.ID)
	x.emit(e)
}

// RekeyObject creates a new object to replace an old object, and removes the old object's Name attributes. The old object keeps its secret
// and its state.
type RekeyObject struct {
	Name     KeyName      `cbor:"1,keyasint,omitempty"` // the key of the object to replace
	Revision uint64       `cbor:"2,keyasint,omitempty"` // the revision of the old object from which Next's attributes were copied
	Next     CreateObject `cbor:"3,keyasint,omitzero"`
}

func (c RekeyObject) key() KeyName { return c.Name }
func (c RekeyObject) dated() bool  { return c.Next.dated() }

func (c RekeyObject) concerns(_ *State, r *Resource) { r.Also = []Action{ActionUpdateObject} }

// Folder returns the part of a key's name before the last slash, or "" if the key is in no folder.
func (n KeyName) Folder() string { return string(n[:max(0, strings.LastIndexByte(string(n), '/'))]) }

func (c RekeyObject) apply(x *execution) error {
	old, err := x.findVisible(c.Name, c.Revision)
	switch {
	case err != nil:
		return err
	case c.Next.Folder != c.Name.Folder():
		return invalid("a replacement belongs in the folder of the object that it replaces")
	case x.state.isObjectStopped(&old): // clients could otherwise get a working object under the stopped object's name
		return refuse(CodeState, "object %s is suspended or held, and cannot be replaced until an officer lifts that", c.Name)
	}
	var had []Attribute
	if old.isLocatable() {
		had = old.Object.Attributes
	}
	unique := x.checkNamesUnique(old.Name, c.Next.Object.Attributes, had)
	if err := cmp.Or(c.Next.check(x, old.Class), unique, x.demand(old.Class, ActionOf(RotateKey{}))); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil { // a barrier for one key is not enough, because two keys change
		return err
	}
	o := *old.Object
	o.ReplacedBy = c.Next.ID
	o.Attributes = slices.DeleteFunc(slices.Clone(o.Attributes), func(a Attribute) bool { return a.Name == AttributeName })
	old.putObject(x, o, Event{Detail: "replaced_by=" + string(c.Next.ID)})
	c.Next.add(x, old)
	return nil
}

// UpdateObject replaces the fields of a KMIP object that clients can set: its attributes and its dates.
type UpdateObject struct {
	Name         KeyName     `cbor:"1,keyasint,omitempty"`
	Revision     uint64      `cbor:"2,keyasint,omitempty"` // the revision that the caller last read; 0 skips the check
	Attributes   []Attribute `cbor:"3,keyasint,omitempty"`
	ActivateAt   Time        `cbor:"4,keyasint,omitempty"`
	DeactivateAt Time        `cbor:"5,keyasint,omitempty"`
	Activate     bool        `cbor:"6,keyasint,omitempty"` // activates the object now, and overrides ActivateAt
}

func (c UpdateObject) key() KeyName { return c.Name }
func (c UpdateObject) dated() bool  { return !c.DeactivateAt.IsZero() }

// grows reports whether the command counts as enlarging the state. An activation does not count, because it must work even when disk space
// is short.
func (c UpdateObject) grows(*State) bool { return !c.Activate }

func (c UpdateObject) apply(x *execution) error {
	k, err := x.findVisible(c.Name, c.Revision)
	if err != nil {
		return err
	}
	if err := cmp.Or(checkAttributes(c.Attributes), checkObjectDates(c.ActivateAt, c.DeactivateAt)); err != nil {
		return err
	}
	was, state := *k.Object, k.ObjectState(x.state.now)
	switch { // KMIP 1.4 §3.24 and §3.27
	case (c.Activate || c.ActivateAt != was.ActivateAt) && state != StatePreActive:
		return refuse(CodeState, "object %s is %s: only a pre-active one can be activated, or given another activation date", c.Name, state)
	case c.DeactivateAt != was.DeactivateAt && state != StatePreActive && state != StateActive:
		return refuse(CodeState, "object %s is %s: its deactivation date cannot be changed", c.Name, state)
	}
	if err := x.checkNamesUnique(k.Name, c.Attributes, was.Attributes); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	o := was
	o.Attributes, o.ActivateAt, o.DeactivateAt = c.Attributes, c.ActivateAt, c.DeactivateAt
	if c.Activate {
		o.ActivateAt = x.state.now
	}
	k.putObject(x, o, Event{Detail: o.describeChanges(was)})
	return nil
}

// describeChanges describes an update of an object for the lifecycle log. It lists which attributes changed, but shows values only for Name
// attributes, because a client may put anything, even secrets, into the other attributes.
func (o Object) describeChanges(was Object) string {
	var changed []string
	for _, a := range slices.Concat(o.Attributes, was.Attributes) {
		if !slices.ContainsFunc(o.Attributes, a.equal) || !slices.ContainsFunc(was.Attributes, a.equal) {
			changed = append(changed, a.Name)
		}
	}
	detail := ""
	if slices.Sort(changed); len(changed) > 0 {
		detail = fmt.Sprintf("attributes=%.1024q", strings.Join(slices.Compact(changed), ","))
	}
	if slices.Contains(changed, AttributeName) {
		detail += namesDetail(o.Attributes)
	}
	if o.ActivateAt != was.ActivateAt {
		detail += " activate_at=" + stampOrNone(o.ActivateAt)
	}
	if o.DeactivateAt != was.DeactivateAt {
		detail += " deactivate_at=" + stampOrNone(o.DeactivateAt)
	}
	return strings.TrimSpace(detail)
}

// DestroyObject hides an object from clients. Its material stays until the key is destroyed, because old backups of a database may need it.
type DestroyObject struct {
	Name KeyName `cbor:"1,keyasint,omitempty"`
	// Hide is set when an officer hides the object. Unlike a client's Destroy, hiding also works on an active object.
	Hide   bool   `cbor:"2,keyasint,omitempty" level:"3"`
	Reason string `cbor:"3,keyasint,omitempty" level:"3"`
}

func (c DestroyObject) key() KeyName { return c.Name }

// concerns adds a requirement for authorisation: to hide an object, the caller also needs the right to suspend keys. Hiding can stop an
// object that is in use.
func (c DestroyObject) concerns(_ *State, r *Resource) {
	if c.Hide {
		r.Also = []Action{ActionSuspend}
	}
}

func (c DestroyObject) apply(x *execution) error {
	k, err := x.findVisible(c.Name, 0)
	if err != nil {
		return err
	}
	state := k.ObjectState(x.state.now)
	if state == StateActive && !x.alone && !c.Hide { // KMIP 1.4 §4.21 forbids destroying an active object
		return refuse(CodeState, "object %s is active: revoke it before you destroy it", c.Name)
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	o := *k.Object
	o.DestroyedAt, o.Hidden = x.state.now, c.Hide
	k.putObject(x, o, Event{Reason: c.Reason, Detail: "object_state=" + state.String() + " material=kept"})
	return nil
}

func (c DestroyObject) replay(r *restore) Taken {
	if _, err := r.findVisible(c.Name, 0); err != nil {
		return Taken{}
	}
	return r.repeat(keySubject(c.Name), c)
}

// RestoreObject undoes DestroyObject.
type RestoreObject struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Reason string  `cbor:"2,keyasint,omitempty"`
}

func (c RestoreObject) key() KeyName { return c.Name }

func (c RestoreObject) apply(x *execution) error {
	k, err := x.findObject(c.Name)
	if err != nil {
		return err
	}
	if k.Object.DestroyedAt.IsZero() {
		return refuse(CodeState, "object %s was not destroyed by a client, so there is nothing to restore", c.Name)
	}
	// If the key is scheduled for destruction, its names are checked later, when the destruction is cancelled.
	if !k.PrimaryVersion().State.Doomed() {
		err = x.checkNamesUnique(k.Name, k.Object.Attributes, nil)
	}
	if err := cmp.Or(err, ValidReason(c.Reason), x.demand(k.Class, x.deed.Action)); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	o := *k.Object
	o.DestroyedAt, o.Hidden = 0, false
	k.putObject(x, o, Event{Reason: c.Reason})
	return nil
}
