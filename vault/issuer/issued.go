package issuer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Certificate is one that was issued, as its holder gets it.
type Certificate struct {
	*fsm.Issued
	Text    string // PEM, or OpenSSH's line; empty where a restore has lost it
	Chain   string // PEM: the issuer's certificate and those above it
	Warning string
	Index   uint64
	// Authority is set only by the revocation of a CA certificate.
	Authority *RevokedAuthority
}

// ChainPEM is a chain as files have it.
func ChainPEM(c fsm.Chain) (text string) {
	for _, der := range c.Certificates {
		text += certificatePEM(der)
	}
	return text
}

// certificate finds one by its serial number, as people write it.
func (i Issuer) certificate(serial string) (Certificate, error) {
	f := formats[i.Record.Issues]
	if f.read == nil {
		return Certificate{}, fmt.Errorf("%w: %s issues %s, which are not recorded individually and cannot be revoked",
			guard.ErrWrongKey, i.Key, i.Record.Issues)
	}
	c := Certificate{Issued: i.State.Issuers().Issued(i.Key, f.serial(serial)), Index: i.State.Applied()}
	if c.Issued == nil {
		return Certificate{}, fmt.Errorf("%w: %s has issued no certificate with the serial number %.60q, or it has expired; see %s",
			guard.ErrNotFound, i.Key, serial, suggest.Command("conclave ca certificates %s", i.Key))
	}
	if chain, _ := i.Chain(c.Version); c.Certificate != nil {
		c.Text, c.Chain = f.text(c.Certificate), ChainPEM(chain)
	}
	return c, nil
}

// Certificate shows one that has not ended to whoever may read the issuer's key. It warns only if the certificate must be replaced, and holders go by that.
func (k *Keeper) Certificate(ctx context.Context, c policy.Principal, name fsm.KeyName, serial string) (found Certificate, err error) {
	_, err = k.find(ctx, c, fsm.ReadKey, name, "", func(i Issuer) (err error) {
		if found, err = i.certificate(serial); err == nil {
			found.Warning = i.doubts(found.Version)
		}
		return err
	})
	return found, err
}

// doubts says why what a version has issued must be replaced, though it is not revoked itself; empty if nothing is against it. Such a version issues no more.
func (i Issuer) doubts(version fsm.Version) string {
	chain, _ := i.Chain(version)
	if chain.Stands(i.State) != nil {
		return "the certificate of its CA, or one in that chain, is revoked: get a new one"
	}
	v, _ := i.Record.Version(version)
	if !v.CompromisedAt.IsZero() {
		return fmt.Sprintf("version %d of %s, which signed it, is compromised: get a new one", version, i.Key)
	}
	issuers := i.State.Issuers()
	switch next, has := issuers.Signing(i.Key); {
	case !has || next.Version == version: // a new one would be no better
	case v.State != fsm.StateActive && v.State != fsm.StateSuspended:
		return fmt.Sprintf("version %d of %s, which signed it, no longer signs CRLs or OCSP responses: get a new one", version, i.Key)
	case issuers.CompromisedAbove(chain) != nil:
		return "a key in the chain of its CA is compromised: get a new one"
	}
	return ""
}

// Filter chooses certificates; the zero one, all that have not ended.
type Filter struct {
	Revoked    bool
	Named      string // a part of one of its names, in any case
	EndsWithin time.Duration
}

// Certificates is a page of what an issuer has signed, behind a serial number.
func (k *Keeper) Certificates(ctx context.Context, c policy.Principal, name fsm.KeyName, f Filter, after string, size int) (page []*fsm.Issued, next string, index uint64, err error) {
	i, err := k.Get(ctx, c, name)
	if err == nil {
		size, err = control.PageSize(size)
	}
	if err != nil {
		return nil, "", 0, err
	}
	now := fsm.TimeOf(k.now(ctx))
	part := strings.ToLower(f.Named)
	address, _ := certname.IP(strings.TrimPrefix(part, "ip:"))
	named := func(n string) bool { return strings.Contains(strings.ToLower(n), part) || n == "ip:"+address }
	for one := range i.State.Issuers().IssuedBy(name, after) {
		if one.NotAfter.Before(now) || f.Revoked && !one.Revoked() || f.EndsWithin != 0 && one.NotAfter.After(now.Add(f.EndsWithin)) ||
			f.Named != "" && !slices.ContainsFunc(one.Names, named) {
			continue
		}
		if len(page) == size {
			return page, page[size-1].Serial, i.State.Applied(), nil
		}
		page = append(page, one)
	}
	return page, "", i.State.Applied(), nil
}

// Revocation is an order to revoke, by serial number or by the certificate itself.
type Revocation struct {
	Issuer              fsm.KeyName
	Serial, Certificate string
	Cause               fsm.Cause // empty: unspecified
	Reason              string
	// ImportedVersion, if not 0, issued the certificate with that serial number before it was imported. It then needs no record.
	ImportedVersion fsm.Version
	// IgnoreExpired answers with a warning instead of an error if the certificate has expired. It also finds ImportedVersion for a
	// serial number without a record: see Keeper.forgotten.
	IgnoreExpired bool
}

// These errors make settled ask the leader too: this node may not have heard of a new certificate yet.
var (
	errExpired       = errors.New("the certificate has expired")
	errUnknownSerial = errors.New("the state lacks the serial number")
)

// expired is the answer for a certificate that has expired. It has a record only if the certificate was revoked before that.
func (i Issuer) expired(target fsm.Issued) Certificate {
	if had := i.State.Issuers().Issued(i.Key, target.Serial); had != nil && had.Revoked() {
		return Certificate{Index: i.State.Applied(), Issued: had}
	}
	warning := fmt.Sprintf("certificate %s already expired on %s, so it was not added to the CRL",
		target.Serial, target.NotAfter.Time().Format(time.RFC3339))
	return Certificate{Index: i.State.Applied(), Warning: warning}
}

// isSerial accepts what hexSerial makes of a positive number.
func isSerial(digits string) bool {
	return digits != "" && strings.Trim(digits, "0123456789abcdef") == ""
}

// target is the certificate that is meant.
func (r Revocation) target(i Issuer) (fsm.Issued, error) {
	if (r.Serial == "") == (r.Certificate == "") {
		return fsm.Issued{}, invalid("give either a serial number or a certificate")
	}
	if read := formats[i.Record.Issues].read; r.Certificate != "" && read != nil {
		return read(i, r.Certificate)
	}
	found, err := i.certificate(r.Serial)
	if err != nil && r.ImportedVersion != 0 {
		return i.unrecorded(r.ImportedVersion, hexSerial(r.Serial))
	} else if err != nil {
		return fsm.Issued{}, err
	}
	return *found.Issued, nil
}

// unrecorded stands for a certificate that a version issued before its import. Its expiry is unknown, so it counts as that of the CA.
func (i Issuer) unrecorded(version fsm.Version, serial string) (fsm.Issued, error) {
	v, _ := i.Record.Version(version)
	chain, has := i.Chain(version)
	if !has || !v.Imported {
		return fsm.Issued{}, invalid("version %d of %s is not an imported X.509 CA, so the cluster has a record of all that it issued",
			version, i.Key)
	}
	if !isSerial(serial) {
		return fsm.Issued{}, invalid("a serial number must be positive, and in hexadecimal")
	}
	// Its public key is unknown too. The stand-in equals that of no other certificate, so a key compromise revokes only this one.
	return fsm.Issued{Key: i.Key, Version: version, Serial: serial, NotAfter: chain.NotAfter, Subject: sha256.Sum256([]byte(serial))}, nil
}

// Revoke returns when every node says that the certificate is revoked. It needs no master. Whoever asked for a certificate can revoke it; others need the right.
func (k *Keeper) Revoke(ctx context.Context, c policy.Principal, id fsm.RequestID, r Revocation) (Certificate, error) {
	var i Issuer
	var target fsm.Issued
	var denied error // the right to revoke those of others
	policy.Note(ctx, fsm.ActionOf(fsm.RevokeIssued{}))
	err := k.settled(ctx, r.Issuer, func(s *fsm.State) (err error) {
		denied = policy.Authorize(s, c, fsm.ActionOf(fsm.RevokeIssued{}), s.OfKey(r.Issuer))
		i, err = issuerOf(s, r.Issuer)
		found := err == nil
		if found {
			target, err = r.target(i)
		}
		own := s.Issuers().Issued(r.Issuer, target.Serial)
		entitled := denied == nil || own != nil && own.By == c.ID
		// The holder of a forgotten certificate is forgotten too. Anyone who may read the issuer can list what is valid anyway.
		if r.IgnoreExpired && found && (entitled || policy.Authorize(s, c, fsm.ReadKey, s.OfKey(r.Issuer)) == nil) {
			switch {
			case err == nil && target.NotAfter.Time().Before(k.now(ctx)):
				return errExpired
			case errors.Is(err, guard.ErrNotFound) && isSerial(hexSerial(r.Serial)):
				return errUnknownSerial
			}
		}
		if !entitled {
			return denied
		}
		return err
	})
	var assumed string
	if errors.Is(err, errUnknownSerial) {
		var expired string
		if r.ImportedVersion, expired, err = k.forgotten(i, r.Serial, fsm.TimeOf(k.now(ctx))); r.ImportedVersion == 0 {
			return Certificate{Index: i.State.Applied(), Warning: expired}, err
		}
		target, err = i.unrecorded(r.ImportedVersion, hexSerial(r.Serial))
		err = cmp.Or(denied, err)
		assumed = fmt.Sprintf("%s has no record of the serial number %s, and has revoked it as one that version %d issued before its import",
			i.Key, target.Serial, r.ImportedVersion)
	}
	switch {
	case errors.Is(err, errExpired):
		return i.expired(target), nil
	case err != nil:
		return Certificate{}, err
	}
	if end := target.NotAfter.Time(); end.Before(k.now(ctx)) {
		return Certificate{}, invalid("the certificate expired on %s and needs no revocation; a renewal may have the same key: see %s",
			end.Format(time.RFC3339), suggest.Command("conclave ca certificates %s", i.Key))
	}
	order := func(one *fsm.Issued) fsm.Command {
		cmd := fsm.RevokeIssued{Key: i.Key, Version: one.Version, Serial: one.Serial, NotAfter: one.NotAfter, Subject: one.Subject, Cause: cmp.Or(r.Cause, "unspecified"), Reason: r.Reason}
		if denied != nil {
			return fsm.WithdrawIssued(cmd)
		}
		return cmd
	}
	if i, err = k.change(ctx, c, id, i.Key, order(&target)); err != nil {
		return Certificate{}, err
	}
	done, err := i.certificate(target.Serial)
	if err != nil {
		return Certificate{}, err
	}
	// The key is banned by now, so no more come. Each has an entry of its own, which a restore can repeat.
	more, holder := 0, done.Withdrawer // if there is one, the theft is only his word, whoever revokes now
	if denied != nil {
		holder = c.ID
	}
	for other := range i.State.Issuers().IssuedBy(i.Key, "") {
		if !done.EndsKey() || other.Subject != done.Subject || other.Revoked() || holder != "" && other.By != holder {
			continue
		}
		if _, err := k.plane.OrderOnce(ctx, c, order(other)); err != nil {
			return Certificate{}, fmt.Errorf("certificate %s is revoked, but %s for the same key is not yet, so repeat the command: %w",
				done.Serial, other.Serial, err)
		}
		more++
	}
	if i.Record.Issues == fsm.IssuesX509 && !signsStatus(i.State, done.Issued) {
		done.Warning = fmt.Sprintf("version %d of %s currently signs nothing, so no verifier will learn of the revocation; "+
			"if that does not change, %s", done.Version, i.Key, endAbove)
	} else if i.notHeld() != nil {
		done.Warning = fmt.Sprintf("%s is held since a restore, so no server will learn of the revocation until the key is released; "+
			"to have all of its certificates refused, suspend it", i.Key)
	} else if more > 0 {
		done.Warning = fmt.Sprintf("other certificates for the same key were also revoked: %d", more)
	}
	if more > 0 { // i is from before those revocations
		if i, err = issuerOf(k.plane.State(), i.Key); err != nil {
			return Certificate{}, err
		}
	}
	authority, remaining := i.revokedAuthority(c, r, done.Issued, fsm.TimeOf(k.now(ctx)))
	done.Authority = authority
	done.Warning = sentence(assumed, done.Warning, i.revokedInVain(done.Issued), remaining)
	return done, nil
}
