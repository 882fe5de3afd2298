package alert

import (
	"cmp"
	"iter"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

// findings are the entries behind one alert. They are indexed in the background, so that a team's status does not visit
// the entries of other teams. They never change.
type findings struct {
	all     []calendar.Entry
	byScope map[fsm.Scope][]int // ascending positions in all, for each scope that contains a key or a grant
}

func newFindings(s *fsm.State, all []calendar.Entry) *findings {
	f := &findings{all, map[fsm.Scope][]int{}}
	for i, e := range all {
		add := func(scope fsm.Scope) { f.byScope[scope] = append(f.byScope[scope], i) }
		path := fsm.Scope(e.Key())
		if e.Kind == calendar.Grant {
			path = s.Access().Grant(e.ID).Scope
		} else if k := s.KeyRecord(e.Key()); k != nil {
			add(fsm.ScopeOfClass(k.Class))
		}
		if path == "" {
			continue
		}
		add(fsm.Everything)
		add(path)
		for end, c := range path {
			if c == '/' {
				add(path[:end])
			}
		}
	}
	return f
}

// indexed returns what a rule has found. Dates keep their index until the next walk over the calendar.
func (f Facts) indexed(rule string, found []calendar.Entry) *findings {
	if d, dated := f.dates[rule]; dated {
		return d.index
	}
	return newFindings(f.State, found)
}

// within yields the entries in any of the scopes, once each and in their order.
func (f *findings) within(scopes []fsm.Scope) iter.Seq[calendar.Entry] {
	return func(yield func(calendar.Entry) bool) {
		var lists [][]int
		for _, scope := range scopes {
			lists = append(lists, f.byScope[scope])
		}
		for {
			if lists = slices.DeleteFunc(lists, func(l []int) bool { return len(l) == 0 }); len(lists) == 0 {
				return
			}
			next := slices.MinFunc(lists, func(a, b []int) int { return cmp.Compare(a[0], b[0]) })[0]
			if !yield(f.all[next]) {
				return
			}
			for i := range lists {
				for len(lists[i]) > 0 && lists[i][0] == next {
					lists[i] = lists[i][1:]
				}
			}
		}
	}
}
