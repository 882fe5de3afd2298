package alert

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/policy"
)

// macKeysRotating finds the HMAC keys whose class will soon change the answers of AWS's GenerateMac. The state does not record the
// protocol of a use, so a key counts if it has been used, and the holder of an AWS credential may make MACs with it.
func macKeysRotating(f Facts) (all []calendar.Entry) {
	var credentials []fsm.Certificate
	for _, c := range f.State.Certificates("", 0) {
		if c.Token != nil && c.Token.Terms.AWS && c.RevokedAt == 0 && c.End().After(f.Now) {
			credentials = append(credentials, c)
		}
	}
	if len(credentials) == 0 {
		return nil
	}
	for k := range f.State.Walk(fsm.KeyWalk{}) {
		if strings.HasPrefix(k.Algorithm, "hmac-") && rotatesSoonByClass(f, k) &&
			slices.ContainsFunc(credentials, func(c fsm.Certificate) bool { return mayMAC(f.State, c, k) }) {
			all = append(all, about(k.Name)...)
		}
	}
	return all
}

// rotatesSoonByClass reports whether a key that has been used is near the rotation that its class demands. An owner who has given the
// key a period of its own that is no longer than the class's expects rotations.
func rotatesSoonByClass(f Facts, k *fsm.Key) bool {
	class, uses, primary := f.State.Classes().Record(k.Class), f.State.Ledger().Record(k.ID), k.PrimaryVersion()
	if class == nil || uses == nil || len(uses.Versions) == 0 {
		return false
	}
	if k.RotateEvery != 0 && (class.RotateEvery == 0 || k.RotateEvery <= class.RotateEvery) {
		return false
	}
	next := f.State.Schedule().Calendar(k).NextRotation
	byDate := class.RotateEvery != 0 && !next.IsZero() && !next.After(f.Now.Add(keysWithin))
	used, _ := uses.Version(k.Primary)
	spent := used.Protected.Spent.Operations
	byUses := class.RotateUses != 0 && Scarce(spent, class.RotateUses-min(spent, class.RotateUses))
	return (byDate || byUses) && primary.State == fsm.StateActive && !primary.Imported && !k.NoRotation
}

// mayMAC takes a grant's conditions, such as its networks and hours, as met.
func mayMAC(s *fsm.State, c fsm.Certificate, k *fsm.Key) bool {
	if only := c.Token.Terms.Keys; len(only) > 0 && !slices.Contains(only, string(k.Name)) {
		return false
	}
	q, granted := policy.Question{ID: fsm.ActorOf(s.ClusterID(), c.Role, c.Name), Deed: fsm.OpMAC.Deed(), On: fsm.Resource{Key: k}}, false
	answer := q.Ask(s, func(g *fsm.Grant, _ string) { granted = granted || !g.Deny })
	return answer.Allowed || answer.Conditional && (granted || answer.Through != "")
}
