package reconcile

import (
	"cmp"
	"iter"
	"math/big"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// region is a set of calls: those that a rule applies to, or that several rules have in common. An empty field restricts nothing.
type region struct {
	path  fsm.Scope // never a class
	exact bool      // only the key of that name, and none below it
	class string

	withFactor, withoutFactor bool
	from                      []netip.Prefix // any of them
	hours                     []*week        // all of them
	context                   []fsm.Label
	groups                    []string // whose members are unknown: those of a provider or an external CA, and opaque ones
}

// contains may answer false if it cannot tell, as for hours in different time zones.
func (r *region) contains(inner *region) bool {
	inNetworks := func(n netip.Prefix) bool {
		return slices.ContainsFunc(r.from, func(outer netip.Prefix) bool { return outer.Bits() <= n.Bits() && outer.Contains(n.Addr()) })
	}
	return subset(r.groups, inner.groups) && subset(r.context, inner.context) &&
		r.path.Contains(inner.path) && (!r.exact || inner.exact && r.path == inner.path) && (r.class == "" || r.class == inner.class) &&
		(!r.withFactor || inner.withFactor) && (!r.withoutFactor || inner.withoutFactor) &&
		(len(r.from) == 0 || len(inner.from) > 0 && every(inner.from, inNetworks)) &&
		every(r.hours, func(w *week) bool { return slices.ContainsFunc(inner.hours, w.contains) })
}

// intersect returns nil only if no call is in both regions.
func (r *region) intersect(other *region) *region {
	if !r.path.Contains(other.path) {
		r, other = other, r
	}
	contradicts := func(a fsm.Label) bool {
		return slices.ContainsFunc(other.context, func(b fsm.Label) bool { return a.Name == b.Name && a.Value != b.Value })
	}
	from, reachable := commonNetworks(r.from, other.from)
	switch {
	case !r.path.Contains(other.path), r.exact && r.path != other.path, r.class != "" && other.class != "" && r.class != other.class:
		return nil
	case !reachable, r.withFactor && other.withoutFactor, r.withoutFactor && other.withFactor, slices.ContainsFunc(r.context, contradicts):
		return nil
	case !every(r.hours, func(w *week) bool { return every(other.hours, w.overlaps) }):
		return nil
	}
	return &region{
		path: other.path, exact: r.exact || other.exact, class: cmp.Or(r.class, other.class),
		withFactor: r.withFactor || other.withFactor, withoutFactor: r.withoutFactor || other.withoutFactor,
		from: from, hours: slices.Concat(r.hours, other.hours),
		context: slices.Concat(r.context, other.context), groups: slices.Concat(r.groups, other.groups),
	}
}

func commonNetworks(these, those []netip.Prefix) (both []netip.Prefix, some bool) {
	if len(these) == 0 || len(those) == 0 {
		return slices.Concat(these, those), true
	}
	for _, a := range these {
		for _, b := range those {
			if a.Overlaps(b) && a.Bits() > b.Bits() {
				both = append(both, a)
			} else if a.Overlaps(b) {
				both = append(both, b)
			}
		}
	}
	return both, len(both) > 0
}

// week has the hours of a rule.
type week struct {
	zone    string
	minutes func() *big.Int // a bit for each minute of the week
}

func weekOf(text string) *week {
	hours, _ := fsm.ParseHours(text) // the cluster or the file's reader has checked them
	return &week{zone: hours.Zone, minutes: sync.OnceValue(func() *big.Int {
		set := new(big.Int)
		for minute := range 7 * 24 * 60 {
			if hours.Has(time.Time{}.Add(time.Duration(minute) * time.Minute)) {
				set.SetBit(set, minute, 1)
			}
		}
		return set
	})}
}

func (w *week) contains(inner *week) bool {
	return w == inner || w.zone == inner.zone && new(big.Int).AndNot(inner.minutes(), w.minutes()).Sign() == 0
}

func (w *week) overlaps(other *week) bool {
	return w == other || w.zone != other.zone || new(big.Int).And(other.minutes(), w.minutes()).Sign() != 0
}

// pathsAround yields a path, and then each wider one.
func pathsAround(path fsm.Scope) iter.Seq[fsm.Scope] {
	return func(yield func(fsm.Scope) bool) {
		for end := len(path); end > 0 && path != fsm.Everything; end = strings.LastIndexByte(string(path[:end]), '/') {
			if !yield(path[:end]) {
				return
			}
		}
		yield(fsm.Everything)
	}
}

func every[T any](all []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(all, func(one T) bool { return !holds(one) })
}

func subset[T comparable](some, all []T) bool {
	return every(some, func(one T) bool { return slices.Contains(all, one) })
}
