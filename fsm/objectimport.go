package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// ImportObject stores an object of another KMIP server under the identifier that its clients remember. Its key is named
// FOLDER/IDENTIFIER and has an id of its own, because two servers may have given out the same identifier.
type ImportObject struct {
	New CreateObject `cbor:"1,keyasint,omitzero"` // with Object.Identifier
	// Ended is StateDeactivated or StateCompromised, or zero. The object's dates tell pre-active from active.
	Ended KeyState `cbor:"2,keyasint,omitempty"`
}

func (c ImportObject) key() KeyName { return c.New.key() }
func (c ImportObject) dated() bool  { return c.New.dated() }

// concerns also requires the right to create objects, so that an import cannot bypass a deny rule for creation.
func (c ImportObject) concerns(s *State, r *Resource) {
	c.New.concerns(s, r)
	r.Also = []Action{ActionCreateObject}
}

// requested returns the command without the fields that differ in each attempt. The secret may be a password, so approvers get no
// hash of it.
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
	if err := cmp.Or(c.New.check(x, ClassStandard), validObjectDates(o.InitialAt),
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

// ObjectInitialDate is when an object was created, here or on the server from which it was imported.
func (k *Key) ObjectInitialDate() Time { return cmp.Or(k.Object.InitialAt, k.CreatedAt) }

// identifierTerm is the term of an imported identifier in the index of objects.
func identifierTerm(identifier string) string {
	return Attribute{Name: "Unique Identifier", Value: []byte(identifier)}.term()
}

// ImportedObjects returns the objects that were imported under an identifier. If the folder itself has such an object, only that
// object is returned. Objects in folders below it are found only while Locate returns them. The records must not be modified.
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

// FitsDates reports whether an imported object can be in the state at a time, with these dates. A zero date is absent.
func (s KeyState) FitsDates(activate, deactivate, now Time) bool {
	reached := func(t Time) bool { return !t.IsZero() && !t.After(now) }
	return (s != StatePreActive || !reached(activate)) && (s != StateActive || !activate.After(now) && !reached(deactivate))
}
