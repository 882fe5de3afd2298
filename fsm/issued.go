package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
)

// Limits of what is issued. The state has each certificate until it ends, some 1.3 KB; the lifecycle log has its hash for ever.
const (
	// MaxIssued certificates are valid or revoked, of all issuers together. A revocation is never refused for it, and nor is an authority's certificate.
	MaxIssued = 100_000
	// MaxIssuedToOne identity, so that one program in a loop leaves room for the others.
	MaxIssuedToOne = 20_000
	// MaxNames in one certificate.
	MaxNames = 100
	// RevocationMemory is how long a revoked certificate is kept after its end. RFC 5280 §3.3 wants it on one more list.
	RevocationMemory = 8 * day

	maxNamesSize = 8 << 10 // bytes of all names together
)

// Cause says why a certificate was revoked: CRLReason of RFC 5280 §5.3.1. There is no hold, because a revocation is for good.
type Cause string

var causes = map[Cause]int{
	"unspecified": 0, CauseKeyCompromise: 1, CauseCACompromise: 2, "affiliation-changed": 3, causeSuperseded: 4, "cessation-of-operation": 5, "privilege-withdrawn": 9,
}

// Causes that decide whether a revocation ends the public key: see Issued.EndsKey.
const (
	causeSuperseded    Cause = "superseded"
	CauseKeyCompromise Cause = "key-compromise"
	CauseCACompromise  Cause = "ca-compromise"
)

// Causes lists their names by code.
func Causes() (all []string) {
	for c := range causes {
		all = append(all, string(c))
	}
	slices.SortFunc(all, func(a, b string) int { return Cause(a).Code() - Cause(b).Code() })
	return all
}

// Code is the number in a list of revocations.
func (c Cause) Code() int { return causes[c] }

func (c Cause) valid() error {
	if _, known := causes[c]; !known {
		return invalid("%q is not a revocation cause; use one of: %s", clip(string(c)), strings.Join(Causes(), ", "))
	}
	return nil
}

// Compromise reports whether the cause is a theft.
func (c Cause) Compromise() bool { return c == CauseKeyCompromise || c == CauseCACompromise }

// Issued is a certificate that a key has signed for somebody, by X.509 or for SSH.
type Issued struct {
	Key         KeyName     `cbor:"1,keyasint,omitempty"`
	Version     Version     `cbor:"2,keyasint,omitempty"`
	Serial      string      `cbor:"3,keyasint,omitempty"` // X.509: hex digits in lower case; SSH: decimal
	Template    string      `cbor:"4,keyasint,omitempty"` // empty for an authority
	Names       []string    `cbor:"5,keyasint,omitempty"`
	NotAfter    Time        `cbor:"6,keyasint,omitempty"`
	Subject     Fingerprint `cbor:"7,keyasint,omitzero"`  // SHA-256 of the public key in it; for SSH together with who asked
	Certificate []byte      `cbor:"8,keyasint,omitempty"` // nil where a restore has lost it, and only its revocation is known

	// The cluster sets the rest.
	By         Actor  `cbor:"9,keyasint,omitempty"`
	At         Time   `cbor:"10,keyasint,omitempty"`
	RevokedAt  Time   `cbor:"11,keyasint,omitempty"`
	Cause      Cause  `cbor:"12,keyasint,omitempty"`
	Barrier    uint64 `cbor:"13,keyasint,omitempty"`           // index of the revocation
	Withdrawer Actor  `cbor:"14,keyasint,omitempty"`           // its holder, if the revocation is only his word
	Index      uint64 `cbor:"15,keyasint,omitempty" level:"6"` // of its entry, for a CA certificate; see Issuer.StoppedAt

	// KRL is set if the record stands for entries of a KRL, and not for one serial number.
	KRL *KRLPart `cbor:"16,keyasint,omitempty" level:"7"`
}

// ID is KEY:SERIAL.
func (c *Issued) ID() string { return string(c.Key) + ":" + c.Serial }

// Revoked reports whether it is.
func (c *Issued) Revoked() bool { return c.Cause != "" }

// EndsKey reports whether its revocation is about the public key, and so about all certificates for that: after a theft, and for an authority that was not just superseded.
func (c *Issued) EndsKey() bool {
	return c.Cause.Compromise() || c.Revoked() && c.Template == "" && c.Certificate != nil && c.Cause != causeSuperseded
}

// ProvenSubject is the subject of the events of a key, or of KEY:SERIAL, a certificate that the key has issued. Those are not the key's, or its history would drown in them.
func ProvenSubject(name string) string {
	if strings.Contains(name, ":") {
		return "issued/" + name
	}
	return keySubject(KeyName(name))
}

// forgottenAt is when the state needs it no more.
func (c *Issued) forgottenAt() Time {
	if c.Revoked() {
		return c.NotAfter.Add(RevocationMemory)
	}
	return c.NotAfter
}

// Issued finds a certificate; nil if there is none, or it has ended and was forgotten.
func (is Issuers) Issued(key KeyName, serial string) *Issued {
	c, _ := is.state.issued.Get(string(key) + ":" + serial)
	return c
}

// IssuedBy yields the certificates of a key by serial, behind one ("": from the start). Some may have ended.
func (is Issuers) IssuedBy(key KeyName, after string) iter.Seq[*Issued] {
	return func(yield func(*Issued) bool) {
		is.state.issued.Ascend(string(key)+":"+after, func(_ string, c *Issued) bool { return c.Key == key && (c.Serial == after || yield(c)) })
	}
}

// Banned says why somebody gets no certificate for the public key of a draft; nil if he may. Anybody can have another's public key certified, and report it stolen.
// So such a report counts at one issuer only, and that of a holder only for himself.
func (is Issuers) Banned(c *Issued, who Actor) error {
	for _, of := range []Actor{"", who} {
		if _, has := is.state.issuedCounts.Get(c.ban(of)); has {
			return refuse(CodeState, "a certificate for this public key was revoked because the key was compromised or belonged to a CA: "+
				"generate another key")
		}
	}
	return nil
}

func (c *Issued) ban(of Actor) string {
	return c.Subject.String() + " " + string(c.Key) + " " + string(of)
}

// index notes (1) or forgets (-1) what the state derives from a certificate.
func (c *Issued) index(s *State, n int) {
	if ending := fmt.Sprintf("%016x%s", int64(c.forgottenAt()), c.ID()); n > 0 {
		s.issuedEnds.Set(ending, c)
	} else {
		s.issuedEnds.Delete(ending)
	}
	counted := []string{string(c.By)}
	if c.EndsKey() {
		counted = append(counted, c.ban(c.Withdrawer))
	}
	for _, name := range counted {
		if had, _ := s.issuedCounts.Get(name); had+n == 0 {
			s.issuedCounts.Delete(name)
		} else {
			s.issuedCounts.Set(name, had+n)
		}
	}
}

func (s *restoration) restoreIssued(c *Issued) error {
	c.index(s.state, 1)
	return nil
}

func (c Issued) put(s *State) {
	if was, had := s.issued.Set(c.ID(), &c); had {
		was.index(s, -1)
	}
	c.index(s, 1)
}

func (c Issued) valid() error {
	if !isName(c.Serial, maxSerial) || !c.NotAfter.inCalendar() {
		return invalid("a certificate needs a serial number of at most %d digits, and an expiry", maxSerial)
	}
	return cmp.Or(ValidNames(c.Names), validSize("a certificate", c.Certificate, 1, maxCertificate))
}

// ValidNames accepts the names of one certificate by their size.
func ValidNames(names []string) error {
	if len(names) == 0 || len(names) > MaxNames || len(strings.Join(names, "")) > maxNamesSize {
		return invalid("a certificate needs 1 to %d names, of at most %d bytes in total", MaxNames, maxNamesSize)
	}
	return validTexts("a name", names)
}

// Issue records a certificate that a node has signed by a template. The node releases it only when this is committed.
type Issue struct {
	Issued   Issued `cbor:"1,keyasint,omitzero"`
	Template uint64 `cbor:"2,keyasint,omitempty"` // the revision by which the node has checked the names
}

func (c Issue) key() KeyName { return c.Issued.Key }
func (c Issue) dated() bool  { return true }

func (c Issue) concerns(_ *State, r *Resource) {
	r.Context = map[string]string{TemplateContext: c.Issued.Template}
}

func (c Issue) apply(x *execution) error {
	k, is, err := x.state.Issuers().change(x, c.Issued.Key)
	if err != nil {
		return err
	}
	t, has := is.Template(c.Issued.Template)
	if !has || t.Revision != c.Template {
		return refuse(CodeConflict, "template %q of key %s was changed or deleted in the meantime, and nothing was issued: try again",
			clip(c.Issued.Template), k.Name)
	}
	return c.Issued.record(x, k, is, min(t.MaxLife, x.state.Classes().Record(k.Class).LongestCertificate()))
}

// IssueCA records the certificate of an authority likewise: a root's own, or one below it.
type IssueCA struct {
	Issued Issued `cbor:"1,keyasint,omitzero"`
}

func (c IssueCA) key() KeyName { return c.Issued.Key }
func (c IssueCA) dated() bool  { return true }

func (c IssueCA) apply(x *execution) error {
	k, is, err := x.state.Issuers().change(x, c.Issued.Key)
	if err != nil {
		return err
	}
	c.Issued.Template = ""
	return c.Issued.record(x, k, is, MaxAuthorityLife)
}

// record holds what must be true whichever node has signed: the key may sign at this index, and the certificate lasts no longer than it may.
func (c Issued) record(x *execution, k Key, is Issuer, longest time.Duration) error {
	s := x.state
	v, has := k.Version(c.Version)
	chain, _ := is.Chain(c.Version)
	if err := cmp.Or(c.valid(), chain.CheckMayIssue(s), s.Issuers().Banned(&c, x.entry.Actor)); err != nil {
		return err
	}
	switch p := s.Permit(x.deed.Action, &k, v, ""); {
	case !has:
		return refuse(CodeNotFound, "key %s has no version %d", k.Name, c.Version)
	case !p.Allowed:
		return refuse(p.Code, "key %s version %d: %s", k.Name, v.Version, p.Message)
	case c.NotAfter.After(s.now.Add(longest + clockGrace)):
		return invalid("the certificate would be valid until %s, but its lifetime is limited to %s", stamp(c.NotAfter), longest)
	case s.Issuers().Issued(c.Key, c.Serial) != nil:
		return refuse(CodeExists, "key %s has already issued serial %s: try again", k.Name, c.Serial)
	}
	c.By, c.At, c.RevokedAt, c.Cause, c.Barrier, c.Withdrawer = x.entry.Actor, s.now, 0, "", 0, ""
	c.Index, c.KRL = 0, nil
	if c.Template == "" && s.FeatureLevel() >= GenerationsLevel {
		c.Index = x.index
	}
	own, _ := s.issuedCounts.Get(string(c.By))
	var ended []*Issued
	s.issuedEnds.Scan(func(_ string, old *Issued) bool {
		if !old.forgottenAt().Before(s.now) {
			return false
		}
		if ended = append(ended, old); old.By == c.By {
			own--
		}
		return true
	})
	if all := s.issued.Len() - len(ended); own >= MaxIssuedToOne || all >= MaxIssued && c.Template != "" {
		return refuse(CodeLimit, "%d certificates have not expired yet, %d of them yours; the limits are %d and %d: request shorter lifetimes",
			all, own, MaxIssued, MaxIssuedToOne)
	}
	for _, old := range ended {
		s.issued.Delete(old.ID())
		old.index(s, -1)
	}
	c.put(s)
	x.result.Version, x.result.Serial = c.Version, c.Serial
	x.emit(Event{
		Subject: ProvenSubject(c.ID()), SubjectID: string(k.ID), Version: c.Version, To: "valid",
		Detail: fmt.Sprintf("certificate=sha256:%x not_after=%s template=%s names=%s",
			sha256.Sum256(c.Certificate), stamp(c.NotAfter), c.Template, quote(c.Names)),
	})
	return nil
}

// RevokeIssued ends a certificate. It says all that a list of revocations needs, so a restore can repeat it for one that was issued after the backup.
type RevokeIssued struct {
	Key      KeyName     `cbor:"1,keyasint,omitempty"`
	Version  Version     `cbor:"2,keyasint,omitempty"`
	Serial   string      `cbor:"3,keyasint,omitempty"`
	NotAfter Time        `cbor:"4,keyasint,omitempty"`
	Subject  Fingerprint `cbor:"5,keyasint,omitzero"`
	Cause    Cause       `cbor:"6,keyasint,omitempty"`
	Reason   string      `cbor:"7,keyasint,omitempty"`
	KRL      *KRLPart    `cbor:"8,keyasint,omitempty" level:"7"`
}

func (c RevokeIssued) key() KeyName { return c.Key }

func (c RevokeIssued) apply(x *execution) error { return c.revoke(x, "") }

func (c RevokeIssued) replay(r *restore) Taken { return c.replayAs(r, c) }

// replayAs replays a revocation by the given command, which is a RevokeIssued or a WithdrawIssued.
func (c RevokeIssued) replayAs(r *restore, command Command) Taken {
	r.cannot(c.unheard(r.state)...)
	subject := r.issuerSubject(c.Key)
	if subject == "" || !c.NotAfter.Add(RevocationMemory).After(r.state.now) {
		return r.finish(subject)
	}
	return r.repeat(subject, command)
}

// revokeAbove is all that helps where an authority's key is lost: verifiers take a list of revocations only from the key that signed the certificate.
const revokeAbove = "revoke the authority's certificate at its parent (conclave ca revoke --certificate), or have verifiers drop it if it is a root"

// unheard: nobody signs the revocations of a lost version. Servers of SSH take their list without a signature, while its key is here.
func (c RevokeIssued) unheard(s *State) []string {
	switch k := s.KeyRecord(c.Key); {
	case !c.NotAfter.After(s.now):
	case k == nil:
		return []string{"its issuer is lost, so no verifier hears of it: have them trust that issuer no more"}
	case k.Issues == IssuesX509 && k.lacks(c.Version):
		return []string{fmt.Sprintf("version %d is lost, so no verifier hears of it: %s", c.Version, revokeAbove)}
	}
	return nil
}

// revoke: a second revocation changes nothing but a cause that has turned out to be a theft. It has a barrier all the same, so nobody hears "done" too early.
func (c RevokeIssued) revoke(x *execution, withdrawer Actor) error {
	k, is, err := x.state.Issuers().change(x, c.Key)
	if err = cmp.Or(err, ValidReason(c.Reason), c.Cause.valid(), c.checkKRL(&k, withdrawer)); err != nil {
		return err
	}
	if !isName(c.Serial, maxSerial) || !c.NotAfter.inCalendar() {
		return invalid("a revocation needs the certificate's serial number and expiry")
	}
	revoked := Issued{Key: c.Key, Version: c.Version, Serial: c.Serial, NotAfter: c.NotAfter, Subject: c.Subject, KRL: c.KRL}
	if was := x.state.Issuers().Issued(c.Key, c.Serial); was != nil {
		revoked = *was
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	told := Event{Subject: ProvenSubject(revoked.ID()), SubjectID: string(k.ID), Version: revoked.Version, From: "revoked", To: "revoked", Reason: c.Reason}
	if !revoked.Revoked() {
		told.From, revoked.RevokedAt = "valid", cmp.Or(min(x.first, x.state.now), x.state.now)
	}
	if !revoked.Revoked() || c.Cause.Compromise() && (!revoked.Cause.Compromise() || revoked.Withdrawer != "") {
		revoked.Withdrawer = withdrawer
		revoked.Cause, revoked.Barrier, is.Revocations, is.RevokedAt = c.Cause, x.index, is.Revocations+1, x.state.now
		revoked.put(x.state)
		is.put(x)
	}
	told.Detail = "cause=" + string(revoked.Cause)
	if revoked.KRL != nil {
		told.Detail += " krl=" + quote(revoked.KRL.Summary)
	}
	x.emit(told)
	if revoked.Barrier == x.index && revoked.Template == "" && x.state.FeatureLevel() >= GenerationsLevel {
		x.stopCAsUnder(&revoked)
		x.replanSwitchesAfterRevocation()
	}
	return nil
}

// WithdrawIssued is RevokeIssued by whoever got the certificate. It takes no right: whoever has lost his grant can still report a theft.
type WithdrawIssued RevokeIssued

func (c WithdrawIssued) key() KeyName { return c.Key }

func (c WithdrawIssued) apply(x *execution) error {
	own := x.state.Issuers().Issued(c.Key, c.Serial)
	if x.alone && own == nil { // it was issued after the backup
		return RevokeIssued(c).revoke(x, x.entry.Actor)
	}
	if own == nil || own.By != x.entry.Actor || own.Template == "" {
		return refuse(CodeDenied, "you did not request certificate %s; revoking the certificates of others needs a grant of key.revoke-issued",
			clip(c.Serial))
	}
	if own.Cause.Compromise() || own.Revoked() && !c.Cause.Compromise() { // else anybody could fill the log with one certificate
		x.result.Barrier = own.Barrier
		return c.Cause.valid()
	}
	if n := x.state.barriers.Len(); n >= MaxBarriers/2 { // the rest is for officers
		return refuse(CodeLimit, "%d changes are still waiting to take effect on every node: wait for them", n)
	}
	return RevokeIssued(c).revoke(x, x.entry.Actor)
}

func (c WithdrawIssued) replay(r *restore) Taken { return RevokeIssued(c).replayAs(r, c) }

// RevokedAbove finds the lowest certificate in a chain that is revoked, or whose public key has ended with another certificate; nil if there is none.
func (is Issuers) RevokedAbove(c Chain) *Issued {
	for _, id := range c.Above {
		if above, has := is.state.issued.Get(id); has && (above.Revoked() || is.Banned(above, "") != nil) {
			return above
		}
	}
	return nil
}

// CompromisedAbove finds a certificate in a chain that a compromised version has signed; nil if there is none. The authority goes on issuing, because
// verifiers still take its certificates, and servers need them until there is another root.
func (is Issuers) CompromisedAbove(c Chain) *Issued {
	for _, id := range c.Above {
		above, has := is.state.issued.Get(id)
		if !has {
			continue
		}
		if k := is.state.KeyRecord(above.Key); k != nil {
			if v, _ := k.Version(above.Version); !v.CompromisedAt.IsZero() {
				return above
			}
		}
	}
	return nil
}

// Unexpired yields the certificates of all issuers that have not ended, revoked ones too: up to MaxIssued, and those of authorities.
func (is Issuers) Unexpired() iter.Seq[*Issued] {
	return func(yield func(*Issued) bool) {
		is.state.issued.Scan(func(_ string, c *Issued) bool { return !c.NotAfter.After(is.state.now) || yield(c) })
	}
}

// Distrusted reports whether an authority has an active key, and a revoked or compromised certificate in its chain.
func (is Issuers) Distrusted(key KeyName) bool {
	c, has := is.Signing(key)
	v, _ := is.state.KeyRecord(key).Version(c.Version)
	return has && v.State == StateActive && (c.CheckMayIssue(is.state) != nil || is.CompromisedAbove(c) != nil)
}
