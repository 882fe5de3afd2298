package alert

import (
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/policy"
)

// issuers finds those that match.
func issuers(matches func(cahealth.CA) bool) finder {
	return func(f Facts) (all []calendar.Entry) {
		for ca := range cahealth.All(f.State, f.Now) {
			if matches(ca) {
				all = append(all, about(ca.Key.Name)...)
			}
		}
		return all
	}
}

func stopped(ca cahealth.CA) bool { return ca.Outage() }

func lacksCRL(ca cahealth.CA) bool { return len(ca.Gaps()) > 0 }

func distrusted(ca cahealth.CA) bool { return ca.State.Issuers().Distrusted(ca.Key.Name) }

// renewalBlocked reports whether a renewal is near and cannot happen. ca list has the reason and the command.
func renewalBlocked(ca cahealth.CA) bool {
	if ca.Key.Renewal == nil {
		return false
	}
	_, near := ca.State.Schedule().NextRenewal(ca.Key, ca.Now)
	return near && policy.RenewalObstacle(ca.State, ca.Key, ca.Now) != ""
}
