package issuer

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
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
	chain, certified := i.State.Issuers().Signing(name)
	own, err := parseChain(chain)
	if err != nil {
		return Issuer{}, err
	}
	if parent := i.State.Issuers().ParentOf(chain); parent != "" {
		if err := k.plane.Authorize(ctx, c, fsm.OpIssueCA, i.State.OfKey(parent)); err != nil {
			return Issuer{}, fmt.Errorf("renewing under %s: %w", parent, err)
		}
	}
	switch {
	case life != 0 || !certified: // the state machine refuses a CA without a certificate
	case i.Record.Renewal != nil:
		life = i.Record.Renewal.Life
	default:
		life = own.chain[0].NotAfter.Sub(own.chain[0].NotBefore).Round(time.Hour) // without the backdating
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
	owner, above, err := policy.Renewer(i.State, i.Record, fsm.TimeOf(now))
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
	next, err := i.successor(material.PublicKey, now)
	if err != nil {
		return none, err
	}
	if err := by.allowsLevels(next.MaxPathLen); err != nil {
		return none, err
	}
	draft := fsm.Issued{Key: parent.Key, Version: by.version, Names: []string{"cn:" + next.Subject.CommonName}}
	err = k.certify(ctx, parent, by, next, &draft, func(spki []byte) guard.Request {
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

// perCertificate are the extensions that a renewal does not copy: both key identifiers, and the parent's addresses.
var perCertificate = []string{"2.5.29.14", "2.5.29.35", "2.5.29.31", "1.3.6.1.5.5.7.1.1"}

// successor drafts the next certificate. It copies the subject and the extensions as bytes, so that no constraint can be lost.
func (i Issuer) successor(spki []byte, now time.Time) (*x509.Certificate, error) {
	chain, _ := i.Chain(i.Record.Renewal.Version)
	own, err := parseChain(chain)
	if err != nil {
		return nil, err
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil, fmt.Errorf("reading the new public key: %w", err)
	}
	was := own.chain[0]
	return &x509.Certificate{
		PublicKey: public, Subject: was.Subject, RawSubject: was.RawSubject,
		NotBefore: now.Add(-backdate), NotAfter: now.Add(i.Record.Renewal.Life),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: was.MaxPathLen,
		ExtraExtensions: slices.DeleteFunc(was.Extensions, func(e pkix.Extension) bool {
			return slices.Contains(perCertificate, e.Id.String())
		}),
	}, nil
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
