package reconcile

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// shelf has those rights of a subject that the plan treats alike, so that a search can skip them together. That matters for a
// provider's groups, whose rights on one path all overlap, because a person may be in any two of them.
type shelf struct {
	treatment
	index   *index
	actions actionSet // all that its rights cover for a user, which no role exceeds
}

type treatment struct{ deny, edited, added, removed bool }

func everyShelf(shelf, seat) bool { return true }

func (s *ruleSubject) file(r *right, actions actionSet) {
	t := treatment{
		deny: r.rule.Deny, edited: r.edit != nil || r.move.edit != nil,
		added: !r.holds(before, true), removed: !r.holds(after, true),
	}
	i := slices.IndexFunc(s.shelves, func(on shelf) bool { return on.treatment == t })
	if i < 0 {
		i, s.shelves = len(s.shelves), append(s.shelves, shelf{treatment: t, index: newIndex()})
	}
	s.shelves[i].index.add(r)
	s.shelves[i].actions = s.shelves[i].actions.plus(actions)
	if s.byGroup[r.group()] == nil {
		s.byGroup[r.group()] = newIndex()
	}
	s.byGroup[r.group()].add(r)
}

// group is the provider's group that the rule names, or "".
func (r *right) group() string { return strings.Join(r.groups, "") }

// neighbours yields the rights that name the same identity or group, and that may overlap r.
func (r *right) neighbours() iter.Seq[*right] { return r.subject.byGroup[r.group()].near(&r.region) }

// index finds the rights of one identity or group that may overlap a region, without looking at the others.
type index struct{ at, below map[fsm.Scope]*bucket }

func newIndex() *index { return &index{at: map[fsm.Scope]*bucket{}, below: map[fsm.Scope]*bucket{}} }

// bucket has the rights of one path. Thousands may differ only in their tenant or network, so they are split by one condition.
type bucket struct{ splits []*split }

type split struct {
	by      condition
	all     []*right
	byValue map[string][]*right
}

// condition is the name of a context's pair, or the lengths of networks' prefixes. The zero value splits nothing.
type condition struct {
	context string
	bits    [2]int // by family
}

func family(network netip.Prefix) int {
	if network.Addr().Is4() {
		return 0
	}
	return 1
}

// widestOf returns the condition that has the shortest prefix of each family.
func widestOf(networks []netip.Prefix) condition {
	c := condition{}
	for _, n := range networks {
		c.bits[family(n)] = min(cmp.Or(c.bits[family(n)], n.Bits()), n.Bits())
	}
	return c
}

// valuesIn returns the values that the calls of a region have, or nil if they may have any.
func (c condition) valuesIn(r *region) (values []string) {
	if i := slices.IndexFunc(r.context, func(l fsm.Label) bool { return l.Name == c.context }); i >= 0 {
		return []string{r.context[i].Value}
	}
	for _, n := range r.from {
		if c.bits == [2]int{} || n.Bits() < c.bits[family(n)] {
			return nil
		}
		values = append(values, netip.PrefixFrom(n.Addr(), c.bits[family(n)]).Masked().String())
	}
	slices.Sort(values)
	return slices.Compact(values)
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
	if c := widestOf(r.from); c.valuesIn(&r.region) != nil {
		conditions = append(conditions, c)
	}
	alike := func(c condition) (n int) {
		for _, value := range c.valuesIn(&r.region) {
			n += len(b.splitBy(c).byValue[value])
		}
		return n
	}
	var best condition
	if len(conditions) > 0 {
		best = slices.MinFunc(conditions, func(a, b condition) int { return cmp.Compare(alike(a), alike(b)) })
	}
	s := b.splitBy(best)
	s.all = append(s.all, r)
	for _, value := range best.valuesIn(&r.region) {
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

// near yields every right that overlaps r, and few others. It may yield a right twice.
func (x *index) near(r *region) iter.Seq[*right] { return x.find(r, !r.exact) }

// above is near without the rights of narrower paths.
func (x *index) above(r *region) iter.Seq[*right] { return x.find(r, false) }

func (x *index) find(r *region, below bool) iter.Seq[*right] {
	return func(yield func(*right) bool) {
		if x == nil {
			return
		}
		for path := range pathsAround(r.path) {
			if !x.at[path].visit(r, yield) {
				return
			}
		}
		if below {
			x.below[r.path].visit(r, yield)
		}
	}
}

func (b *bucket) visit(r *region, yield func(*right) bool) bool {
	return b == nil || every(b.splits, func(s *split) bool {
		if values := s.by.valuesIn(r); values != nil {
			return every(values, func(value string) bool { return every(s.byValue[value], yield) })
		}
		return every(s.all, yield)
	})
}
