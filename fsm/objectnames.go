package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// This file lets a folder require unique names for its KMIP objects. A database that finds two objects with its key's name may refuse to
// use either.
//
// An object occupies a name only while KMIP's Locate can find the object. checkNamesUnique must therefore be called by every command that
// gives an object a name, and by every command that makes Locate find an object again.

// MaxObjectFolders bounds the folders that demand unique names.
const MaxObjectFolders = 10_000

// uniqueFolder records that a folder requires unique names. No two KMIP objects in the folder and its subfolders may be given the same
// name.
type uniqueFolder struct {
	Folder string `cbor:"1,keyasint,omitempty" level:"3"`
}

// FolderRequiringUniqueNames returns the outermost folder, at or above the given folder, that demands unique names, or "" if there is none.
func (s *State) FolderRequiringUniqueNames(folder string) (outermost string) {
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

// namesakes yields the objects in a folder and its subfolders that KMIP's Locate would find for the attribute a. The parameter except names
// a key to leave out.
func (s *State) namesakes(folder string, a Attribute, except KeyName) iter.Seq[*Key] {
	return func(yield func(*Key) bool) {
		prefix := a.term() + folder + "/"
		s.objects.Ascend(prefix, func(entry string, k *Key) bool {
			return strings.HasPrefix(entry, prefix) && (k.Name == except || yield(k))
		})
	}
}

// checkNamesUnique refuses to give an object a name that another object already has, if the object's folder requires unique names. The
// parameter has holds the object's attributes after the command. The parameter had holds the attributes by which Locate finds the object
// now; names among them are not checked again.
func (x *execution) checkNamesUnique(name KeyName, has, had []Attribute) error {
	folder := x.state.FolderRequiringUniqueNames(name.Folder())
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

// SharesName reports whether another KMIP object in the same folder has the same name as this object. Only objects that Locate can find are
// considered.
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

// FoldersWithDuplicates returns the folders in which two KMIP objects have the same name (see SharesName). It scans every object.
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

// RenameObject replaces all names of a KMIP object with a single name. It also works on an object that Locate cannot find, such as a hidden
// object. Renaming lets such an object be restored even if another object has taken its name in the meantime.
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

// renamedAttributes returns the attributes that the object will have after the renaming. It refuses a name that another object has, even if
// the folder does not require unique names.
func (c RenameObject) renamedAttributes(s *State, k *Key) ([]Attribute, error) {
	const text = 7 // the TTLV item type of a text string
	name := Attribute{Name: AttributeName, Type: text, Value: []byte(c.To)}
	if c.To == "" {
		return nil, invalid("the new name cannot be empty")
	}
	for other := range s.namesakes(k.Name.Folder(), name, k.Name) {
		return nil, refuse(CodeExists, "object %s has the name %.80q already", other.Name, c.To)
	}
	all := append(slices.DeleteFunc(slices.Clone(k.Object.Attributes), func(a Attribute) bool { return a.Name == AttributeName }), name)
	return all, cmp.Or(validText("the new name", c.To, MaxAttributesBytes), ValidReason(c.Reason), checkAttributes(all))
}

// checkObject refuses to cancel the destruction of a KMIP object if another object has taken its name, and the folder requires unique
// names.
func (c ChangeKey) checkObject(x *execution, k Key) error {
	if c.Action != ActionCancelDestroy || k.Object == nil || !k.Object.DestroyedAt.IsZero() {
		return nil
	}
	return x.checkNamesUnique(k.Name, k.Object.Attributes, nil)
}

// reactivateObject makes a KMIP object's version active again when its destruction is cancelled, and returns the changed version. The
// version had to be deactivated before its destruction could be scheduled. Leaving it deactivated would do harm, because an object cannot
// be rotated, and some databases start only with an active key. A suspended or compromised version stays in that state.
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
