package fsm

import (
	"crypto/sha256"
	"reflect"
	"slices"
)

// premises are the facts that approvers rely on: the approval rules, the key with its class and its lockdowns, and whatever the
// command adds. An element is a value of any type, or a nested list of premises. Only the hash of the premises is stored.
type premises = []any

// basis returns the hash of a new request's premises.
func (x *execution) basis(needs []Approval) [32]byte {
	if x.state.FeatureLevel() < steadyBasisLevel {
		return hashOf(x.premises(needs, false))
	}
	return hashOf(emptyListVariants(x.premises(needs, true))[0])
}

// hasSamePremises reports whether an open request still has the premises of next, which is the request that the entry would open.
func (x *execution) hasSamePremises(open, next *ChangeRequest) bool {
	if open.Basis == next.Basis || x.state.FeatureLevel() < steadyBasisLevel {
		return open.Basis == next.Basis
	}
	// The request may have been opened before the level was raised, so the older forms of its premises count too.
	earlier := slices.Concat(emptyListVariants(x.premises(next.Needs, false)), emptyListVariants(x.premises(next.Needs, true)))
	return slices.ContainsFunc(earlier, func(p premises) bool { return hashOf(p) == open.Basis })
}

func hashOf(p premises) [32]byte { return sha256.Sum256(must(encoding.Marshal(p))) }

func (x *execution) premises(needs []Approval, steady bool) premises {
	all := premises{needs}
	if on := x.state.Concerned(x.entry.Command); on.Class != "" {
		// The command creates a key. Its class is a premise, because a class without keys can be deleted and its name reused.
		all = append(all, x.state.Classes().Record(on.Class))
	} else if on.Key != nil {
		k := *on.Key
		k.Revision, k.Barrier = 0, Barrier{} // these fields change when an earlier change comes into force
		k.Versions = slices.Clone(k.Versions)
		for i := range k.Versions { // the fields below change when the master key is rotated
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

// emptyListVariants returns every variant of the premises in which each empty list is either nil or empty, because CBOR encodes the two
// differently. In the first variant, all empty lists are nil. The variants are few: premises have at most five lists outside structs,
// and a struct omits an empty list.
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

// lockdownsOver returns the lockdowns that select a key of the class. For a lockdown that selects by label or owner, it scans every
// key.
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
