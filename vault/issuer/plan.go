package issuer

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Plan is an issuer whose key does not exist yet.
type Plan struct {
	Name   fsm.KeyName
	Issues fsm.Issues
	Class  string // empty: standard
	URL    string // empty: not published
	// Certificate is what will be asked of IssueAuthority, or of Request if it names no issuer. nil: neither.
	Certificate *Authority
	RequestID   fsm.RequestID // of that call; may be empty
	Chain       string        // for a key that will be imported
	AutoRenew   bool          // a standing order will follow the Certificate
}

// Check refuses what the steps after the creation of the key would refuse. It signs nothing with a key of the cluster, and writes nothing.
// A key's name is never reused, so a mistake that is found later cannot be undone by destroying the key.
func (k *Keeper) Check(ctx context.Context, c policy.Principal, p Plan) (index uint64, err error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return 0, err
	}
	planned := &fsm.Key{Name: p.Name, Class: cmp.Or(p.Class, fsm.ClassStandard), Owner: c.ID, Issues: p.Issues, Primary: 1}
	needs := fsm.Resource{Name: p.Name, Key: planned}
	if p.Certificate != nil || p.Chain != "" {
		needs.Also = []fsm.Action{fsm.OpIssueCA}
	}
	set := fsm.ActionOf(fsm.SetIssuer{})
	policy.Note(ctx, set)
	if err := policy.Authorize(s, c, set, needs); err != nil {
		return 0, err
	}
	i := Issuer{Issuer: &fsm.Issuer{Key: p.Name}, Record: planned, State: s}
	if err := cmp.Or(i.checkAddress(p.URL), control.Refusal(s.AdmitsIssuer(p.URL, p.RequestID))); err != nil {
		return 0, err
	}
	if p.AutoRenew && p.Certificate != nil {
		needs.Also = s.Concerned(fsm.SetRenewal{}).Also
		admitted := s.CheckNewCARenewal(c.ID, planned.Class, cmp.Or(p.Certificate.Life, intermediateLife))
		if err := cmp.Or(control.Refusal(admitted), policy.Authorize(s, c, fsm.ActionAutoRenew, needs)); err != nil {
			return 0, err
		}
	}
	switch a := p.Certificate; {
	case p.Chain != "":
		err = i.checkImport(p.Chain, k.now(ctx))
	case a != nil && a.Issuer == "":
		if _, err = caSubject(a.Name); err != nil {
			err = invalid("%w", err)
		}
	case a != nil:
		err = k.checkAuthority(ctx, c, i, *a)
	}
	return s.Applied(), err
}

// checkImport takes the public key of the planned version from the chain.
func (i Issuer) checkImport(text string, now time.Time) error {
	all, err := readPEM(text)
	if err != nil {
		return err
	}
	i.Record.Versions = []fsm.KeyVersion{{Version: 1, Imported: true, PublicKey: all[0].RawSubjectPublicKeyInfo}}
	chain, err := i.readChain(text)
	if err != nil {
		return err
	}
	if end := chain.NotAfter.Time(); !end.After(now) {
		return invalid("the CA's certificate, or one in its chain, expired on %s", end.Format(time.RFC3339))
	}
	if err := chain.Stands(i.State); err != nil {
		return fmt.Errorf("%w: %w", guard.ErrKeyState, err)
	}
	return nil
}

// checkAuthority makes the planned certificate with a throwaway key in place of both real ones, and verifies it.
func (k *Keeper) checkAuthority(ctx context.Context, c policy.Principal, i Issuer, a Authority) (err error) {
	a.Inherit = nil // the key does not exist yet
	if a.Subject = (Subject{Key: i.Key}); a.Issuer != i.Key {
		if i, err = k.signingIssuer(ctx, c, a.Issuer); err != nil {
			return err
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	now := k.now(ctx)
	next, by, err := a.prepare(i, &x509.CertificateRequest{PublicKey: key.Public()}, now)
	if err != nil {
		return err
	}
	parent := next.Certificate
	if len(by.chain) > 0 {
		v, _ := i.Record.Version(by.version)
		if may := i.State.Permit(fsm.OpIssueCA, i.Record, v, ""); !may.Allowed {
			return &control.Refused{Code: may.Code, Message: fmt.Sprintf("key %s version %d: %s", i.Key, v.Version, may.Message)}
		}
		standIn := *by.chain[0]
		standIn.PublicKey, standIn.PublicKeyAlgorithm = key.Public(), x509.ECDSA
		parent, by.chain = &standIn, slices.Concat([]*x509.Certificate{&standIn}, by.chain[1:])
	}
	_, err = by.sign(next.Certificate, parent, key, func(err error) error { return invalid("%w", err) })
	return err
}
