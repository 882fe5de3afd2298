package reconcile

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// index finds the rights of one identity or group that may overlap a region, without looking at the others.
type index struct{ at, below map[fsm.Scope]*bucket }

// bucket has the rights of one path. Thousands may differ only in their tenant or network, so they are split by one condition.
type bucket struct{ splits []*split }

type split struct {
	by      condition
	all     []*right
	byValue map[string][]*right
}

// condition is the name of a context's pair, or the length of a network's prefix. The zero value splits nothing.
type condition struct {
	context string
	bits    int
}

// valueIn returns the value that all calls of a region have, if there is one.
func (c condition) valueIn(r *region) (value string, fixed bool) {
	if i := slices.IndexFunc(r.context, func(l fsm.Label) bool { return l.Name == c.context }); i >= 0 {
		return r.context[i].Value, true
	}
	if c.bits > 0 && len(r.from) == 1 && r.from[0].Bits() >= c.bits {
		return netip.PrefixFrom(r.from[0].Addr(), c.bits).Masked().String(), true
	}
	return "", false
}

func (x *index) add(r *right) {
	buckets := x.at
	for path := range pathsAround(r.path) {
		if buckets[path] == nil {
			buckets[path] = &bucket{}
		}
		buckets[path].add(r)
		buckets = x.below
	}
}

// add files a right under the condition that it shares with the fewest others.
func (b *bucket) add(r *right) {
	var conditions []condition
	for _, pair := range r.context {
		conditions = append(conditions, condition{context: pair.Name})
	}
	if len(r.from) == 1 {
		conditions = append(conditions, condition{bits: r.from[0].Bits()})
	}
	alike := func(c condition) int {
		value, _ := c.valueIn(&r.region)
		return len(b.splitBy(c).byValue[value])
	}
	var best condition
	if len(conditions) > 0 {
		best = slices.MinFunc(conditions, func(a, b condition) int { return cmp.Compare(alike(a), alike(b)) })
	}
	s := b.splitBy(best)
	s.all = append(s.all, r)
	if value, fixed := best.valueIn(&r.region); fixed {
		s.byValue[value] = append(s.byValue[value], r)
	}
}

func (b *bucket) splitBy(c condition) *split {
	for _, s := range b.splits {
		if s.by == c {
			return s
		}
	}
	s := &split{by: c, byValue: map[string][]*right{}}
	b.splits = append(b.splits, s)
	return s
}

// near returns lists that have every right that overlaps r, and few others.
func (x *index) near(r *region) (lists [][]*right) {
	if x == nil {
		return nil
	}
	for path := range pathsAround(r.path) {
		lists = x.at[path].appendNear(lists, r)
	}
	if !r.exact {
		lists = x.below[r.path].appendNear(lists, r)
	}
	return lists
}

func (b *bucket) appendNear(lists [][]*right, r *region) [][]*right {
	if b == nil {
		return lists
	}
	for _, s := range b.splits {
		if value, fixed := s.by.valueIn(r); fixed {
			lists = append(lists, s.byValue[value])
		} else {
			lists = append(lists, s.all)
		}
	}
	return lists
}
