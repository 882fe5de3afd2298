package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
)

// Renewed carries the new certificate in the automatic renewal of a CA (see Renewal). A node has signed the certificate for the key
// material that is in the same ExecuteDue command.
type Renewed struct {
	Issued Issued `cbor:"1,keyasint,omitzero"`
	// Checked is the log index of the state in which the leader checked the rights of Renewal.Owner. Replicas cannot evaluate those rights
	// themselves, so they refuse the renewal if a restriction was applied after this index.
	Checked uint64 `cbor:"2,keyasint,omitempty"`
}

// CredentialsOf lists an identity's certificates and API tokens that are valid at the given time.
func (s *State) CredentialsOf(who Actor, at Time) (all []*Certificate) {
	s.certificates.Scan(func(_ string, c *Certificate) bool {
		if c.valid(at) && who.Is(s.cluster.ID, c.Role, c.Name) {
			all = append(all, c)
		}
		return true
	})
	return all
}

// RenewalParent returns the certificate chain with which the parent CA will sign the next automatic renewal of key k. The key must have a
// standing order (see Renewal). If the renewal is not possible, the error says why. RenewalParent checks every condition except the grants
// of the order's owner.
func (is Issuers) RenewalParent(k *Key, now Time) (Chain, error) {
	return is.renewalParent(k, now, false)
}

// renewalParent implements RenewalParent. If mayMove is set, it may also choose a chain that ends in a different root from the key's
// current chain. Release 0.6 proposed such renewals, so Apply accepts them below GenerationsLevel.
func (is Issuers) renewalParent(k *Key, now Time, mayMove bool) (Chain, error) {
	s := is.state
	r := k.Renewal
	parent := s.KeyRecord(r.Parent)
	switch why := is.renewalEndReason(k); {
	case why != "":
		return Chain{}, refuse(CodeState, "%s", why)
	case s.publicKeysWithheld(k):
		return Chain{}, refuse(CodeState, "its key is suspended, locked down or held")
	case parent == nil || parent.Destroyed():
		return Chain{}, refuse(CodeState, "its parent is not a CA of this cluster")
	case len(s.CredentialsOf(r.Owner, now)) == 0:
		return Chain{}, refuse(CodeDenied, "the order's owner, %s, has no valid certificate or API token", WhoOf(r.Owner))
	case len(k.Versions) >= MaxVersions || len(is.keptChains(k, now)) >= maxChains:
		return Chain{}, refuse(CodeLimit, "its key has reached the limit of versions, or of versions with a certificate")
	}
	class := s.Classes().Record(k.Class)
	if err := r.checkOrder(class); err != nil {
		return Chain{}, err
	}
	own, _ := is.Of(k.Name).Chain(r.Version)
	current, certified := is.Signing(parent.Name)
	if !certified {
		return Chain{}, refuse(CodeState, "its parent %s has no certificate", parent.Name)
	}
	sameRoot := current.HasSameRoot(own)
	// In these cases no renewal of the parent can help: its chain will have the same expiry when this key's renewal is due. The chain is
	// therefore judged as of that due date.
	if parent.Renewal == nil || (!sameRoot && !mayMove) {
		now = max(now, k.renewalDate(class))
	}
	until := now.Add(r.shortestLife(class))
	if sameRoot {
		return current, is.checkCanCertify(parent, current, until)
	}
	// The parent has moved to a new root. Verifiers may need years to trust that root, so this CA stays under the old root for as long as
	// one of the parent's older chains can certify it.
	for _, former := range slices.Backward(is.Of(parent.Name).Chains) {
		if former.HasSameRoot(own) && is.checkCanCertify(parent, former, until) == nil {
			return former, nil
		}
	}
	if !mayMove {
		return Chain{}, refuse(CodeState, "its parent %s can certify it only under another root, and only you know when its "+
			"relying parties trust that root", parent.Name)
	}
	if move := DeedOf(SetIssuer{}); len(s.Approvals().For(move, class)) > 0 {
		return Chain{}, refuse(CodeDenied, "it would move under another root, which needs approval")
	}
	return current, is.checkCanCertify(parent, current, until)
}

// checkCanCertify returns nil if the parent can sign a CA certificate under its chain c. The signature must need no approval, and the chain
// must last beyond until.
func (is Issuers) checkCanCertify(parent *Key, c Chain, until Time) error {
	switch p := is.state.Permit(OpIssueCA, parent, *parent.VersionRecord(c.Version), ""); {
	case !p.Allowed:
		return refuse(p.Code, "its parent %s cannot sign: %s", parent.Name, p.Message)
	case p.Approval:
		return refuse(CodeDenied, "its parent %s needs approval for each signature", parent.Name)
	case c.CheckMayIssue(is.state) != nil || is.CompromisedAbove(c) != nil:
		return refuse(CodeState, "the chain of its parent %s is revoked or compromised", parent.Name)
	case !is.End(parent, c).After(until):
		return refuse(CodeState, "its parent %s ends too soon, on %s, and must be renewed first",
			parent.Name, stamp(is.End(parent, c)))
	}
	return nil
}

// keptChains returns a copy of the certificate chains that a CA keeps when it is renewed. A chain is normally dropped RevocationMemory
// after it expires. Only if the CA is running out of room for chains is the chain of a version that is no longer published dropped sooner.
func (is Issuers) keptChains(k *Key, now Time) []Chain {
	all := is.Of(k.Name).Chains
	return slices.DeleteFunc(slices.Clone(all), func(c Chain) bool {
		end := c.NotAfter
		// One slot is reserved, so that a person can still replace the certificate manually.
		if len(all) >= maxChains-1 {
			end = earlier(k.VersionRecord(c.Version).IssuedUntil, end)
		}
		return c.Version != k.Renewal.Version && end.Add(RevocationMemory).Before(now)
	})
}

// renew performs the automatic renewal of a CA. It adds a new key version, records that version's certificate at the parent CA, and
// installs its chain. One entry does all three, so a crash leaves nothing half done, and a renewal can never certify a version that existed
// before.
func (c ExecuteDue) renew(x *execution, k Key) error {
	issuers := x.state.Issuers()
	above, err := issuers.renewalParent(&k, x.state.now, x.state.FeatureLevel() < GenerationsLevel)
	if err != nil {
		return err
	}
	if c.Renewed == nil {
		return invalid("a renewal needs a certificate")
	}
	order := *k.Renewal
	parent, _ := x.state.Key(order.Parent)
	class := x.state.Classes().Record(k.Class)
	signed := c.Renewed.Issued
	switch {
	case x.state.restriction > c.Renewed.Checked || signed.Key != parent.Name || signed.Version != above.Version:
		return refuse(CodeConflict, "the parent of %s, or the rights of the order's owner, may have changed: try again", k.Name)
	case signed.Subject != sha256.Sum256(c.Material.PublicKey) || !bytes.Contains(signed.Certificate, c.Material.PublicKey):
		return invalid("the certificate is not for the new version of key %s", k.Name)
	case signed.Template != "" || max(len(above.Certificates), len(above.Above)) >= MaxChain:
		return invalid("a renewal needs a CA certificate, in a chain of at most %d", MaxChain)
	case signed.NotAfter.After(issuers.End(&parent, above)) || !signed.NotAfter.After(x.state.now.Add(order.shortestLife(class))):
		return invalid("a certificate that expires on %s outlasts its parent, or is due at once", stamp(signed.NotAfter))
	}
	if err := cmp.Or(k.checkRotation(x, c.Material, origin{}), k.refuseTwin(c.Material)); err != nil {
		return err
	}
	due := x.deed
	x.deed = OpIssueCA.Deed()
	err = signed.record(x, parent, *issuers.Of(parent.Name), order.Life)
	x.deed = due
	if err != nil {
		return err
	}
	order.Successor = Version(len(k.Versions) + 1)
	k.Renewal = &order
	is := *issuers.Of(k.Name)
	is.Chains = append(issuers.keptChains(&k, x.state.now), Chain{
		Version: order.Successor, NotAfter: signed.NotAfter,
		Certificates: slices.Concat([][]byte{signed.Certificate}, above.Certificates),
		Above:        slices.Concat([]string{signed.ID()}, above.Above),
	})
	is.put(x)
	detail := fmt.Sprintf("due_at=%s ordered_by=%s issued=%s", stamp(c.At), WhoOf(order.Owner), signed.ID())
	k.publishSuccessor(x, c.Material, class.renewalWait(), detail)
	return nil
}

// HasSameRoot reports whether two chains end in the same certificate.
func (c Chain) HasSameRoot(other Chain) bool { return bytes.Equal(c.root(), other.root()) }

// isPendingSuccessor reports whether the version is a successor that has never been active. The schedule adds such a version early, so that
// its public key is published before it signs.
func (v *KeyVersion) isPendingSuccessor() bool { return v.PublishFor != 0 && v.ActivatedAt.IsZero() }
