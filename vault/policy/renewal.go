package policy

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// Renewer returns the principal in whose name a CA with a standing order is renewed, and the parent's chain, or what prevents
// the renewal. Any valid credential of the owner counts, so the order outlives the one with which it was given. The call has
// no address: a grant for certain networks does not allow it, and a deny for any network forbids it.
func Renewer(s *fsm.State, k *fsm.Key, now fsm.Time) (Principal, fsm.Chain, error) {
	chain, err := s.Issuers().RenewalParent(k, now)
	if err != nil {
		return Principal{}, chain, err
	}
	order := k.Renewal
	lacks := "use issue-ca on " + order.Parent
	for _, c := range s.CredentialsOf(order.Owner, now) {
		p := Principal{ID: order.Owner, Credential: c.Credential, Factors: FactorCertificate, Call: Call{At: now}}
		if c.Token != nil {
			p.Factors = FactorToken
		}
		if Authorize(s, p, fsm.OpIssueCA, s.OfKey(order.Parent)) != nil {
			continue
		}
		if Authorize(s, p, fsm.ActionAutoRenew, s.Concerned(fsm.SetRenewal{Key: k.Name})) == nil {
			return p, chain, nil
		}
		lacks = "use all of rotate, set-issuer and issue-ca on " + k.Name
	}
	return Principal{}, chain, fmt.Errorf("the order's owner, %s, may not %s", fsm.WhoOf(order.Owner), lacks)
}

// RenewalObstacle says what prevents the next renewal of a CA with a standing order, and which command helps. It returns ""
// if nothing does.
func RenewalObstacle(s *fsm.State, k *fsm.Key, now fsm.Time) string {
	at, _ := s.Schedule().NextRenewal(k, now)
	if at.IsZero() {
		return ""
	}
	order := k.Renewal
	_, _, err := Renewer(s, k, now)
	_, byState := s.Issuers().RenewalParent(k, now)
	manual := "to renew it yourself: " + suggest.Command("conclave key rotate %s", k.Name) + ", then "
	switch {
	case err == nil && !now.After(at.Add(fsm.StuckAfter)):
		return ""
	case err == nil:
		return "it is overdue, and is tried every hour; see conclave status, and the leader's log"
	case order.Parent == "":
		return fmt.Sprintf("%v; %s%s", err, manual, suggest.Command("conclave ca create %s --request FILE", k.Name))
	case byState == nil || len(s.CredentialsOf(order.Owner, now)) == 0:
		return fmt.Sprintf("%v; to take the order over: %s", err, suggest.Command("conclave ca create %s --auto-renew", k.Name))
	case !s.Permit(fsm.OpIssue, k, *k.VersionRecord(order.Version), "").Allowed:
		return fmt.Sprintf("%v; see %s", err, suggest.Command("conclave key show %s", k.Name))
	}
	return fmt.Sprintf("%v; %s%s", err, manual, suggest.Command("conclave ca create %s --parent %s", k.Name, order.Parent))
}
