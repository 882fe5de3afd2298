package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"
)

// These actions start and end the automatic renewal of a CA.
const (
	ActionAutoRenew  Action = "key.auto-renew"
	ActionEndRenewal Action = "key.end-renewal"
)

// Renewal is a standing order: an instruction to replace the key and the certificate of an intermediate CA automatically, each time that
// they are due. Each new certificate has the constraints of the previous certificate, and a subject derived from the previous subject. See
// "Renewal of intermediate CAs" in DESIGN.md.
type Renewal struct {
	// Owner is the identity that gave the order. Each renewal is done with the owner's rights.
	Owner   Actor `cbor:"1,keyasint,omitempty"`
	GivenAt Time  `cbor:"2,keyasint,omitempty"`
	// Parent names the CA that signs each new certificate. It is empty if the parent is an external CA.
	Parent KeyName `cbor:"3,keyasint,omitempty"`
	// Life is the lifetime of each new certificate. A certificate is shorter if the parent expires earlier.
	Life time.Duration `cbor:"4,keyasint,omitempty"`
	// Successor is the new key version that has a certificate and is waiting to take over. It is zero once that version has taken over.
	Successor Version `cbor:"5,keyasint,omitempty"`

	// The remaining fields are copied from the CA's issuer record, so that the schedule can be computed from a key and its class alone.
	Version  Version       `cbor:"6,keyasint,omitempty"` // the key version that issues certificates now
	NotAfter Time          `cbor:"7,keyasint,omitempty"` // when the issuing version's chain expires
	Longest  time.Duration `cbor:"8,keyasint,omitempty"` // the longest lifetime that the CA must be able to issue
}

// KeysWithRenewal lists the keys that have a standing order for automatic renewal, sorted by name.
func (is Issuers) KeysWithRenewal() (keys []*Key) {
	for _, name := range is.state.issuers.Keys() {
		if k := is.state.KeyRecord(name); k != nil && k.Renewal != nil {
			keys = append(keys, k)
		}
	}
	return keys
}

// ParentOf returns the name of the CA that signed the first certificate of a chain. It returns "" if that CA is not in this cluster.
func (is Issuers) ParentOf(c Chain) KeyName {
	if own := is.recordOf(c); own != nil {
		return own.Key
	}
	return ""
}

// recordOf returns the record of the first certificate of a chain, or nil if this cluster has none.
func (is Issuers) recordOf(c Chain) *Issued {
	for _, id := range c.Above {
		if above, has := is.state.issued.Get(id); has && bytes.Equal(above.Certificate, c.Certificates[0]) {
			return above
		}
	}
	return nil
}

// IsCappedByParent reports whether the lifetime of a chain's first certificate was shortened to fit its parent's expiry.
func (is Issuers) IsCappedByParent(c Chain) bool {
	own := is.recordOf(c)
	if own == nil || len(c.Certificates) == 1 {
		return false
	}
	above, _ := is.Of(own.Key).Chain(own.Version)
	parent := is.state.KeyRecord(own.Key)
	return parent != nil && is.End(parent, above).Before(own.NotAfter.Add(time.Second))
}

// SetRenewal turns on the automatic renewal of a CA, by creating a standing order (see Renewal) that the caller owns. If the CA already has
// an order, the caller becomes its owner.
type SetRenewal struct {
	Key  KeyName       `cbor:"1,keyasint,omitempty"`
	Life time.Duration `cbor:"2,keyasint,omitempty"`
}

func (c SetRenewal) key() KeyName { return c.Key }

// concerns makes the caller need the same rights on this key as for a manual renewal. The right to use the parent CA is not checked here,
// but each time that the parent signs a renewal.
func (SetRenewal) concerns(_ *State, r *Resource) {
	r.Also = []Action{ActionOf(RotateKey{}), OpIssueCA}
}

func (c SetRenewal) basis(s *State) any {
	if s.KeyRecord(c.Key) == nil {
		return nil
	}
	chain, _ := s.Issuers().NextChain(c.Key)
	return chain
}

func (c SetRenewal) apply(x *execution) error {
	issuers := x.state.Issuers()
	k, _, err := issuers.change(x, c.Key)
	if err != nil {
		return err
	}
	chain, _ := issuers.Signing(k.Name)
	coming, _ := issuers.NextChain(k.Name)
	switch {
	case !chain.NotAfter.After(x.state.now):
		return refuse(CodeState, "key %s has no valid X.509 certificate to renew: give it one first (conclave ca create)", k.Name)
	case len(coming.Certificates) == 1:
		return invalid("%s is a root, and only people can replace a root in its verifiers: see conclave help ca", k.Name)
	case k.NoRotation:
		return k.errNoRotation()
	}
	was := k.Renewal
	k.Renewal = &Renewal{
		Owner: x.entry.Actor, GivenAt: x.state.now, Parent: issuers.ParentOf(coming), Life: c.Life,
		Version: chain.Version, NotAfter: chain.NotAfter, Longest: issuers.longestNeededLife(k.Name),
	}
	if coming.Version != chain.Version {
		k.Renewal.Successor = coming.Version
	}
	if why := issuers.renewalEndReason(&k); why != "" {
		return refuse(CodeState, "%s cannot renew itself, because %s: rotate its key, and have it certified (conclave ca create)",
			k.Name, why)
	}
	if err := k.Renewal.checkOrder(x.state.Classes().Record(k.Class)); err != nil {
		return err
	}
	if was != nil && was.Owner == x.entry.Actor && was.Life == c.Life {
		return nil
	}
	if err := x.demandAll(k.Class, []Action{x.deed.Action, ActionOf(RotateKey{})}); err != nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	if was != nil {
		k.Renewal.Successor = cmp.Or(k.Renewal.Successor, was.Successor)
		k.logRenewalEnd(x, "another order has replaced it")
	}
	x.state.setKey(k)
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), To: "ordered",
		Detail: fmt.Sprintf("parent=%s life=%s", k.Renewal.Parent, c.Life),
	})
	return nil
}

// CheckNewCARenewal checks a standing order for a CA whose key does not exist yet, and so runs only the checks that need no key. In this
// way an invalid order is refused before the new CA's name is used up.
func (s *State) CheckNewCARenewal(owner Actor, class string, life time.Duration) Result {
	order := Renewal{Owner: owner, Life: life}
	if err := order.checkOrder(cmp.Or(s.Classes().Record(class), new(Class))); err != nil {
		return refused(err, 0)
	}
	return s.Admits(SetRenewal{})
}

func (r *Renewal) checkOrder(c *Class) error {
	switch {
	case r.Owner.Role() == RoleForeign:
		return invalid("the cluster cannot tell when a user of an identity provider or an external CA has left: " +
			"give the order with a certificate or an API token of this cluster")
	case r.Life <= 0 || r.Life > MaxAuthorityLife:
		return invalid("a CA certificate must last at most 30 years, not %s", r.Life)
	case r.servicePeriod(c) < r.shortestServicePeriod(c):
		needed := r.Longest + r.shortestServicePeriod(c) + c.renewalWait()
		return invalid("to renew itself, the CA needs a lifetime (--life) and an originator period of at least %d days, "+
			"or templates with a shorter --max-life", (needed+day-1)/day)
	}
	return nil
}

// EndRenewal turns off the automatic renewal of a CA, by removing its standing order. It needs no approval, because it only takes a right
// away.
type EndRenewal struct {
	Key KeyName `cbor:"1,keyasint,omitempty"`
}

func (c EndRenewal) key() KeyName { return c.Key }

func (c EndRenewal) apply(x *execution) error {
	k, err := x.findKey(c.Key)
	if err != nil || k.Renewal == nil {
		return err
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.endRenewal(x, "")
	return nil
}

func (c EndRenewal) replay(r *restore) Taken {
	if k := r.livingKey(c.Key); k == nil || k.Renewal == nil {
		return Taken{}
	}
	return r.repeat(keySubject(c.Key), c)
}

// endRenewal removes the key's standing order. If a new version is waiting to take over, endRenewal also clears its activation date.
// Otherwise the activation could put a revoked CA back into service.
func (k Key) endRenewal(x *execution, reason string) {
	if v, has := k.Version(k.Renewal.Successor); has && v.Dates != nil {
		v.Dates = v.Dates.without(func(d *Dates) {
			d.ActivateAt = 0
			d.PutOff = 0
		})
		k.putVersion(x, v)
	}
	k.Renewal = nil
	k.Revision = x.index
	x.state.setKey(k)
	k.logRenewalEnd(x, reason)
}

// logRenewalEnd emits the event that ends a standing order. The event carries an EndRenewal command, whichever command caused the end. A
// restore can then end the order even if the backup lacks the key version that was the cause.
func (k *Key) logRenewalEnd(x *execution, reason string) {
	x.emitWith(EndRenewal{Key: k.Name}, Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), From: "ordered", To: "ended", Reason: reason,
	})
}

// renewalEndReason returns why a key's standing order must end, or "" if it can continue. The texts appear in events.
func (is Issuers) renewalEndReason(k *Key) string {
	r := k.Renewal
	if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.CompromisedAt.After(r.GivenAt) }) {
		return "a version of its key is compromised"
	}
	for _, n := range []Version{r.Version, cmp.Or(r.Successor, r.Version)} {
		chain, _ := is.Of(k.Name).Chain(n)
		switch v := k.VersionRecord(n); {
		case v.State >= StateDeactivated:
			return fmt.Sprintf("version %d is %s", n, v.State)
		case is.RevokedAbove(chain) != nil:
			return "a certificate in its chain is revoked"
		case chain.Barred:
			return "the CA was revoked after its certificate was signed"
		case is.CompromisedAbove(chain) != nil || v.StolenTwin(is.state):
			return "a key in its chain is compromised"
		}
	}
	return ""
}

// updateRenewals updates the standing orders that the entry's command may have affected.
func (x *execution) updateRenewals() {
	if x.state.FeatureLevel() < FinishedLevel {
		return
	}
	all := false
	switch c := x.entry.Command.(type) {
	case RevokeIssued:
		all = true
	case ChangeKey:
		all = c.meaning() == ActionCompromise
		x.updateRenewal(c.Name)
	case ExecuteDue:
		x.updateRenewal(KeyName(c.Subject))
	case SetIssuer, SetTemplate, DeleteTemplate, SetRenewal, UpdateKey, RotateKey, SetKeyClass:
		x.updateRenewal(KeyOf(c))
	case RecordNodeUnsealed:
		// A ceremony has unsealed this node, so the whole cluster may have been sealed. A sealed cluster signs no CRLs, so new CA versions
		// must start their publication period again.
		if c.Ceremony != "" && !c.Serving {
			for _, one := range x.state.Issuers().All() {
				k := x.state.KeyRecord(one.Key)
				if k.Renewal != nil || slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.waitsToIssue() }) {
					x.restartPublication(x.state.now, []KeyName{k.Name})
				}
			}
		}
	}
	if !all {
		return
	}
	for _, k := range x.state.Issuers().KeysWithRenewal() {
		if why := x.state.Issuers().renewalEndReason(k); why != "" && !x.alone {
			k.endRenewal(x, why)
		}
	}
}

// updateRenewal brings a key's standing order up to date, or ends it. It then does the same for each CA above the key, because a parent's
// renewal dates depend on the orders of the CAs below it.
func (x *execution) updateRenewal(name KeyName) {
	issuers := x.state.Issuers()
	set, _ := x.entry.Command.(SetIssuer)
	// The loop is bounded, because CAs can certify each other in a cycle.
	for range MaxChain {
		if len(issuers.Of(name).Chains) == 0 {
			return
		}
		k, _ := x.state.Key(name)
		if k.Renewal == nil {
			return
		}
		was := *k.Renewal
		chain, _ := issuers.Signing(name)
		k.Renewal = new(was)
		k.Renewal.Version = chain.Version
		k.Renewal.NotAfter = chain.NotAfter
		k.Renewal.Longest = issuers.longestNeededLife(name)
		if chain.Version == was.Successor {
			k.Renewal.Successor = 0
		}
		installed := set.Key == name && set.Chain != nil
		switched := chain.Version != was.Version && chain.Version != was.Successor
		coming, _ := issuers.NextChain(name)
		external := was.Parent == "" && issuers.ParentOf(coming) == ""
		if external && coming.Version != chain.Version {
			k.Renewal.Successor = coming.Version
		}
		switch why := issuers.renewalEndReason(&k); {
		// The CA was given a certificate outside the order. The order's owner has not agreed to that certificate's subject and constraints.
		case (installed || switched) && !external:
			k.endRenewal(x, "the CA was given another certificate")
		// During a restore (x.alone) the order is not ended here, because the restore replays the event that ended it.
		case why != "" && !x.alone:
			k.endRenewal(x, why)
		case *k.Renewal != was:
			k.Revision = x.index
			x.state.setKey(k)
		}
		name = was.Parent
	}
}

// longestNeededLife returns the longest certificate lifetime that a CA must be able to issue. It considers what the CA's templates allow,
// and what the CAs directly below it need for their own automatic renewals.
func (is Issuers) longestNeededLife(name KeyName) (longest time.Duration) {
	for _, t := range is.Of(name).Templates {
		longest = max(longest, t.MaxLife)
	}
	for _, below := range is.KeysWithRenewal() {
		if r := below.Renewal; r.Parent == name {
			longest = max(longest, min(r.shortestLife(is.state.Classes().Record(below.Class)), r.Life))
		}
	}
	return longest
}
