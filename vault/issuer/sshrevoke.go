package issuer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// hexDigits is the length in hexadecimal of every serial number that the cluster gives, and of the largest one that SSH has.
	hexDigits = 16
	// fewestHexDigits is the length below which Vault's random serial numbers do not occur in practice: about one in a million is shorter.
	fewestHexDigits = 12
	// maxImportedKRL bounds the KRL entries of one CA after an import, so that its whole list fits in a reply.
	maxImportedKRL = 4 << 20
)

// sshSerial returns the decimal form of a serial number, or the text itself if it is none. ssh-keygen shows decimal numbers, and Vault's
// API hexadecimal ones. Digits that could be either are decimal, unless the cluster has issued the hexadecimal number.
func sshSerial(i Issuer, text string) string {
	text = strings.TrimSpace(text)
	decimal, notDecimal := strconv.ParseUint(text, 10, 64)
	n, notHex := strconv.ParseUint(strings.ReplaceAll(strings.TrimPrefix(strings.ToLower(text), "0x"), ":", ""), 16, 64)
	hex := strconv.FormatUint(n, 10)
	switch had := i.State.Issuers().Issued(i.Key, hex); {
	case notHex == nil && (notDecimal != nil || (had != nil && had.Certificate != nil)):
		return hex
	case notDecimal == nil:
		return strconv.FormatUint(decimal, 10)
	}
	return text
}

// checkUnambiguous refuses digits that ssh-keygen and Vault's API may both have printed, each for another number.
func checkUnambiguous(serial string) error {
	serial = strings.TrimSpace(serial)
	decimal, err := strconv.ParseUint(serial, 10, 64)
	if err != nil || len(serial) < fewestHexDigits || len(serial) > hexDigits {
		return nil
	}
	return invalid("nothing was revoked, because the serial number is ambiguous: write 0x%s if it is hexadecimal, as in Vault's API, "+
		"or %#x if it is decimal, as in ssh-keygen and sshd's log", serial, decimal)
}

// parseSSHCertificate returns a certificate and the bytes that its signature covers.
func parseSSHCertificate(text string) (*ssh.Certificate, []byte, error) {
	key, line, err := readSSHLine(text)
	if err != nil {
		return nil, nil, err
	}
	c, is := key.(*ssh.Certificate)
	if !is {
		return nil, nil, invalid("this is a public key; give its certificate, such as id_ed25519-cert.pub")
	}
	// The library may encode another program's options differently, so the signed bytes are taken from the line.
	wire, _ := base64.StdEncoding.DecodeString(strings.Fields(line)[1]) // readSSHLine has decoded it
	signature := ssh.Marshal(struct{ Signature []byte }{ssh.Marshal(c.Signature)})
	return c, bytes.TrimSuffix(wire, signature), nil
}

// readSSH checks only the signature. Whatever else a certificate says, some server may admit it.
func readSSH(i Issuer, text string) (fsm.Issued, error) {
	c, signed, err := parseSSHCertificate(text)
	if err != nil {
		return fsm.Issued{}, err
	}
	at := slices.IndexFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return isVersion(v, c.SignatureKey) })
	if at < 0 || c.SignatureKey.Verify(signed, c.Signature) != nil {
		return fsm.Issued{}, invalid("%s did not sign this certificate; it names the CA %s", i.Key, ssh.FingerprintSHA256(c.SignatureKey))
	}
	end := fsm.Never
	if c.ValidBefore < uint64(end.Time().Unix()) {
		end = fsm.TimeOf(time.Unix(int64(c.ValidBefore), 0))
	}
	return fsm.Issued{
		Key: i.Key, Version: i.Record.Versions[at].Version, Serial: strconv.FormatUint(c.Serial, 10), NotAfter: end,
		Subject: sha256.Sum256(c.Key.Marshal()),
	}, nil
}

func isVersion(v fsm.KeyVersion, key ssh.PublicKey) bool {
	own := sshKeyOf(v)
	return own != nil && bytes.Equal(own.Marshal(), key.Marshal())
}

// storedSSH returns the certificate of a record, or nil if the state does not have it.
func storedSSH(record *fsm.Issued) *ssh.Certificate {
	key, _ := ssh.ParsePublicKey(record.Certificate)
	c, _ := key.(*ssh.Certificate)
	return c
}

// withUnrecorded lists the versions of an SSH CA under which servers may admit certificates that the state has no record of.
func (i Issuer) withUnrecorded() (all []fsm.KeyVersion) {
	for _, v := range i.Record.Versions {
		if v.State <= fsm.StateDeactivated && !i.State.Issuers().UnrecordedUntil(i.Record, &v).IsZero() {
			all = append(all, v)
		}
	}
	return all
}

// krlRecord returns the record that revokes by KRL entries. It never expires, because nobody knows what else the entries keep out. Its
// serial number follows from its content, so a repeated command adds nothing.
func (i Issuer) krlRecord(sections []byte, subject fsm.Fingerprint, summary string) fsm.Issued {
	sum := sha256.Sum256(slices.Concat(subject[:], sections))
	return fsm.Issued{
		Key: i.Key, Serial: fmt.Sprintf("%s%x", fsm.KRLSerialPrefix, sum[:16]), NotAfter: fsm.Never, Subject: subject,
		KRL: &fsm.KRLPart{Sections: sections, Summary: summary},
	}
}

// revokedByKRL returns what the CA has revoked by other means than single serial numbers.
func (i Issuer) revokedByKRL() (krl.List, error) {
	var all []krl.Entry
	for record := range i.State.Issuers().KRLParts(i.Key) {
		entries, err := krl.ParseSections(record.KRL.Sections)
		if err != nil {
			return krl.List{}, fmt.Errorf("reading %s: %w", record.ID(), err)
		}
		all = append(all, entries...)
	}
	return krl.NewList(all), nil
}

// byKeyID returns the record that revokes a certificate with the serial number 0, which no KRL can name. Like ssh-keygen, it takes the
// key ID under that CA instead. text is the certificate, if the caller has given it.
func (k *Keeper) byKeyID(ctx context.Context, i Issuer, target fsm.Issued, text string) (fsm.Issued, error) {
	if text == "" {
		return target, invalid("ssh-keygen gives every certificate the serial number 0 by default, so it identifies none: " +
			"revoke by the certificate itself (--certificate)")
	}
	c, _, err := parseSSHCertificate(text)
	if err != nil {
		return target, err
	}
	sections := krl.Sections(krl.OfKeyID(c.SignatureKey, c.KeyId))
	if _, err := krl.ParseSections(sections); err != nil {
		return target, invalid("no KRL can have this certificate's key ID: %w", err)
	}
	record := i.krlRecord(sections, target.Subject, fmt.Sprintf("key ID %.200s", strconv.QuoteToASCII(c.KeyId)))
	record.Version = target.Version
	return record, k.requireKRLEntries(ctx, "nothing was revoked: a certificate with the serial number 0 is revoked by its key ID, which")
}

func (k *Keeper) requireKRLEntries(ctx context.Context, what string) error {
	return k.plane.AtLevel(ctx, func(s *fsm.State) fsm.Result { return s.Requires(fsm.UnrecordedLevel, what) })
}

// finishSSH follows a revocation by a caller who may revoke the certificates of others. It returns what that caller must know.
func (k *Keeper) finishSSH(ctx context.Context, c policy.Principal, i Issuer, r Revocation, done *fsm.Issued) (warning string, err error) {
	if done.KRL != nil && done.Version != 0 {
		warning = fmt.Sprintf("the certificate has no serial number, so servers refuse every certificate of version %d with the %s",
			done.Version, done.KRL.Summary)
	}
	stolen := r.needsBan(i)
	if stolen {
		banned, err := k.banKey(ctx, c, i, r.sshCertificate(done), r.Reason)
		if err != nil {
			return "", fmt.Errorf("certificate %s is revoked, but its key is not yet, so repeat the command: %w", done.Serial, err)
		}
		warning = sentence(warning, banned)
	}
	if done.KRL == nil && !stolen {
		return warning, nil
	}
	also, err := k.revokeCovered(ctx, c, i.Key)
	return sentence(warning, also), err
}

// needsBan reports whether only an entry for the key itself can stop all certificates of a key that is reported as compromised.
func (r Revocation) needsBan(i Issuer) bool {
	return r.Cause == fsm.CauseKeyCompromise && len(i.withUnrecorded()) > 0
}

// sshCertificate returns the certificate that the caller gave, or else that of the record. It returns nil if there is neither.
func (r Revocation) sshCertificate(record *fsm.Issued) *ssh.Certificate {
	if r.Certificate == "" {
		return storedSSH(record)
	}
	certificate, _, _ := parseSSHCertificate(r.Certificate) // it has been read before
	return certificate
}

const othersStayValid = "the key's other certificates from before an import or a restore stay valid"

// banOf returns the record that puts a stolen key itself on the KRL, or else says why there can be none. certificate may be nil.
func (i Issuer) banOf(certificate *ssh.Certificate) (_ *fsm.Issued, whyNot string) {
	if certificate == nil {
		return nil, othersStayValid + ", because the cluster does not know the key: repeat the command with --certificate"
	}
	key := certificate.Key
	if i.isKeyOfCA(key) { // anyone can have a CA's public key certified, and its entry would lock out everybody
		return nil, othersStayValid + ", because it is the key of a CA; if that is stolen, see: conclave incident"
	}
	if level := i.State.Requires(fsm.UnrecordedLevel, "revoking the key itself"); level.Code != fsm.CodeOK {
		return nil, othersStayValid + ", because " + level.Message + "; then repeat this command"
	}
	return new(i.krlRecord(krl.Sections(krl.OfKey(key)), sha256.Sum256(key.Marshal()), "key "+ssh.FingerprintSHA256(key))), ""
}

// banKey bans a stolen key, which is the only way to stop its certificates that have no record. certificate may be nil.
func (k *Keeper) banKey(ctx context.Context, c policy.Principal, i Issuer, certificate *ssh.Certificate, reason string) (string, error) {
	ban, whyNot := i.banOf(certificate)
	if ban == nil {
		return whyNot, nil
	}
	_, err := k.plane.OrderOnce(ctx, c, revocationOf(ban, fsm.CauseKeyCompromise, reason))
	return "servers also refuse the " + ban.KRL.Summary + " itself, with any certificate or none", err
}

// banKeyOfExpired bans the stolen key in a certificate that needs no revocation itself. It returns the record of the ban.
func (k *Keeper) banKeyOfExpired(
	ctx context.Context, c policy.Principal, id fsm.RequestID, i Issuer, r Revocation, target *fsm.Issued,
) (Certificate, error) {
	ban, whyNot := i.banOf(r.sshCertificate(target))
	if ban == nil {
		return Certificate{}, invalid("nothing was revoked: the certificate has expired, and %s", whyNot)
	}
	i, err := k.change(ctx, c, id, i.Key, revocationOf(ban, r.Cause, r.Reason))
	if err != nil {
		return Certificate{}, err
	}
	also, err := k.revokeCovered(ctx, c, i.Key)
	warning := "the certificate has expired, so servers refuse the " + ban.KRL.Summary + " itself instead, with any certificate or none"
	record := i.State.Issuers().Issued(i.Key, ban.Serial)
	return Certificate{Issued: record, Index: k.plane.State().Applied(), Warning: sentence(warning, also, i.heldWarning())}, err
}

// holderWarning tells a holder who reports a stolen key what their word does not reach. It is empty if nothing is left to do.
func (i Issuer) holderWarning(r Revocation, own *fsm.Issued) string {
	if !r.needsBan(i) {
		return ""
	}
	if list, err := i.revokedByKRL(); err == nil {
		if certificate := r.sshCertificate(own); certificate != nil && list.RevokesKey(certificate.Key) {
			return ""
		}
	}
	return othersStayValid + "; to ban the key itself, ask an administrator or someone with a grant of revoke-issued to run: " +
		suggest.Command("conclave ca revoke %s %s --cause key-compromise", i.Key, own.Serial)
}

// isKeyOfCA reports whether a public key is a version of this or any other issuer in the cluster.
func (i Issuer) isKeyOfCA(key ssh.PublicKey) bool {
	has := func(ca *fsm.Issuer) bool {
		return slices.ContainsFunc(i.State.KeyRecord(ca.Key).Versions, func(v fsm.KeyVersion) bool { return isVersion(v, key) })
	}
	return has(i.Issuer) || slices.ContainsFunc(i.State.Issuers().All(), has)
}

// revokeCovered revokes the recorded certificates that servers refuse because of KRL entries, so that no listing calls them valid.
func (k *Keeper) revokeCovered(ctx context.Context, c policy.Principal, name fsm.KeyName) (warning string, _ error) {
	i, err := issuerOf(k.plane.State(), name)
	if err != nil {
		return "", err
	}
	list, err := i.revokedByKRL()
	if err != nil {
		return "", err
	}
	count, now := 0, fsm.TimeOf(k.now(ctx))
	for record := range i.State.Issuers().IssuedBy(name, "") {
		if record.Revoked() || !record.NotAfter.After(now) {
			continue
		}
		if certificate := storedSSH(record); certificate == nil || !list.Revokes(certificate) {
			continue
		}
		if _, err := k.plane.OrderOnce(ctx, c, revocationOf(record, "", "an entry of the KRL covers it")); err != nil {
			return "", fmt.Errorf("the KRL is complete, but certificate %s, which it covers, is not yet listed as revoked, "+
				"so repeat the command: %w", record.Serial, err)
		}
		count++
	}
	if count == 0 {
		return "", nil
	}
	return fmt.Sprintf("that also revokes certificates that the cluster has issued (%d), whose holders need new ones: see %s", count,
		suggest.Command("conclave ca certificates %s --revoked", name)), nil
}

// importKRL adds all entries of a KRL to that of a CA. Those about other CAs are kept too, because sshd reads only one list.
func (k *Keeper) importKRL(ctx context.Context, c policy.Principal, r Revocation) (Certificate, error) {
	var records []fsm.Issued
	i, err := k.find(ctx, c, fsm.ActionOf(fsm.RevokeIssued{}), r.Issuer, "", func(i Issuer) (err error) {
		if r.Serial != "" || r.Certificate != "" || r.Cause != "" || r.ImportedVersion != 0 {
			return invalid("a KRL cannot be combined with a serial number, a certificate, a cause or a version")
		}
		if err = i.must(fsm.IssuesSSH); err == nil {
			records, err = i.readKRL(r.KRL)
		}
		return err
	})
	if err == nil && len(records) > 0 {
		err = k.requireKRLEntries(ctx, "importing a KRL")
	}
	if err != nil {
		return Certificate{}, err
	}
	for n, record := range records {
		if _, err := k.plane.OrderOnce(ctx, c, revocationOf(&record, "", r.Reason)); err != nil {
			return Certificate{}, fmt.Errorf("%d of the KRL's %d parts are imported, so repeat the command: %w", n, len(records), err)
		}
	}
	warning, err := k.revokeCovered(ctx, c, i.Key)
	return Certificate{Index: k.plane.State().Applied(), Warning: sentence(warning, i.heldWarning())}, err
}

// readKRL returns the records that hold a KRL. It refuses one that would leave the CA of no use, because no entry can be taken back.
func (i Issuer) readKRL(file []byte) ([]fsm.Issued, error) {
	entries, err := krl.Parse(file)
	if err != nil {
		return nil, invalid("%w", err)
	}
	list := krl.NewList(entries)
	for _, v := range i.Record.Versions {
		if key := sshKeyOf(v); key != nil && list.RevokesKey(key) {
			return nil, invalid("the KRL revokes version %d of %s itself; make one without that key, and end the version with %s",
				v.Version, i.Key, endTrust(i.Key, v.Version))
		}
	}
	for _, e := range entries {
		if e.Kind == krl.Range && e.CA == "" && e.First <= lowestSerial && e.Last >= 2*lowestSerial-1 {
			return nil, invalid("the KRL revokes the serial numbers %d to %d of every CA, and so all that %s could ever issue",
				e.First, e.Last, i.Key)
		}
	}
	records := i.krlRecords(entries)
	sizes := map[string]int{}
	for _, record := range records {
		sizes[record.Serial] = len(record.KRL.Sections)
	}
	for record := range i.State.Issuers().KRLParts(i.Key) {
		sizes[record.Serial] = len(record.KRL.Sections)
	}
	total := 0
	for _, size := range sizes {
		total += size
	}
	if total > maxImportedKRL {
		return nil, invalid("%s would have %d bytes of KRL entries, and the limit is %d", i.Key, total, maxImportedKRL)
	}
	return records, nil
}

// krlRecords halves entries until each part fits in a record.
func (i Issuer) krlRecords(entries []krl.Entry) []fsm.Issued {
	if len(entries) == 0 {
		return nil
	}
	sections := krl.Sections(entries...)
	if half := len(entries) / 2; len(sections) > fsm.MaxKRLPart && half > 0 {
		return append(i.krlRecords(entries[:half]), i.krlRecords(entries[half:])...)
	}
	return []fsm.Issued{i.krlRecord(sections, fsm.Fingerprint{}, fmt.Sprintf("entries of an imported KRL: %d", len(entries)))}
}

func endTrust(name fsm.KeyName, v fsm.Version) string {
	return suggest.Command("conclave key destroy %s --version %d", name, v)
}

// StillTrusted says which deactivated versions of an SSH CA servers go on trusting without a record of why, and how to end that.
func StillTrusted(k *fsm.Key, now fsm.Time) (warnings []string) {
	for _, v := range k.Versions {
		if v.State != fsm.StateDeactivated || v.Paused() || !v.TrustedUntil.After(now) {
			continue
		}
		why := "it may have signed certificates before its import that never expire"
		if v.TrustedUntil != fsm.Never {
			why = "certificates that a restore has lost may be valid until " + v.TrustedUntil.Time().Format(time.DateOnly)
		}
		warnings = append(warnings, fmt.Sprintf("servers still trust version %d of %s, because %s; when nobody needs those, run: %s",
			v.Version, k.Name, why, endTrust(k.Name, v.Version)))
	}
	return warnings
}

// serialZeroWarnings finds a revocation of the serial number 0, which earlier releases recorded although no KRL can have it.
func (i Issuer) serialZeroWarnings() []string {
	issuers := i.State.Issuers()
	zero := issuers.Issued(i.Key, "0")
	if i.Record.Issues != fsm.IssuesSSH || zero == nil || !zero.NotAfter.After(i.State.Time()) {
		return nil
	}
	for record := range issuers.KRLParts(i.Key) {
		if record.Subject == zero.Subject {
			return nil
		}
	}
	return []string{"servers still admit the certificates with the serial number 0 that an earlier release revoked; revoke each again: " +
		suggest.Command("conclave ca revoke %s --certificate FILE", i.Key)}
}
