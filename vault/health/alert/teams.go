package alert

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// maxTeamEntries bounds the entries that one status collects for one alert.
	maxTeamEntries = 1000
	keysShown      = 5
)

// ForCaller completes a merged list from the alerts that this node has raised. An overseer learns which keys they are about.
// Anyone else gets them for the keys on which they have key.alerts, worded as if there were no other keys.
func ForCaller(s *fsm.State, who policy.Principal, merged, own []Alert) []Alert {
	if policy.Authorize(s, who, fsm.ReadLog, fsm.Resource{}) != nil {
		merged = append(merged, narrow(s, who, own)...)
		slices.SortStableFunc(merged, func(a, b Alert) int { return cmp.Compare(a.rank(), b.rank()) })
		return merged
	}
	for i, a := range merged {
		if r := a.Rule(); r.Cluster {
			merged[i].What += r.keyNames(r.entriesHere(s, own))
		} else {
			merged[i].What += a.Keys
		}
	}
	return merged
}

// entriesHere returns what this node has found for a rule. Another node can raise the alert up to a minute earlier. A rule
// with labels is then evaluated at once, because no other command lists them. The others can take seconds, and their advice
// leads to the keys.
func (r Rule) entriesHere(s *fsm.State, own []Alert) []calendar.Entry {
	if at := index(own, r.Name); at >= 0 && own[at].entries != nil {
		return own[at].entries.all
	}
	if r.label != nil {
		return r.find(Facts{State: s, Now: s.Time()})
	}
	return nil
}

// ForTeam evaluates what ForCaller adds for a folder's officer, without a node's waiting times.
func ForTeam(s *fsm.State, now fsm.Time, who policy.Principal) []Alert {
	f := Facts{State: s, Now: now, dates: findDates(s, now)}
	var all []Alert
	for _, r := range Rules {
		if r.find != nil {
			all = append(all, Alert{Name: r.Name, entries: f.indexed(r.Name, r.find(f))})
		}
	}
	return narrow(s, who, all)
}

// narrow leaves out Since, which another team's key may have caused.
func narrow(s *fsm.State, who policy.Principal, raised []Alert) (all []Alert) {
	scopes := policy.GrantedScopes(s, who, fsm.ReadMisuse)
	if len(scopes) == 0 {
		return nil
	}
	for _, a := range raised {
		if a.entries == nil {
			continue
		}
		var own []calendar.Entry
		for e := range a.entries.within(scopes) {
			if concerns(s, who, e) {
				own = append(own, e)
			}
			if len(own) == maxTeamEntries {
				break
			}
		}
		if r := a.Rule(); len(own) > 0 {
			what := r.describe(own) + r.keyNames(own) + when(len(own) == maxTeamEntries, "; there may be more")
			all = append(all, Alert{Name: a.Name, What: what})
		}
	}
	return all
}

// concerns reports whether a caller is told of an entry in their scopes. They are not told of the review of a grant that
// applies to them, because they could not confirm it.
func concerns(s *fsm.State, who policy.Principal, e calendar.Entry) bool {
	if e.Kind == calendar.Grant {
		g := s.Access().Grant(e.ID)
		return g != nil && access.Oversees(s, who, g.Scope) && !access.AppliesTo(s, who, g)
	}
	return policy.Authorize(s, who, fsm.ReadMisuse, s.OfKey(e.Key())) == nil
}

// keyNames is the part of an alert that receivers do not get. The text of an alert about CAs or folders has their names already.
func (r Rule) keyNames(entries []calendar.Entry) string {
	if r.hasNames {
		return ""
	}
	var names []string
	for _, e := range entries[:min(len(entries), maxTeamEntries)] {
		key := string(e.Key())
		if r.label != nil {
			key = r.label(e)
		}
		if key == "" || slices.Contains(names, key) {
			continue
		}
		if len(names) == keysShown {
			return " (" + strings.Join(names, ", ") + " and others)"
		}
		names = append(names, key)
	}
	return when(len(names) > 0, " (%s)", strings.Join(names, ", "))
}
