package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// A database that finds two objects under its key's name may refuse to use either. Only objects that Locate returns hold a name, so
// every command that gives an object a name, or makes Locate return it again, calls checkNamesUnique.

// MaxObjectFolders bounds the folders that demand unique names.
const MaxObjectFolders = 10_000

// uniqueFolder marks a folder in which, together with the folders below it, no object may take the name of another.
type uniqueFolder struct {
	Folder string `cbor:"1,keyasint,omitempty" level:"3"`
}

// UniqueNamesIn returns the outermost folder, at or above the given folder, that demands unique names, or "" if there is none.
func (s *State) UniqueNamesIn(folder string) (outermost string) {
	for ; folder != ""; folder = KeyName(folder).Folder() {
		if _, marked := s.uniqueFolders.Get(folder); marked {
			outermost = folder
		}
	}
	return outermost
}

// SetObjectFolder sets whether a folder demands unique names. Existing duplicates stay until an officer removes them.
type SetObjectFolder struct {
	Folder      string `cbor:"1,keyasint,omitempty"`
	UniqueNames bool   `cbor:"2,keyasint,omitempty"`
}

func (c SetObjectFolder) concerns(_ *State, r *Resource) { r.Scopes = []Scope{Scope(c.Folder)} }
func (c SetObjectFolder) grows(*State) bool              { return c.UniqueNames }

func (c SetObjectFolder) apply(x *execution) error {
	if err := ValidKeyName(c.Folder); err != nil {
		return err
	}
	switch _, marked := x.state.uniqueFolders.Get(c.Folder); {
	case marked == c.UniqueNames:
		return nil
	case marked:
		x.state.uniqueFolders.Delete(c.Folder)
	case x.state.uniqueFolders.Len() >= MaxObjectFolders:
		return refuse(CodeLimit, "%d folders demand unique names, which is the limit; a folder also covers those below it", MaxObjectFolders)
	default:
		x.state.uniqueFolders.Set(c.Folder, &uniqueFolder{c.Folder})
	}
	x.emit(Event{Subject: "folder/" + c.Folder, Detail: fmt.Sprintf("unique_names=%t", c.UniqueNames)})
	return nil
}

// namesakes yields the objects at or below a folder that Locate returns for an attribute, skipping the key named except.
func (s *State) namesakes(folder string, a Attribute, except KeyName) iter.Seq[*Key] {
	return func(yield func(*Key) bool) {
		prefix := a.term() + folder + "/"
		s.objects.Ascend(prefix, func(entry string, k *Key) bool {
			return strings.HasPrefix(entry, prefix) && (k.Name == except || yield(k))
		})
	}
}

// checkNamesUnique refuses a name that an object gains, if its folder demands unique names and another object has that name. has holds
// the object's new attributes, and had holds the attributes under which Locate returns it already.
func (x *execution) checkNamesUnique(name KeyName, has, had []Attribute) error {
	folder := x.state.UniqueNamesIn(name.Folder())
	for _, a := range has {
		if folder == "" || a.Name != AttributeName || slices.ContainsFunc(had, a.sameValue) {
			continue
		}
		for range x.state.namesakes(folder, a, name) {
			return refuse(CodeExists, "folder %s demands unique names, and another object has the name %.80q: "+
				"an officer can rename or hide one of them (conclave kmip rename, conclave kmip hide)", folder, a.Value)
		}
	}
	return nil
}

// SharesName reports whether Locate returns both this object and another object with the same name in the same folder.
func (s *State) SharesName(k *Key) bool {
	if !k.isLocatable() {
		return false
	}
	for _, a := range k.Object.Attributes {
		if a.Name != AttributeName {
			continue
		}
		for other := range s.namesakes(k.Name.Folder(), a, k.Name) {
			if other.Name.Folder() == k.Name.Folder() {
				return true
			}
		}
	}
	return false
}

// FoldersWithDuplicates lists the folders that have an object for which SharesName holds. It looks at every object.
func (s *State) FoldersWithDuplicates() []string {
	var found []string
	s.objects.Ascend(everyObject, func(entry string, k *Key) bool {
		if !strings.HasPrefix(entry, everyObject) {
			return false
		}
		if folder := k.Name.Folder(); (len(found) == 0 || found[len(found)-1] != folder) && s.SharesName(k) {
			found = append(found, folder)
		}
		return true
	})
	slices.Sort(found)
	return slices.Compact(found)
}

// RenameObject replaces all names of an object with a single name. It also applies to an object that Locate does not return, so that
// such an object can come back after another object has taken its name.
type RenameObject struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	To     string  `cbor:"2,keyasint,omitempty"`
	Reason string  `cbor:"3,keyasint,omitempty"`
}

func (c RenameObject) key() KeyName { return c.Name }

func (c RenameObject) apply(x *execution) error {
	k, err := x.findObject(c.Name)
	if err != nil {
		return err
	}
	o := *k.Object
	if o.Attributes, err = c.renamedAttributes(x.state, &k); err != nil {
		return err
	}
	if k.isLocatable() {
		err = x.checkNamesUnique(k.Name, o.Attributes, k.Object.Attributes)
	}
	if err := cmp.Or(err, x.demand(k.Class, x.deed.Action)); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.putObject(x, o, Event{Reason: c.Reason, Detail: o.describeChanges(*k.Object)})
	return nil
}

// renamedAttributes returns the object's next attributes. An officer never creates a duplicate, whatever the folder allows.
func (c RenameObject) renamedAttributes(s *State, k *Key) ([]Attribute, error) {
	const text = 7 // TTLV item type
	name := Attribute{Name: AttributeName, Type: text, Value: []byte(c.To)}
	if c.To == "" {
		return nil, invalid("the new name cannot be empty")
	}
	for other := range s.namesakes(k.Name.Folder(), name, k.Name) {
		return nil, refuse(CodeExists, "object %s has the name %.80q already", other.Name, c.To)
	}
	all := append(slices.DeleteFunc(slices.Clone(k.Object.Attributes), func(a Attribute) bool { return a.Name == AttributeName }), name)
	return all, cmp.Or(validText("the new name", c.To, MaxAttributesBytes), ValidReason(c.Reason), validAttributes(all))
}

// AtLevel returns the command that renames the object at the state's feature level. Below the level of RenameObject, that command is
// a client's UpdateObject, which needs a client's right.
func (c RenameObject) AtLevel(s *State) (Command, Result) {
	k := s.KeyRecord(c.Name)
	if s.FeatureLevel() >= objectRepairLevel || k == nil || k.Object == nil {
		return c, Result{}
	}
	all, err := c.renamedAttributes(s, k)
	if err != nil {
		return nil, refused(err, s.applied)
	}
	o := k.Object
	return UpdateObject{Name: c.Name, Revision: o.Revision, Attributes: all, ActivateAt: o.ActivateAt, DeactivateAt: o.DeactivateAt}, Result{}
}

// HideObject returns the command by which an officer hides an object in this state. Below the level of DestroyObject.Hide that is a
// client's Destroy, which refuses an active object and records no reason.
func (s *State) HideObject(name KeyName, reason string) DestroyObject {
	if s.FeatureLevel() < objectRepairLevel {
		return DestroyObject{Name: name}
	}
	return DestroyObject{Name: name, Hide: true, Reason: reason}
}

// checkObject refuses to cancel a destruction if that would bring a duplicate name into a folder that forbids it.
func (c ChangeKey) checkObject(x *execution, k Key) error {
	if c.Action != ActionCancelDestroy || k.Object == nil || !k.Object.DestroyedAt.IsZero() {
		return nil
	}
	return x.checkNamesUnique(k.Name, k.Object.Attributes, nil)
}

// reactivateObject returns an object's version with its deactivation undone when its destruction is cancelled, because the destruction
// required the deactivation. An object cannot be rotated, and some databases start only on an active key. A suspension stays, and so
// does a compromise.
func (c ChangeKey) reactivateObject(x *execution, k *Key, v KeyVersion) KeyVersion {
	if c.Action != ActionCancelDestroy || k.Object == nil || v.State != StateDeactivated || x.state.FeatureLevel() < objectRepairLevel {
		return v
	}
	v.DeactivatedByCommand = false
	if v.State, v.Reason = StateActive, ""; v.Suspension != nil {
		v.State, v.Reason = StateSuspended, v.Suspension.Reason
	}
	if v.Dates != nil && !v.Dates.DeactivateAt.After(x.state.now) { // a past date would deactivate the object again
		v.Dates = v.Dates.without(func(d *Dates) { d.DeactivateAt = 0 })
	}
	return v
}
