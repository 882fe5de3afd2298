package alert

import (
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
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

func sharesSubject(ca cahealth.CA) bool { return ca.SharingSubject() != nil }

// blockedItem has the reason and the command. If that is too long for a message, listed gives only the names.
func blockedItem(e calendar.Entry) string {
	return e.Name + ", due " + minute(e.At) + " (" + e.Detail + ")"
}
