package members

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// CertificateRequest asks for a client's certificate. The private key stays with whoever made the CSR.
type CertificateRequest struct {
	Role      fsm.Role
	Name      string
	CSR       []byte            // DER, PKCS #10
	Life      time.Duration     // whole seconds, from that in the request's id on; 0: warrant.DefaultLife
	Returning bool              // see fsm.Identity
	Chained   bool              // the cluster's CA signs it: see pki.Authority.IssueClient
	Signature warrant.Signature // the caller's, over the warrant that says all this: every replica verifies it
}

// IssueCertificate makes a client's certificate: for administrators any, for everybody else of their own role and name. It is recorded before it is released. Its serial and its
// end follow from what the caller signed, so a repeat, through whatever node, is the same record.
func (k *Keeper) IssueCertificate(ctx context.Context, c policy.Principal, id fsm.RequestID, q CertificateRequest) (*x509.Certificate, fsm.Certificate, uint64, error) {
	none := func(err error) (*x509.Certificate, fsm.Certificate, uint64, error) {
		return nil, fsm.Certificate{}, 0, err
	}
	holder := fsm.ActorOf(c.ID.Cluster(), q.Role, q.Name)
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.RecordCertificate{}), fsm.Resource{Holder: holder})
	if err != nil {
		return none(err)
	}
	q.Life = cmp.Or(q.Life, warrant.DefaultLife)
	check := checkIssue
	if q.Chained {
		check = checkChained
	}
	r, err := check(q.Role, q.Name, q.CSR, q.Life)
	if err != nil {
		return none(err)
	}
	if holder == c.ID {
		if err := renewable(s, c, q.Life); err != nil {
			return none(err)
		}
	}
	g := warrant.Warrant{Issuer: string(c.ID), Request: string(id), Role: string(q.Role), Name: q.Name, Key: sha256.Sum256(r.RawSubjectPublicKeyInfo), Life: q.Life, Returning: q.Returning}
	begin := id.Second().Time()
	issue := pki.NewClient
	if q.Chained {
		authority, err := k.cfg.Authority(ctx)
		if err != nil {
			return none(err)
		}
		issue = authority.IssueClient
	} else if holder == c.ID && q.Role == fsm.RoleUser && r.Subject.CommonName == pki.ChainedName(q.Name) {
		issue = pki.NewInterimClient
	}
	cert, err := issue(pki.ID{Cluster: s.ClusterID(), Role: string(q.Role), Name: q.Name}, r.PublicKey, g.Serial(), q.Life, begin)
	if err != nil {
		return none(err)
	}
	rec := recorded(cert, q.Role, q.Name)
	record := fsm.RecordCertificate{Certificate: rec, Signature: q.Signature, Returning: q.Returning}
	if q.Life > pki.MaxClientLife {
		record.LongLife = q.Life
	}
	written, err := k.plane.Write(ctx, c, id, []any{q.Role, q.Name, q.CSR, q.Life, q.Returning}, record)
	if err != nil {
		return none(err)
	}
	if old, _ := s.Certificate(c.Credential); holder == c.ID && len(old.Addresses) > 0 { // this machine has the new one now
		k.NoteAddress(rec.Serial, c.Call.From)
	}
	if holder == c.ID {
		k.cfg.Calls.Note(policy.Principal{ID: holder, Credential: rec.Credential}, c.Call.From)
	}
	rec, _ = k.plane.State().Certificate(rec.Credential) // with what the state machine adds
	return cert, rec, written.Index, nil
}

// renewable: a user gets no longer certificate than the present one by asking: how long was an administrator's decision.
func renewable(s *fsm.State, c policy.Principal, asked time.Duration) error {
	rec, _ := s.Certificate(c.Credential)
	was := warrant.LifeOf(rec.NotBefore.Time(), rec.NotAfter.Time())
	if asked > was && c.ID.Role() != fsm.RoleAdministrator {
		return fmt.Errorf("%w: you asked for %s, but the present certificate was for %s; only an administrator can issue a longer one "+
			"(conclave client-cert issue)", policy.ErrDenied, asked, was)
	}
	return nil
}

func checkIssue(role fsm.Role, name string, csr []byte, life time.Duration) (*x509.CertificateRequest, error) {
	if !slices.Contains(fsm.ClientRoles(), role) {
		return nil, fmt.Errorf("%w: role %q; use administrator, auditor or user (a node gets its certificate by joining)", control.ErrInvalid, role)
	}
	if err := fsm.ValidPersonName(name); err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if life < time.Minute || life > pki.MaxClientLife || life%time.Second != 0 {
		return nil, fmt.Errorf("%w: a certificate cannot last %s; use one minute to %s, in whole seconds", control.ErrInvalid, life, pki.MaxClientLife)
	}
	r, err := pki.ParseRequest(csr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return r, nil
}

// CertificatePage is a page of the recorded certificates.
type CertificatePage struct {
	Certificates []fsm.Certificate
	Next         string
	Index        uint64
}

// Certificates lists by serial.
func (k *Keeper) Certificates(ctx context.Context, c policy.Principal, after string, size int) (CertificatePage, error) {
	return k.credentials(ctx, c, fsm.ReadCertificates, after, size)
}

// Tokens lists API tokens by id.
func (k *Keeper) Tokens(ctx context.Context, c policy.Principal, after string, size int) (CertificatePage, error) {
	return k.credentials(ctx, c, fsm.ReadTokens, after, size)
}

func (k *Keeper) credentials(ctx context.Context, c policy.Principal, list fsm.Action, after string, size int) (CertificatePage, error) {
	size, err := control.PageSize(size)
	if err != nil {
		return CertificatePage{}, err
	}
	s, err := k.plane.CurrentFor(ctx, c, list, fsm.Resource{})
	if err != nil {
		return CertificatePage{}, err
	}
	return pageOfCredentials(s, after, size, func(c fsm.Certificate) bool { return c.Kind() == list.On() }), nil
}

// OwnCredentials lists the certificates and tokens of the caller's role and name. It is for the callers who may revoke all of them.
func (k *Keeper) OwnCredentials(ctx context.Context, c policy.Principal, after string, size int) (CertificatePage, error) {
	size, err := control.PageSize(size)
	if err != nil {
		return CertificatePage{}, err
	}
	policy.Note(ctx, fsm.ReadCertificates) // the usage log must show a read, and not the right that is checked
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.RevokeCertificates{}), fsm.Resource{Holder: c.ID})
	if err != nil {
		return CertificatePage{}, err
	}
	if c.ByToken() { // a token that is limited to some keys would reveal what its holder's other tokens may use
		return CertificatePage{}, fmt.Errorf("%w: an API token cannot list its holder's credentials; call with a certificate", policy.ErrDenied)
	}
	return pageOfCredentials(s, after, size, func(other fsm.Certificate) bool { return c.ID.Is(s.ClusterID(), other.Role, other.Name) }), nil
}

func pageOfCredentials(s *fsm.State, after string, size int, wanted func(fsm.Certificate) bool) CertificatePage {
	page := CertificatePage{Index: s.Applied()}
	for more := s.Certificates(after, size+1); len(more) > 0 && len(page.Certificates) <= size; more = s.Certificates(after, size+1) {
		after = more[len(more)-1].Serial
		page.Certificates = append(page.Certificates, slices.DeleteFunc(more, func(c fsm.Certificate) bool { return !wanted(c) })...)
	}
	if len(page.Certificates) > size {
		page.Certificates = page.Certificates[:size]
		page.Next = page.Certificates[size-1].Serial
	}
	return page
}

// Appoint proposes a new administrator. As many custodians as the threshold must sign the proposal. The certificate is made now, so that they sign
// exactly this one and every node has it. It is valid only after the last of them has signed. A sole administrator takes the place of all others.
func (k *Keeper) Appoint(ctx context.Context, c policy.Principal, id fsm.RequestID, name string, csr []byte, life time.Duration, sole bool) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.StartAppointment{}), fsm.Resource{Purpose: fsm.PurposeAppointment})
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	life = cmp.Or(life, warrant.DefaultLife)
	r, err := checkIssue(fsm.RoleAdministrator, name, csr, life)
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	cert, err := Administrator{Name: name, Key: r.PublicKey, Life: life}.certificate(s.ClusterID(), k.plane.Clock.Agreed(ctx))
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	cmd := fsm.StartAppointment{
		ID: fsm.CeremonyID(uuid.NewString()), Nonce: make([]byte, 32), Certificate: recorded(cert, fsm.RoleAdministrator, name), DER: cert.Raw, TTL: seal.DefaultCeremony, Sole: sole,
	}
	if err := k.cfg.Token.Random(cmd.Nonce); err != nil {
		return fsm.Ceremony{}, 0, err
	}
	return k.cfg.Seal.WriteCeremony(ctx, c, id, []any{name, csr, life, sole}, cmd)
}
