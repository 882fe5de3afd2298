package members

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// noLease is the standing of a node that is unsealed, and does not use keys all the same.
const noLease = "no lease"

// Outage asks every node, and says why none of them uses keys. It is empty if one does, or if there is no master key yet.
func (k *Keeper) Outage(ctx context.Context) string {
	s := k.plane.State()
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
