package issuer

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// OrderRenewal gives the standing order to renew an intermediate CA with the caller's rights. A life of 0 keeps that of the
// CA's present order, or else that of its certificate.
func (k *Keeper) OrderRenewal(
	ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, life time.Duration,
) (Issuer, error) {
	i, err := k.find(ctx, c, fsm.ActionAutoRenew, name, "", func(i Issuer) error { return i.must(fsm.IssuesX509) })
	if err != nil {
		return Issuer{}, err
	}
	chain, _ := i.State.Issuers().NextChain(name)
	if parent := i.State.Issuers().ParentOf(chain); parent != "" {
		if err := k.plane.Authorize(ctx, c, fsm.OpIssueCA, i.State.OfKey(parent)); err != nil {
			return Issuer{}, fmt.Errorf("renewing under %s: %w", parent, err)
		}
	}
	g, err := generationBefore(i.State, name, nil)
	if err != nil {
		return Issuer{}, err
	}
	if life == 0 && g != nil { // the state machine refuses a CA without a certificate
		life = g.life()
	}
	return k.change(ctx, c, id, name, fsm.SetRenewal{Key: name, Life: life})
}

// EndRenewal ends a CA's standing order, if it has one.
func (k *Keeper) EndRenewal(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName) (Issuer, error) {
	return k.change(ctx, c, id, name, fsm.EndRenewal{Key: name})
}

// Renew returns the command for a renewal that is due. It takes no public key from its caller, which may be another node: it
// certifies only what generate has just made.
func (k *Keeper) Renew(ctx context.Context, due fsm.Due, generate func(fsm.Version) (fsm.Material, error)) (fsm.ExecuteDue, error) {
	var none fsm.ExecuteDue
	i, err := k.current(ctx, fsm.KeyName(due.Subject))
	if err != nil {
		return none, err
	}
	now := k.now(ctx)
	if at, _ := i.State.Schedule().NextRenewal(i.Record, fsm.TimeOf(now)); at.IsZero() || at.Time().After(now.Add(backdate)) {
		return none, fmt.Errorf("%w: no renewal of %s is due", guard.ErrKeyState, i.Key)
	}
	owner, above, err := policy.AuthorizeRenewal(i.State, i.Record, fsm.TimeOf(now))
	if err != nil {
		return none, fmt.Errorf("%w: %w", guard.ErrKeyState, err)
	}
	parent, err := issuerOf(i.State, i.Record.Renewal.Parent)
	if err != nil {
		return none, err
	}
	by, err := parseChain(above)
	if err != nil {
		return none, err
	}
	by.notAfter = i.State.Issuers().End(parent.Record, above).Time()
	material, err := generate(fsm.Version(len(i.Record.Versions) + 1))
	if err != nil {
		return none, err
	}
	public, err := x509.ParsePKIXPublicKey(material.PublicKey)
	if err != nil {
		return none, fmt.Errorf("reading the new public key: %w", err)
	}
	renewed := Authority{Issuer: parent.Key, Subject: Subject{Key: i.Key}, Inherit: Terms()}
	next, err := renewed.under(by, i.State, &x509.CertificateRequest{PublicKey: public}, now)
	if err != nil {
		return none, err
	}
	draft := fsm.Issued{Key: parent.Key, Version: by.version, Names: []string{"cn:" + next.Subject.CommonName}}
	err = k.certify(ctx, parent, by, next.Certificate, &draft, func(spki []byte) guard.Request {
		return guard.Request{
			Caller: owner, Op: fsm.OpIssueCA, Name: parent.Key, Version: by.version, Input: &guard.Input{Data: spki},
			Reason: fmt.Sprintf("automatic renewal of %.400s", i.Key),
		}
	})
	return fsm.ExecuteDue{Due: due, Material: material, Renewed: &fsm.Renewed{Issued: draft}}, err
}

// current returns an issuer from a state that is as new as the leader's.
func (k *Keeper) current(ctx context.Context, name fsm.KeyName) (Issuer, error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return Issuer{}, err
	}
	return issuerOf(s, name)
}

// Publishes returns nil if this node can give verifiers the CRL of a version.
func (k *Keeper) Publishes(ctx context.Context, name fsm.KeyName, v fsm.Version) error {
	i, err := k.current(ctx, name)
	if err != nil {
		return err
	}
	if err := k.plane.MayUse(i.State); err != nil {
		return err
	}
	chain, has := i.Chain(v)
	if !has {
		return fmt.Errorf("%w: version %d of %s has no certificate", guard.ErrNotFound, v, name)
	}
	_, err = k.revocationList(ctx, i, chain)
	return err
}
