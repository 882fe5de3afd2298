package fsm

import "slices"

// ObjectClientsEnding lists the KMIP clients that have a certificate which ends by a time, and was neither renewed nor revoked.
// Each issued certificate counts by itself, since replicas share a name. A client whose certificates have all expired stays listed.
func (s *State) ObjectClientsEnding(now, by Time) []Who {
	clients := s.objectClients()
	type line struct {
		who    Who
		origin string
	}
	ends, latest := map[line]Time{}, map[Who]Time{}
	s.certificates.Scan(func(_ string, c *Certificate) bool {
		if who := WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name)); clients[who] && c.Token == nil && c.RevokedAt == 0 {
			l := line{who, c.origin()}
			ends[l], latest[who] = max(ends[l], c.NotAfter), max(latest[who], c.NotAfter)
		}
		return true
	})
	var ending []Who
	for l, end := range ends {
		if replaced := end.Before(now) && !latest[l.who].Before(now); !end.After(by) && !replaced {
			ending = append(ending, l.who)
		}
	}
	slices.Sort(ending)
	return slices.Compact(ending)
}

// objectClients are those whose grants name OpFetch, or give it by a role on a path that has objects.
func (s *State) objectClients() map[Who]bool {
	clients := map[Who]bool{}
	for _, g := range s.Access().Grants() {
		if g.Deny || !g.Names(OpFetch.Deed()) {
			continue
		}
		if slices.Contains(g.Actions, string(OpFetch)) || len(s.Objects(g.Scope, ObjectFilter{}, s.now)) > 0 {
			clients[g.Who] = true
		}
	}
	for _, group := range s.Access().Groups() {
		for _, m := range group.Members {
			clients[m.Who] = clients[m.Who] || clients[groupWho(group.Name)]
		}
	}
	return clients
}
