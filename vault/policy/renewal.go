package policy

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// AuthorizeRenewal checks whether a CA can be renewed automatically. The renewal acts in the name of the owner of the CA's standing
// order, which is k.Renewal. Renewer returns that owner as a principal, together with the parent CA's chain, or an error that
// says what prevents the renewal.
//
// Any valid credential of the owner is accepted, so the order outlives the credential with which it was given. An automatic renewal has no
// network address. A grant that is limited to certain networks therefore does not allow it, and a deny for any network forbids it.
func AuthorizeRenewal(s *fsm.State, k *fsm.Key, now fsm.Time) (Principal, fsm.Chain, error) {
	chain, err := s.Issuers().RenewalParent(k, now)
	if err == nil {
		err = checkLockout(s, k.Name, chain)
	}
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

// NextVersionChain returns the certificate chain of a CA's next version, if such a version is waiting to take over automatically. A waiting
// version already publishes its CRL.
func NextVersionChain(s *fsm.State, k *fsm.Key) (fsm.Chain, bool) {
	signing, _ := s.Issuers().Signing(k.Name)
	for _, c := range slices.Backward(s.Issuers().Of(k.Name).Chains) {
		if c.Version > signing.Version && !k.StartsIssuingAt(c.Version).IsZero() {
			return c, true
		}
	}
	return fsm.Chain{}, false
}

// SwitchObstacle explains why a CA cannot switch to its waiting next version, and how to fix that. It returns "" if the switch can happen.
func SwitchObstacle(s *fsm.State, k *fsm.Key, next fsm.Chain) string {
	var lockout lockoutError
	if errors.As(checkLockout(s, k.Name, next), &lockout) {
		return fmt.Sprintf("version %d waits, because %v; %s", next.Version, lockout, lockout.advice())
	}
	signing, _ := s.Issuers().Signing(k.Name)
	// A waiting version that is pre-active comes from an automatic renewal. Release 0.6 could make such a renewal under another root.
	if byOrder := k.VersionRecord(next.Version).State == fsm.StatePreActive; byOrder && !next.HasSameRoot(signing) {
		return fmt.Sprintf("version %d waits, because it is under another root; when the relying parties trust that root: %s",
			next.Version, suggest.Command("conclave key activate %s --version %d", k.Name, next.Version))
	}
	return ""
}

// Blocked describes an automatic step of a CA that cannot happen: either its next renewal, or its switch to a new version.
type Blocked struct {
	At       fsm.Time // when the step is due
	Near     bool     // the step needs attention now
	Obstacle string   // what prevents the step, and the command that fixes it
}

// BlockedRenewalStep reports whether a CA's next automatic step is blocked, and why. That step is the switch to a waiting version if there
// is one, and otherwise the next automatic renewal.
func BlockedRenewalStep(s *fsm.State, k *fsm.Key, now fsm.Time) (b Blocked, is bool) {
	if next, waits := NextVersionChain(s, k); waits {
		b = Blocked{At: k.StartsIssuingAt(next.Version), Near: true, Obstacle: SwitchObstacle(s, k, next)}
	} else if b.At, b.Near = s.Schedule().NextRenewal(k, now); !b.At.IsZero() {
		b.Obstacle = renewalObstacle(s, k, b.At, now)
	}
	return b, b.Obstacle != ""
}

// RenewalObstacle explains why a CA's next automatic step is blocked (see BlockedRenewalStep). It returns "" if the step is not blocked.
func RenewalObstacle(s *fsm.State, k *fsm.Key, now fsm.Time) string {
	b, _ := BlockedRenewalStep(s, k, now)
	return b.Obstacle
}

func renewalObstacle(s *fsm.State, k *fsm.Key, at, now fsm.Time) string {
	order := k.Renewal
	_, _, err := AuthorizeRenewal(s, k, now)
	_, byState := s.Issuers().RenewalParent(k, now)
	manual := "to renew it yourself: " + suggest.Command("conclave key rotate %s", k.Name) + ", then "
	var lockout lockoutError
	switch {
	case err == nil && !now.After(at.Add(fsm.StuckAfter)):
		return ""
	case err == nil:
		return "it is overdue, and is tried every hour; see conclave status, and the leader's log"
	case errors.As(err, &lockout):
		return fmt.Sprintf("%v; %s", err, lockout.advice())
	case order.Parent == "":
		return fmt.Sprintf("%v; %s%s (conclave help ca-replace)", err, manual,
			suggest.Command("conclave ca create %s --request FILE", k.Name))
	case byState == nil || len(s.CredentialsOf(order.Owner, now)) == 0:
		return fmt.Sprintf("%v; to take the order over: %s", err, suggest.Command("conclave ca create %s --auto-renew", k.Name))
	case !s.Permit(fsm.OpIssue, k, *k.VersionRecord(order.Version), "").Allowed:
		return fmt.Sprintf("%v; see %s", err, suggest.Command("conclave key show %s", k.Name))
	}
	return fmt.Sprintf("%v; %s%s", err, manual,
		suggest.Command("conclave ca create %s --parent %s --publish-before 2d", k.Name, order.Parent))
}
