package fsm

import (
	"slices"
	"sort"
)

// Count is how many dates of these kinds lie at or before a time. It visits no key: it finds both ends of each lane by their rank in the index.
// A key with a rotation period of its own and one of its class has two dates.
func (s Schedule) Count(until Time, kinds ...DueKind) (n int) {
	rank := func(l lane, at Time) int {
		return sort.Search(s.state.schedule.Len(), func(i int) bool {
			e, _ := s.state.schedule.GetAt(i)
			return e.compare(dueEntry{class: l.class, kind: l.kind, at: at}) >= 0
		})
	}
	for _, l := range s.lanes() {
		if slices.Contains(kinds, l.kind) {
			n += max(0, rank(l, until.Add(-l.period)+1)-rank(l, 0))
		}
	}
	if slices.Contains(kinds, DueDestroy) {
		for _, v := range s.PostponedDestructions() {
			if !v.DestroyAt.After(until) && s.DestructionDate(v).After(until) {
				n--
			}
		}
	}
	return n
}

// CountWorn is how many keys wait for a rotation because they were used so often. It stops counting at limit.
func (s Schedule) CountWorn(limit int) (n int) {
	s.state.Ledger().walkWorn(func(Due) bool { n++; return n < limit })
	return n
}

// CountExpiring is how many clients have failed to renew: each valid certificate of theirs is in the last tenth of its life.
func (s Schedule) CountExpiring(now Time) int {
	type holder struct {
		role Role
		name string
	}
	late := func(c *Certificate) bool { return c.NotAfter-now < (c.NotAfter-c.NotBefore)/10 }
	all, expiring := s.state.certificates.Values(), map[holder]bool{}
	for _, c := range all {
		if c.valid(now) && late(c) {
			expiring[holder{c.Role, c.Name}] = true
		}
	}
	for _, c := range all {
		if c.valid(now) && !late(c) {
			delete(expiring, holder{c.Role, c.Name})
		}
	}
	return len(expiring)
}

// CountIdentities is how many of MaxIdentities are taken.
func (s *State) CountIdentities() int { return s.identities.Len() }
