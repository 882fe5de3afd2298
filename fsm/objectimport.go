package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// ImportObject stores an object that comes from another KMIP server. The object keeps the identifier that it had there, because its clients
// remember that identifier. The object's key is named FOLDER/IDENTIFIER. It gets a new key id, because two servers may have given out the
// same identifier.
type ImportObject struct {
	New CreateObject `cbor:"1,keyasint,omitzero"` // New.Object.Identifier must be set
	// Ended is StateDeactivated or StateCompromised if the object is imported in that state. Otherwise it is zero, and the object's dates
	// decide whether it is pre-active or active.
	Ended KeyState `cbor:"2,keyasint,omitempty"`
}

func (c ImportObject) key() KeyName { return c.New.key() }
func (c ImportObject) dated() bool  { return c.New.dated() }

// concerns adds a requirement for authorisation: the caller also needs the right to create objects. Otherwise an import could bypass a deny
// rule for creating objects.
func (c ImportObject) concerns(s *State, r *Resource) {
	c.New.concerns(s, r)
	r.Also = []Action{ActionCreateObject}
}

// requested returns the command as it is stored in an approval request. It clears the fields that differ each time the command is sent,
// including the encrypted secret. Approvers do not even get a hash of the secret, because the secret may be a password.
func (c ImportObject) requested() Command {
	c.New.ID, c.New.Material, c.New.Object.Sealed, c.New.Object.LongNonce = "", Material{}, nil, false
	return c
}

func (c ImportObject) apply(x *execution) error {
	o := c.New.Object
	switch _, taken := x.state.names.Get(KeyID(o.Identifier)); {
	case !isName(o.Identifier, MaxKeyName):
		return invalid("identifier %q: use letters, digits, '.', '_' or '-', beginning with a letter or digit", clip(o.Identifier))
	case taken:
		return refuse(CodeExists, "identifier %s is the id of a key in this cluster", o.Identifier)
	case !slices.Contains([]KeyState{StateUnknown, StateDeactivated, StateCompromised}, c.Ended):
		return invalid("an object cannot be imported as %s", c.Ended)
	}
	if err := cmp.Or(c.New.check(x, ClassStandard), checkObjectDates(o.InitialAt),
		x.checkNamesUnique(c.key(), o.Attributes, nil)); err != nil {
		return err
	}
	if c.Ended == StateUnknown {
		c.New.add(x, Key{Class: ClassStandard})
		return nil
	}
	end := ChangeKey{Name: c.key(), Action: ActionDeactivate, Reason: "imported in this state"}
	if c.Ended == StateCompromised {
		end.Action = ActionCompromise
	}
	c.New.add(x, Key{Class: ClassStandard})
	k, _ := x.state.Key(c.key())
	end.change(x, k, []Version{1})
	return nil
}

// ObjectIdentifier is the Unique Identifier by which clients know an object.
func (k *Key) ObjectIdentifier() string { return cmp.Or(k.Object.Identifier, string(k.ID)) }

// ObjectInitialDate returns when an object was created. For an imported object, that is when its former server created it.
func (k *Key) ObjectInitialDate() Time { return cmp.Or(k.Object.InitialAt, k.CreatedAt) }

// identifierTerm returns the term under which the index of KMIP objects lists an imported object's identifier.
func identifierTerm(identifier string) string {
	return Attribute{Name: "Unique Identifier", Value: []byte(identifier)}.term()
}

// ImportedObjects returns the objects in a folder and its subfolders that were imported with the given identifier. If the folder itself has
// such an object, only that object is returned. An object in a subfolder is returned only if KMIP's Locate can find it (see isLocatable).
// The results must not be modified.
func (s *State) ImportedObjects(folder Scope, identifier string) (found []*Key) {
	if own := s.KeyRecord(KeyName(string(folder) + "/" + identifier)); own != nil && own.Object != nil && own.Object.Identifier == identifier {
		return []*Key{own}
	}
	prefix := identifierTerm(identifier) + string(folder)
	s.objects.Ascend(prefix, func(entry string, k *Key) bool {
		if !strings.HasPrefix(entry, prefix) {
			return false
		}
		if folder.Contains(Scope(k.Name)) {
			found = append(found, k)
		}
		return true
	})
	return found
}

// FitsDates reports whether the state s is consistent with an imported object's activation and deactivation dates at the time now. A zero
// date means that the object has no such date.
func (s KeyState) FitsDates(activate, deactivate, now Time) bool {
	reached := func(t Time) bool { return !t.IsZero() && !t.After(now) }
	return (s != StatePreActive || !reached(activate)) && (s != StateActive || !activate.After(now) && !reached(deactivate))
}
