package members

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// noLease is the standing of a node that is unsealed, and does not use keys all the same.
const noLease = "no lease"

// firstUnsealWithin is how long the custodians have between generating the first master key and unsealing a node.
const firstUnsealWithin = 5 * time.Minute

// awaitsFirstUnseal reports whether the first ceremony has just ended, so that there is no key that anyone could miss.
// A cluster creates its own CA as soon as it is unsealed, so a restarted or restored cluster does not qualify.
func awaitsFirstUnseal(s *fsm.State, now time.Time) bool {
	master, mastered := s.Master()
	unused := s.Cluster().Authority.Key == "" && s.CountKeys().Living == 0
	return mastered && unused && now.Sub(master.Since.Time()).Abs() < firstUnsealWithin
}

// Outage asks every node, and says why none of them uses keys. It is empty if one does, or if the cluster is still
// being set up.
func (k *Keeper) Outage(ctx context.Context) string {
	s := k.plane.State()
	if now, _ := k.plane.Clock.Known(); awaitsFirstUnseal(s, now) {
		return ""
	}
	nodes, _ := k.ask(ctx, s)
	what, _ := k.outage(s, nodes)
	return what
}

// outage also reports whether the outage is lasting, which means that an election would not end it.
func (k *Keeper) outage(s *fsm.State, nodes []NodeStatus) (what string, lasting bool) {
	if _, mastered := s.Master(); !mastered && k.plane.Replica.Complete(s) == nil {
		return "", false
	}
	byStanding, voters, answering := map[string][]string{}, 0, 0
	for _, n := range nodes {
		if n.Standing == fsm.StandingServing.String() {
			return "", false
		}
		byStanding[n.Standing] = append(byStanding[n.Standing], string(n.ID))
		if n.Voter {
			voters++
		}
		if n.Voter && n.Role != unreachable {
			answering++
		}
	}
	return alert.Outage(byStanding), len(byStanding[noLease]) == 0 || answering <= voters/2
}
