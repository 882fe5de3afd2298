package calendar

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/keypin"
	"github.com/conclave-vault/conclave/vault/policy"
)

// pins says who may depend on one version of a key, and would not follow a rotation.
type pins struct {
	funds bool // at the version's address
	aws   bool // at Amazon, a key ID stands for one key pair or HMAC secret permanently
}

// pinsOf does not consider whether the key's owner has accepted rotation.
func (c Calendar) pinsOf(k *fsm.Key) pins {
	switch kind := k.Kind(); {
	case keypin.Signer(kind, k.Algorithm):
		return pins{funds: keypin.MayHoldFunds(kind, k.Algorithm), aws: c.awsMay(k, fsm.OpSign) || c.awsMay(k, fsm.OpVerify)}
	case isMAC(k):
		return pins{aws: c.awsMay(k, fsm.OpMAC)}
	}
	return pins{}
}

func isMAC(k *fsm.Key) bool { return strings.HasPrefix(k.Algorithm, "hmac-") }

func acceptsRotation(k *fsm.Key) bool { return slices.Contains(k.Labels, keypin.Acceptance) }

// pinned lists the dates that replace or end what others have pinned.
func (c Calendar) pinned(within time.Duration, add func(Entry)) {
	var walk fsm.KeyWalk
	if within <= Month && len(c.awsCredentials) == 0 { // no index has the HMAC keys that are near a rotation by uses
		walk.Among = c.State.ShortlistDue(c.Now.Add(Month))
	}
	for k := range c.State.Walk(walk) {
		mayBePinned := fsm.HasAddress(k.Algorithm) || (len(c.awsCredentials) > 0 && (isMAC(k) || fsm.IsSigningAlgorithm(k.Algorithm)))
		if !mayBePinned || k.Name.Own() {
			continue
		}
		if keypin.MayHoldFunds(k.Kind(), k.Algorithm) {
			c.addressEnds(k, add)
		}
		c.awsEnd(k, max(within, Month), add)
		at, rotates := c.unacceptedRotation(k)
		if !rotates || at.After(c.Now.Add(max(within, Month))) {
			continue
		}
		by := c.pinsOf(k)
		if by.funds {
			add(c.pinEntry(AddressChange, k, k.Primary, at, AddressesEnding))
		}
		if by.aws {
			add(c.pinEntry(AWSRotation, k, k.Primary, at, AWSKeysRotating))
		}
	}
}

// pinEntry is not past even if its date is, because an overdue step can still be prevented.
func (c Calendar) pinEntry(kind Kind, k *fsm.Key, version fsm.Version, at fsm.Time, alert string) Entry {
	e := Entry{Kind: kind, Name: string(k.Name), Version: version, At: at, LastUse: c.lastUse(k)}
	return e.announcedIf(!at.After(c.Now.Add(Month)), alert)
}

// addressEnds lists the dates after which a version can no longer spend from its address. Unlike other losses, they count for
// versions that are unused or finished. An owner who accepts rotation has not accepted a date that stops the whole key.
func (c Calendar) addressEnds(k *fsm.Key, add func(Entry)) {
	announced := map[fsm.Version]bool{}
	for _, l := range c.State.Schedule().Losses(k, c.Now) {
		retired := l.Kind == fsm.DueRetire || (l.Kind == fsm.DueDestroy && k.VersionRecord(l.Version).DestroyIfFinished)
		ends := !l.Done && (l.Kind == fsm.DueDeactivate || retired)
		if ends && !announced[l.Version] && (l.Final || !acceptsRotation(k)) {
			announced[l.Version] = true
			add(c.pinEntry(AddressEnd, k, l.Version, l.At, AddressesEnding))
		}
	}
}

// awsEnd lists the date that stops a signing key of AWS clients, even if it has never signed, because they may have its public key.
func (c Calendar) awsEnd(k *fsm.Key, within time.Duration, add func(Entry)) {
	if len(c.awsCredentials) == 0 || !keypin.Signer(k.Kind(), k.Algorithm) {
		return
	}
	for _, l := range c.State.Schedule().Losses(k, c.Now) {
		if l.Final && l.Within(c.Now, within) && c.pinsOf(k).aws {
			add(c.pinEntry(AWSKeyEnd, k, l.Version, l.At, AWSKeysRotating))
		}
	}
}

// unacceptedRotation returns the date of a key's next rotation, unless its owner expects it.
func (c Calendar) unacceptedRotation(k *fsm.Key) (at fsm.Time, rotates bool) {
	if acceptsRotation(k) {
		return 0, false
	}
	at = c.State.Schedule().Calendar(k).NextRotation
	if isMAC(k) {
		return c.macRotation(k, at)
	}
	return at, !at.IsZero()
}

// macRotation returns when a class rotates an HMAC key that has been used. A key that has spent 80% of its uses is due at any
// time. An owner who has given the key a period of its own that is no longer than the class's expects rotations.
func (c Calendar) macRotation(k *fsm.Key, next fsm.Time) (at fsm.Time, rotates bool) {
	class := c.State.Classes().Record(k.Class)
	uses := c.State.Ledger().Record(k.ID)
	primary := k.PrimaryVersion()
	if class == nil || uses == nil || len(uses.Versions) == 0 || primary.State != fsm.StateActive || !k.RotatesByClass(class) {
		return 0, false
	}
	if k.RotateEvery != 0 && (class.RotateEvery == 0 || k.RotateEvery <= class.RotateEvery) {
		return 0, false
	}
	used, _ := uses.Version(k.Primary)
	if class.RotateUses != 0 && used.Protected.Spent.Operations >= class.RotateUses-class.RotateUses/5 {
		return primary.ActivatedAt, true // a fixed date, so that receivers hear of it once
	}
	return next, class.RotateEvery != 0 && !next.IsZero()
}

func (c Calendar) validAWSCredentials() (all []fsm.Certificate) {
	for _, record := range c.State.Certificates("", 0) {
		if record.Token != nil && record.Token.Terms.AWS && record.RevokedAt == 0 && record.End().After(c.Now) {
			all = append(all, record)
		}
	}
	return all
}

// awsMay reports whether the holder of a valid AWS credential may use a key, because the state does not record the protocol of a
// use. It takes a grant's conditions, such as its networks and hours, as met.
func (c Calendar) awsMay(k *fsm.Key, op fsm.Action) bool {
	return slices.ContainsFunc(c.awsCredentials, func(record fsm.Certificate) bool {
		if only := record.Token.Terms.Keys; len(only) > 0 && !slices.Contains(only, string(k.Name)) {
			return false
		}
		q := policy.Question{ID: fsm.ActorOf(c.State.ClusterID(), record.Role, record.Name), Deed: op.Deed(), On: fsm.Resource{Key: k}}
		granted := false
		answer := q.Ask(c.State, func(g *fsm.Grant, _ string) { granted = granted || !g.Deny })
		return answer.Allowed || answer.Conditional && (granted || answer.Through != "")
	})
}
