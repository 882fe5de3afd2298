package issuer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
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
	record := i.State.Issuers().Issued(i.Key, f.serial(i, serial))
	if record == nil {
		return Certificate{}, fmt.Errorf("%w: %s has issued no certificate with the serial number %.60q, or it has expired; see %s",
			guard.ErrNotFound, i.Key, serial, suggest.Command("conclave ca certificates %s", i.Key))
	}
	return i.certificateOf(record), nil
}

func (i Issuer) certificateOf(record *fsm.Issued) Certificate {
	c := Certificate{Issued: record, Index: i.State.Applied()}
	if chain, _ := i.Chain(c.Version); c.Certificate != nil {
		c.Text, c.Chain = formats[i.Record.Issues].text(c.Certificate), ChainPEM(chain)
	}
	return c
}

// Certificate shows one that has not ended to whoever may read the issuer's key. It warns only if the certificate must be replaced, and holders go by that.
func (k *Keeper) Certificate(ctx context.Context, c policy.Principal, name fsm.KeyName, serial string) (found Certificate, err error) {
	_, err = k.find(ctx, c, fsm.ReadKey, name, "", func(i Issuer) (err error) {
		if found, err = i.certificate(serial); err == nil {
			found.Issued = cahealth.AsPublished(i.State, found.Issued)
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

// NamesOf returns the names in a certificate, or what a record of KRL entries revokes.
func NamesOf(record *fsm.Issued) []string {
	if record.KRL != nil {
		return []string{record.KRL.Summary}
	}
	return record.Names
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
		one = cahealth.AsPublished(i.State, one)
		if one.NotAfter.Before(now) || f.Revoked && !one.Revoked() || f.EndsWithin != 0 && one.NotAfter.After(now.Add(f.EndsWithin)) ||
			f.Named != "" && !slices.ContainsFunc(NamesOf(one), named) {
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
	// Hexadecimal makes the Serial of an SSH certificate hexadecimal even if it has only decimal digits.
	Hexadecimal bool
	// KRL is a list that an SSH CA had before its import. It is given instead of Serial or Certificate.
	KRL []byte
}

// serial returns Serial in the form that the state has.
func (r Revocation) serial(i Issuer) string {
	switch f := formats[i.Record.Issues]; {
	case f.serial == nil:
		return r.Serial
	case r.Hexadecimal && i.Record.Issues == fsm.IssuesSSH && len(r.Serial) <= hexDigits: // a longer one is decimal, or has colons
		return f.serial(i, "0x"+r.Serial)
	default:
		return f.serial(i, r.Serial)
	}
}

// revocationOf is the command that revokes a record. An empty cause is unspecified.
func revocationOf(one *fsm.Issued, cause fsm.Cause, reason string) fsm.RevokeIssued {
	return fsm.RevokeIssued{
		Key: one.Key, Version: one.Version, Serial: one.Serial, NotAfter: one.NotAfter, Subject: one.Subject, KRL: one.KRL,
		Cause: cmp.Or(cause, "unspecified"), Reason: reason,
	}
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

// isSerial reports whether the issuer's certificates can have a serial number, which is in the form that the state has.
func (i Issuer) isSerial(digits string) bool {
	if i.Record.Issues == fsm.IssuesSSH {
		_, err := strconv.ParseUint(digits, 10, 64)
		return err == nil
	}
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
	serial := r.Serial // an error repeats what the caller wrote
	if i.Record.Issues == fsm.IssuesSSH {
		serial = r.serial(i)
	}
	found, err := i.certificate(serial)
	takenOnTrust := found.Text == "" && (r.ImportedVersion != 0 || r.IgnoreExpired) // no certificate shows which number is meant
	if takenOnTrust && i.Record.Issues == fsm.IssuesSSH && !r.Hexadecimal {
		if err := checkUnambiguous(r.Serial); err != nil {
			return fsm.Issued{}, err
		}
	}
	switch {
	case r.ImportedVersion != 0 && (err != nil || (found.Certificate == nil && found.Version != r.ImportedVersion)):
		return i.unrecorded(r.ImportedVersion, r.serial(i))
	case errors.Is(err, guard.ErrNotFound):
		return fsm.Issued{}, cmp.Or(i.maybeBeforeImport(serial), err)
	case err != nil:
		return fsm.Issued{}, err
	}
	return *found.Issued, nil
}

// maybeBeforeImport is the error for a serial number without a record that an imported version may have given, or nil if none can have.
func (i Issuer) maybeBeforeImport(serial string) error {
	var flags []string
	for _, version := range i.importedInUse(i.State.Time()) {
		if v, _ := i.Record.Version(version); v.State <= fsm.StateDeactivated {
			flags = append(flags, fmt.Sprintf("--imported-version %d", version))
		}
	}
	if len(flags) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s has no record of the serial number %.60q; if the certificate is from before the CA's import, add %s, "+
		"or revoke it with --certificate FILE", guard.ErrNotFound, i.Key, serial, strings.Join(flags, " or "))
}

// unrecorded stands for a certificate that a version issued before its import. Its expiry is unknown, so it counts as that of the CA's
// certificate, which an SSH CA does not have.
func (i Issuer) unrecorded(version fsm.Version, serial string) (fsm.Issued, error) {
	v, _ := i.Record.Version(version)
	chain, has := i.Chain(version)
	end, form := chain.NotAfter, "positive, and in hexadecimal"
	if i.Record.Issues == fsm.IssuesSSH {
		has, end, form = true, fsm.Never, "of 64 bits, in decimal or after 0x in hexadecimal"
	}
	if !has || !v.Imported {
		return fsm.Issued{}, invalid("version %d of %s is not an imported CA, so the cluster has a record of all that it issued",
			version, i.Key)
	}
	if !i.isSerial(serial) {
		return fsm.Issued{}, invalid("a serial number must be %s", form)
	}
	// Its public key is unknown too. The stand-in equals that of no other certificate, so a key compromise revokes only this one.
	return fsm.Issued{Key: i.Key, Version: version, Serial: serial, NotAfter: end, Subject: sha256.Sum256([]byte(serial))}, nil
}

// recordFor returns the record whose revocation puts an unexpired certificate on its version's list. A CA need not have given unique
// serial numbers before its import.
func (k *Keeper) recordFor(ctx context.Context, i Issuer, r Revocation, target fsm.Issued) (fsm.Issued, error) {
	isSSH := i.Record.Issues == fsm.IssuesSSH
	if isSSH && target.Serial == "0" {
		return k.byKeyID(ctx, i, target, r.Certificate)
	}
	// Another certificate's record does not do if it is on another version's list, or leaves the list sooner. Leading zeros give the same
	// number a record of its own.
	had := i.State.Issuers().Issued(i.Key, target.Serial)
	for had != nil && (had.Version != target.Version || (had.Certificate == nil && had.NotAfter.Before(target.NotAfter))) {
		target.Serial = "0" + target.Serial
		had = i.State.Issuers().Issued(i.Key, target.Serial)
	}
	if v, _ := i.Record.Version(target.Version); isSSH && v.Imported && (had == nil || had.Certificate == nil) {
		target.NotAfter = fsm.Never // a renewal with the same number may last longer
	}
	return target, nil
}

// heldWarning says that no revocation reaches servers while the CA is held. It is empty if the CA is not.
func (i Issuer) heldWarning() string {
	if i.notHeld() == nil {
		return ""
	}
	return fmt.Sprintf("%s is held since a restore, so no server will learn of the revocation until the key is released; "+
		"to have all of its certificates refused, suspend it", i.Key)
}

// Revoke returns when every node says that the certificate is revoked. It needs no master. Whoever asked for a certificate can revoke it; others need the right.
func (k *Keeper) Revoke(ctx context.Context, c policy.Principal, id fsm.RequestID, r Revocation) (Certificate, error) {
	if len(r.KRL) > 0 {
		return k.importKRL(ctx, c, r)
	}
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
			case errors.Is(err, guard.ErrNotFound) && i.isSerial(r.serial(i)):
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
		if r.ImportedVersion, expired, err = k.forgotten(i, r.serial(i), fsm.TimeOf(k.now(ctx))); r.ImportedVersion == 0 {
			return Certificate{Index: i.State.Applied(), Warning: expired}, err
		}
		target, err = i.unrecorded(r.ImportedVersion, r.serial(i))
		err = cmp.Or(denied, err)
		assumed = fmt.Sprintf("%s has no record of the serial number %s, and has revoked it as one that version %d issued before its import",
			i.Key, target.Serial, r.ImportedVersion)
	}
	expiry := target.NotAfter
	switch hasExpired := expiry.Time().Before(k.now(ctx)); {
	case err != nil && !errors.Is(err, errExpired):
		return Certificate{}, err
	case hasExpired && denied == nil && r.needsBan(i):
		return k.banKeyOfExpired(ctx, c, id, i, r, &target)
	case err != nil:
		return i.expired(target), nil
	case hasExpired:
		renewal := "a renewal may have the same key: see " + suggest.Command("conclave ca certificates %s", i.Key)
		return Certificate{}, invalid("the certificate expired on %s and needs no revocation; %s",
			expiry.Time().Format(time.RFC3339), sentence(renewal, i.holderWarning(r, &target)))
	}
	if target, err = k.recordFor(ctx, i, r, target); err != nil {
		return Certificate{}, err
	}
	order := func(one *fsm.Issued) fsm.Command {
		cmd := revocationOf(one, r.Cause, r.Reason)
		if denied != nil {
			return fsm.WithdrawIssued(cmd)
		}
		return cmd
	}
	if i, err = k.change(ctx, c, id, i.Key, order(&target)); err != nil {
		return Certificate{}, err
	}
	record := i.State.Issuers().Issued(i.Key, target.Serial)
	if record == nil { // the answer to a request of long ago was repeated
		return i.expired(target), nil
	}
	done := i.certificateOf(record)
	// The key is banned by now, so no more come. Each has an entry of its own, which a restore can repeat.
	more, holder := 0, done.Withdrawer // if there is one, the theft is only his word, whoever revokes now
	if denied != nil {
		holder = c.ID
	}
	for other := range i.State.Issuers().IssuedBy(i.Key, "") {
		if !done.EndsKey() {
			break
		}
		if other.Subject != done.Subject || other.Revoked() || holder != "" && other.By != holder {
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
	} else if held := i.heldWarning(); held != "" {
		done.Warning = held
	} else if more > 0 {
		done.Warning = fmt.Sprintf("other certificates for the same key were also revoked: %d", more)
	}
	if more > 0 { // i is from before those revocations
		if i, err = issuerOf(k.plane.State(), i.Key); err != nil {
			return Certificate{}, err
		}
	}
	var unrecorded string
	switch {
	case i.Record.Issues == fsm.IssuesSSH && denied != nil: // a holder's word reaches only their own certificates
		unrecorded = i.holderWarning(r, done.Issued)
	case i.Record.Issues == fsm.IssuesSSH:
		if unrecorded, err = k.finishSSH(ctx, c, i, r, done.Issued); err != nil {
			return Certificate{}, err
		}
	case r.Cause == fsm.CauseKeyCompromise && len(i.importedInUse(fsm.TimeOf(k.now(ctx)))) > 0:
		unrecorded = "a CRL cannot name a key, so also revoke any other certificate that this key got before the CA's import"
		if denied != nil {
			unrecorded += ", which needs an administrator or a grant of revoke-issued"
		}
	}
	authority, remaining := i.revokedAuthority(c, r, done.Issued, fsm.TimeOf(k.now(ctx)))
	done.Authority = authority
	done.Warning = sentence(assumed, done.Warning, unrecorded, i.revokedInVain(done.Issued), remaining)
	if r.Certificate != "" { // the record may be kept for longer than the certificate is valid: see recordFor
		done.Issued = new(*done.Issued)
		done.NotAfter = expiry
	}
	return done, nil
}
