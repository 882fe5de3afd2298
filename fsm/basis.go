package fsm

import (
	"crypto/sha256"
	"reflect"
	"slices"
)

// premises are what approvers take for granted: the rules, the key with its class and its lockdowns, and what else the command says.
// They are values of all types, and lists of premises. Only their hash is kept.
type premises = []any

// basis is the hash of a new request's premises.
func (x *execution) basis(needs []Approval) [32]byte {
	if x.state.FeatureLevel() < steadyBasisLevel {
		return hashOf(x.premises(needs, false))
	}
	return hashOf(spellings(x.premises(needs, true))[0])
}

// stands reports whether an open request still has the premises of next, which is the request that the entry would open.
func (x *execution) stands(open, next *ChangeRequest) bool {
	if open.Basis == next.Basis || x.state.FeatureLevel() < steadyBasisLevel {
		return open.Basis == next.Basis
	}
	// It may have been opened before the level was raised.
	earlier := slices.Concat(spellings(x.premises(next.Needs, false)), spellings(x.premises(next.Needs, true)))
	return slices.ContainsFunc(earlier, func(p premises) bool { return hashOf(p) == open.Basis })
}

func hashOf(p premises) [32]byte { return sha256.Sum256(must(encoding.Marshal(p))) }

func (x *execution) premises(needs []Approval, steady bool) premises {
	all := premises{needs}
	if on := x.state.Concerned(x.entry.Command); on.Class != "" {
		// Of a new key: a class without keys can be deleted, and its name given to another.
		all = append(all, x.state.Classes().Record(on.Class))
	} else if on.Key != nil {
		k := *on.Key
		k.Revision, k.Barrier = 0, Barrier{} // they move when a change comes into force
		k.Versions = slices.Clone(k.Versions)
		for i := range k.Versions { // and these when the master is rotated
			v := &k.Versions[i]
			v.Generation, v.Blob, v.MAC, v.Tainted, v.Aliases = 0, nil, nil, nil, nil
			v.NotBefore = 0
			v.WrittenAt = 0 // a caller must not be able to outdate a request
			if v.Kept != nil {
				v.Kept = &Keep{Cause: v.Kept.Cause, At: v.Kept.At}
			}
		}
		unrelated := func(l Lockdown) bool { return !x.state.cluster.locks(l.Selector, on.Key) }
		all = append(all, k, x.state.Classes().Record(k.Class), slices.DeleteFunc(slices.Clone(x.state.cluster.Lockdowns), unrelated))
	}
	if c, ok := x.entry.Command.(UpdateClass); ok && steady {
		all = append(all, c.premises(x.state, x.state.lockdownsOver(c.Class.Name)))
	} else if c, ok := x.entry.Command.(interface{ basis(*State) any }); ok {
		all = append(all, c.basis(x.state))
	}
	return append(all, x.named())
}

// spellings returns the premises with each empty list as nil or not, which CBOR tells apart. In the first one, all are nil.
// Premises have at most five lists outside structs, and a struct leaves out a list that is empty.
func spellings(p premises) []premises {
	all := []premises{nil}
	for _, premise := range p {
		forms := premises{premise}
		if inner, is := premise.(premises); is {
			forms = nil
			for _, form := range spellings(inner) {
				forms = append(forms, form)
			}
		} else if v := reflect.ValueOf(premise); v.Kind() == reflect.Slice && v.Len() == 0 {
			forms = premises{nil, premises{}}
		}
		var longer []premises
		for _, begun := range all {
			for _, form := range forms {
				longer = append(longer, append(slices.Clone(begun), form))
			}
		}
		all = longer
	}
	return all
}

// lockdownsOver lists the lockdowns that choose a key of the class. It looks at every key for one that selects by label or owner.
func (s *State) lockdownsOver(class string) []Lockdown {
	return slices.DeleteFunc(slices.Clone(s.cluster.Lockdowns), func(l Lockdown) bool {
		chooses := l.Class == class
		if l.Class == "" {
			s.scanKeys(func(_ KeyName, k *Key) bool {
				chooses = k.Class == class && s.cluster.locks(l.Selector, k)
				return !chooses
			})
		}
		return !chooses
	})
}
