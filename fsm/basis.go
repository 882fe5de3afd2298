package fsm

import (
	"crypto/sha256"
	"reflect"
	"slices"
)

// premises are the facts that approvers rely on when they approve a request. They consist of the approval rules, the affected key with its
// class and lockdowns, and any facts that the particular command adds. Each element is a value of any type, or a nested list of premises. A
// request stores only the hash of its premises.
type premises = []any

// basis returns the hash of the facts that the approvers of a new request rely on; see premises. The hash is stored with the request, so
// that a later change of those facts can be detected.
func (x *execution) basis(needs []Approval) [32]byte {
	if x.state.FeatureLevel() < steadyBasisLevel {
		return hashOf(x.premises(needs, false))
	}
	return hashOf(emptyListVariants(x.premises(needs, true))[0])
}

// hasSamePremises reports whether the facts that the approvers of an open request relied on are unchanged. It compares that request with
// next, the request that the same command would create now.
func (x *execution) hasSamePremises(open, next *ChangeRequest) bool {
	if open.Basis == next.Basis || x.state.FeatureLevel() < steadyBasisLevel {
		return open.Basis == next.Basis
	}
	// The open request may date from before the feature level reached steadyBasisLevel, when premises were encoded differently. Accept a
	// hash of any of those older encodings too.
	earlier := slices.Concat(emptyListVariants(x.premises(next.Needs, false)), emptyListVariants(x.premises(next.Needs, true)))
	return slices.ContainsFunc(earlier, func(p premises) bool { return hashOf(p) == open.Basis })
}

func hashOf(p premises) [32]byte { return sha256.Sum256(must(encoding.Marshal(p))) }

func (x *execution) premises(needs []Approval, steady bool) premises {
	all := premises{needs}
	if on := x.state.Concerned(x.entry.Command); on.Class != "" {
		// The command creates a key. Approvers rely on the definition of the key's class, because a class without keys could be deleted and
		// replaced by a different class with the same name.
		all = append(all, x.state.Classes().Record(on.Class))
	} else if on.Key != nil {
		k := *on.Key
		// Leave out the fields that change merely because an earlier command comes into force.
		k.Revision, k.Barrier = 0, Barrier{}
		k.Versions = slices.Clone(k.Versions)
		for i := range k.Versions { // the fields below change when the master key is rotated
			v := &k.Versions[i]
			v.Generation, v.Blob, v.MAC, v.Tainted, v.Aliases = 0, nil, nil, nil, nil
			v.NotBefore = 0
			v.WrittenAt = 0 // otherwise a caller could invalidate a request just by using the key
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

// emptyListVariants returns all the ways to represent p that differ only in whether an empty list is nil or has length zero. CBOR encodes
// the two differently, so they produce different hashes. In the first variant returned, all empty lists are nil. The number of variants
// stays small: an empty list inside a struct is not encoded at all, and premises contain at most five other lists.
func emptyListVariants(p premises) []premises {
	all := []premises{nil}
	for _, premise := range p {
		forms := premises{premise}
		if inner, is := premise.(premises); is {
			forms = nil
			for _, form := range emptyListVariants(inner) {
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

// lockdownsOver returns the lockdowns that apply to the class, or to at least one key in it. It must scan all keys for each lockdown that
// selects keys by label or owner.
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
