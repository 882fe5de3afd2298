package reconcile

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// grantable has the actions that rules can name.
var grantable = slices.DeleteFunc(slices.Collect(fsm.Deeds()), func(d *fsm.Deed) bool { return !d.Grantable() })

// actionSet has a bit for each action in grantable.
type actionSet [4]uint64

var (
	allActions = actionsWhere(func(*fsm.Deed) bool { return true })
	anyContext = actionsWhere((*fsm.Deed).AnyContext)
	keyReads   = actionsWhere(func(d *fsm.Deed) bool { return d.Who == fsm.KeyReaders })
	// recordedUses are the actions whose callers the nodes remember.
	recordedUses = actionsWhere(func(d *fsm.Deed) bool { return d.Who == fsm.KeyUsers || d.Has(fsm.Counted) })
	fetching     = only(fsm.OpFetch)
	reading      = only(fsm.ReadKey)
)

func actionsWhere(match func(*fsm.Deed) bool) (set actionSet) {
	for i, d := range grantable {
		if match(d) {
			set[i/64] |= 1 << (i % 64)
		}
	}
	return set
}

func only(a fsm.Action) actionSet {
	return actionsWhere(func(d *fsm.Deed) bool { return d.Action == a })
}

func (s actionSet) empty() bool { return s == actionSet{} }

func (s actionSet) plus(other actionSet) actionSet {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

func (s actionSet) minus(other actionSet) actionSet {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

func (s actionSet) and(other actionSet) actionSet { return s.minus(s.minus(other)) }

// String lists the actions as a rule names them.
func (s actionSet) String() string {
	var all []string
	for i, d := range grantable {
		if s[i/64]&(1<<(i%64)) != 0 {
			all = append(all, string(d.Action.Granted()))
		}
	}
	return someOf(sortedSet(all))
}
