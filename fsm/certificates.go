package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Kind is "certificate" or "token".
func (c Certificate) Kind() string {
	if c.Token != nil {
		return "token"
	}
	return "certificate"
}

func (c Certificate) subject() string { return c.Kind() + "/" + c.Serial }

// End is when it is no longer accepted, unless it is a token that somebody renews.
func (c Certificate) End() Time {
	if c.Token != nil {
		return c.Token.Expires
	}
	return c.NotAfter
}

// administers reports whether its holder can issue certificates at a time. A token cannot sign for one.
func (c Certificate) administers(at Time) bool {
	return c.Role == RoleAdministrator && c.Token == nil && c.valid(at)
}

// valid is at a log time. It is from when it was recorded on: a beginning that is later was written by a clock that was ahead, or the log's time is behind after an outage.
func (c Certificate) valid(at Time) bool {
	return c.RevokedAt == 0 && !at.After(c.End())
}

// RecordCertificate precedes the release of every client certificate. Its issuer has signed the warrant for it.
type RecordCertificate struct {
	Certificate Certificate       `cbor:"1,keyasint,omitzero"`
	Signature   warrant.Signature `cbor:"2,keyasint,omitzero"`
	Returning   bool              `cbor:"3,keyasint,omitempty"` // the issuer says that it is the same holder as before, see Identity
	// LongLife repeats the lifetime of a certificate that lasts longer than MaxCertificateLife, and is zero for all others.
	LongLife time.Duration `cbor:"4,keyasint,omitempty" level:"3"`
}

func (c RecordCertificate) holder(s *State) Actor {
	return ActorOf(s.cluster.ID, c.Certificate.Role, c.Certificate.Name)
}

// grows: with a new name. An administrator's gets a cluster out of trouble.
func (c RecordCertificate) grows(s *State) bool {
	_, known := s.identities.Get(c.holder(s))
	return !known && !c.urgent()
}

func (c RecordCertificate) apply(x *execution) error {
	if err := c.admit(x, nil); err != nil {
		return err
	}
	c.Certificate.record(x)
	return nil
}

// admit says why a certificate cannot be recorded, or a token with these terms.
func (c RecordCertificate) admit(x *execution, token *warrant.Terms) error {
	if err := c.warranted(x, token); err != nil {
		return err
	}
	extension, err := c.extension(token != nil)
	if err != nil {
		return err
	}
	if err := c.Certificate.recordable(x, x.state.now.Add(extension)); err != nil {
		return err
	}
	if err := c.checkHolder(x); err != nil {
		return err
	}
	if x.state.Compromises().Stolen(c.Certificate.Key) || token != nil && x.state.Compromises().Stolen(token.ClientKey) {
		return refuse(CodeState, "the client's key is recorded as compromised: generate another key")
	}
	// A certificate counts from when it is recorded, and an administrator's is recorded whatever the time in its request. So one that begins later would last longer than approvers read.
	if ahead := c.Certificate.NotBefore.After(x.state.now.Add(RequestHorizon)); ahead && !x.alone && x.state.Approvals().Rule(approveGrant).Quorum > 0 {
		return invalid("certificates need approval, and this one starts more than %s ahead of the cluster's time: "+
			"check the clocks of the client and the nodes (conclave status)", RequestHorizon)
	}
	return x.requireCredentialApprovals(token != nil || !c.renews(x), WhoOf(c.holder(x.state)).Alike)
}

// extension is by how much the certificate may outlast MaxCertificateLife.
func (c RecordCertificate) extension(token bool) (time.Duration, error) {
	switch life := warrant.LifeOf(c.Certificate.NotBefore.Time(), c.Certificate.NotAfter.Time()); {
	case c.LongLife == 0:
		return 0, nil
	case token || c.Certificate.Role != RoleUser:
		return 0, invalid("only a user's certificate can last longer than 398 days")
	case c.LongLife != life || life > MaxApplianceLife:
		return 0, invalid("the certificate lasts %s, its request says %s, and the limit is %s", life, c.LongLife, MaxApplianceLife)
	}
	return max(0, c.LongLife+clockGrace-MaxCertificateLife), nil
}

// renews reports whether the caller gets one more of his own, for no longer than the one that he calls with. That gives nobody anything.
func (c RecordCertificate) renews(x *execution) bool {
	with, _ := x.state.Certificate(x.entry.Credential)
	return c.holder(x.state) == x.entry.Actor && c.Certificate.NotAfter.Sub(c.Certificate.NotBefore) <= with.NotAfter.Sub(with.NotBefore)
}

// warranted: the issuer has signed for this certificate. Whoever proposes it, and whatever the leader says about its callers, counts for nothing. Only before the
// genesis, when no custodian could appoint anybody, the node that founded the cluster makes an administrator by itself.
func (c RecordCertificate) warranted(x *execution, token *warrant.Terms) error {
	if x.entry.Credential == (Credential{}) {
		if _, mastered := x.state.Master(); mastered {
			return refuse(CodeDenied, "a node can create administrators only before there is a master key; custodians now appoint them with: "+
				"conclave ceremony appoint")
		}
		return nil
	}
	issuer, _ := x.state.Certificate(x.entry.Credential)
	g := warrant.Warrant{
		Issuer: string(ActorOf(x.state.cluster.ID, issuer.Role, issuer.Name)), Request: string(x.entry.RequestID), Role: string(c.Certificate.Role), Name: c.Certificate.Name,
		Key: c.Certificate.Key, Life: c.Certificate.NotAfter.Sub(x.entry.RequestID.Second()), Returning: c.Returning, Token: token,
	}
	serial := g.Serial()
	switch {
	case issuer.Token != nil:
		return refuse(CodeDenied, "an API token cannot create tokens or certificates: call with a certificate")
	case !issuer.valid(x.state.now):
		return refuse(CodeDenied, "the issuer's own certificate was revoked, or expired on %s", stamp(issuer.NotAfter))
	case issuer.Role != RoleAdministrator && Actor(g.Issuer) != c.holder(x.state):
		return refuse(CodeDenied, "only a certificate of role %s can issue certificates for others", RoleAdministrator)
	case x.entry.Actor != Actor(g.Issuer) || sha256.Sum256(c.Signature.Key) != issuer.Key || !c.Signature.Signs(g):
		return refuse(CodeDenied, "%s has not signed the request for this certificate: issue it with this release's conclave or its Go client",
			clip(g.Issuer))
	case c.Certificate.Serial != hex.EncodeToString(serial[:]):
		return refuse(CodeDenied, "the issuer signed for serial %x, not for %s", serial, clip(c.Certificate.Serial))
	}
	return nil
}

// recordable says why a certificate cannot be recorded, if it is made at a time.
func (c Certificate) recordable(x *execution, made Time) error {
	if err := c.check(x, made); err != nil {
		return err
	}
	if x.state.certificates.Len() >= MaxCertificates && !x.forgetCertificates() {
		return refuse(CodeLimit, "%d certificates are valid or not yet valid, which is the limit", MaxCertificates)
	}
	if _, known := x.state.identities.Get(ActorOf(x.state.cluster.ID, c.Role, c.Name)); !known && x.state.identities.Len() >= MaxIdentities {
		return refuse(CodeLimit, "%d identities have had certificates, which is the limit: names are never reassigned", MaxIdentities)
	}
	return nil
}

// checkHolder keeps a name from passing to somebody else, and bounds what users can record without an administrator.
func (c RecordCertificate) checkHolder(x *execution) error {
	valid, id := false, c.holder(x.state)
	with, _ := x.state.Certificate(x.entry.Credential)
	renewed, revoked := 0, 0
	for _, have := range x.state.certificates.Values() {
		if x.state.now.After(have.NotAfter) {
			continue
		}
		valid = valid || have.RevokedAt == 0 && have.Role == c.Certificate.Role && have.Name == c.Certificate.Name
		switch {
		case have.origin() != with.origin():
		case have.RevokedAt == 0:
			renewed++
		default:
			revoked++
		}
	}
	if _, known := x.state.identities.Get(id); known && !valid && !c.Returning {
		return refuse(CodeExists, "%s %s was used before, and no longer has a valid certificate or token: "+
			"if the same holder is returning, pass --returning; otherwise choose another name, because keys and logs identify people by name",
			c.Certificate.Role, c.Certificate.Name)
	}
	if c.Certificate.Role != RoleAdministrator && x.entry.Actor == id && (renewed >= MaxRenewals || revoked >= 2*MaxRenewals) { // revoked ones count apart, so a holder who has revoked a thief's copies can still renew
		return refuse(CodeLimit, "%d valid certificates and %d revoked, unexpired ones derive from the one that an administrator issued to %s "+
			"as %s, and the limit is %d: ask an administrator to issue a new one (conclave client-cert issue), which resets the count",
			renewed, revoked, c.Certificate.Name, with.origin(), MaxRenewals)
	}
	return nil
}

// origin is the serial of the certificate that somebody else issued, from which its holder renewed this one.
func (c Certificate) origin() string { return cmp.Or(c.Origin, c.Serial) }

// forgetCertificates makes room. A certificate that is not recorded is nobody's, and an expired or revoked one already is; the
// log keeps what became of it. While a revocation is not in force everywhere it stays, so that whoever asks for it again waits too. An administrator's stays until its
// end: its warrant has no age (see urgent), and what keeps that from being used again is the serial number. This runs only at the limit, because a look at all of them costs more
// than an entry should.
func (x *execution) forgetCertificates() bool {
	before := x.state.certificates.Len()
	var approvers map[string]*Certificate
	if x.state.FeatureLevel() >= reappointmentLevel {
		approvers = x.state.Approvals().approverRecords().latest
	}
	for _, c := range x.state.certificates.Values() {
		if last := approvers[c.origin()]; last != nil && last.Serial == c.Serial {
			continue // it says whether custodians can reappoint its holder
		}
		if c.NotAfter.Before(x.state.now) || c.RevokedAt != 0 && c.Role != RoleAdministrator && x.state.Barriers().Done(c.RevokedAt) {
			x.state.certificates.Delete(c.Serial)
			x.state.credentialUses.Delete(c.Serial)
		}
	}
	return x.state.certificates.Len() < before
}

func (c Certificate) check(x *execution, made Time) error {
	if !isLowerHex(c.Serial) || len(c.Serial) > maxSerial {
		return invalid("serial %q is not lower-case hex of at most %d digits", clip(c.Serial), maxSerial)
	}
	if c.Token != nil {
		return invalid("a certificate cannot have the settings of an API token")
	}
	if c.Key == (Fingerprint{}) {
		return invalid("certificate %s has no public key, so nobody could use it", c.Serial)
	}
	if !slices.Contains(ClientRoles(), c.Role) {
		return invalid("role %q is unknown: a certificate is for an administrator, an auditor or a user", clip(string(c.Role)))
	}
	if err := ValidPersonName(c.Name); err != nil {
		return err
	}
	if !c.NotAfter.After(c.NotBefore) || !c.NotAfter.After(x.state.now) || c.NotAfter.After(made.Add(MaxCertificateLife)) {
		return invalid("a certificate from %s to %s does not expire within 398 days of now, %s",
			stamp(c.NotBefore), stamp(c.NotAfter), stamp(made))
	}
	if _, taken := x.state.certificates.Get(c.Serial); taken {
		return refuse(CodeExists, "certificate %s is already recorded", c.Serial)
	}
	return nil
}

// ClientRoles are those of issued certificates.
func ClientRoles() []Role { return []Role{RoleAdministrator, RoleAuditor, RoleUser} }

func (c Certificate) record(x *execution) { c.recordWithOrigin(x, "") }

// recordWithOrigin records a certificate as a renewal of origin. If origin is empty, it is a renewal only if its holder is the caller.
func (c Certificate) recordWithOrigin(x *execution, origin string) {
	id := ActorOf(x.state.cluster.ID, c.Role, c.Name)
	c.IssuedAt, c.RevokedAt, c.Reason, c.By, c.With = x.index, 0, "", x.entry.Actor, x.entry.Credential.Serial
	c.Origin, c.Addresses = origin, nil
	if before, known := x.state.Certificate(x.entry.Credential); known && c.By == id && c.Token == nil && origin == "" {
		c.By, c.Origin = before.By, before.origin()
	}
	x.state.certificates.Set(c.Serial, &c)
	if _, known := x.state.identities.Get(id); !known {
		x.state.identities.Set(id, &Identity{ID: id, Since: x.index})
	}
	action, more := Action("certificate.issue"), " key=sha256:"+c.Key.String()
	if c.Token != nil {
		action, more = "token.create", c.Token.detail()
	}
	x.emit(Event{
		Action: action, Subject: c.subject(), SubjectID: c.Serial, To: "valid",
		Detail: "role=" + string(c.Role) + " name=" + c.Name + " not_after=" + stamp(c.NotAfter) + more,
	})
}

// RevokeCertificates takes a role away: every certificate and token recorded so far for Role and Name, or only Serial. With Except somebody ends the copies of a certificate that others may have
// renewed.
type RevokeCertificates struct {
	Role   Role   `cbor:"1,keyasint,omitempty"`
	Name   string `cbor:"2,keyasint,omitempty"`
	Serial string `cbor:"3,keyasint,omitempty"` // empty: all
	Reason string `cbor:"4,keyasint,omitempty"`
	Except string `cbor:"5,keyasint,omitempty"` // serial of the one that stays
}

func (c RevokeCertificates) holder(s *State) Actor { return ActorOf(s.cluster.ID, c.Role, c.Name) }

// apply takes a role away. Certificates that are revoked already stay as they are; if nothing else is left to
// do, the result names the barrier of the revocation that did it, so that whoever asks again waits for it too.
func (c RevokeCertificates) apply(x *execution) error {
	named, err := c.named(x)
	if err != nil {
		return err
	}
	good := slices.DeleteFunc(slices.Clone(named), func(c Certificate) bool { return c.RevokedAt != 0 })
	if len(good) == 0 {
		for _, cert := range named {
			x.result.Barrier = max(x.result.Barrier, cert.RevokedAt)
		}
		return nil
	}
	if err := x.keepAdministrator(good); err != nil {
		return err
	}
	if err := x.roomForBarrier(); err != nil {
		return err
	}
	x.restrict(good[0].subject())
	x.revoke(good, c.Reason)
	return nil
}

func (c RevokeCertificates) replay(r *restore) Taken { return r.repeat(clusterSubject, c) }

func (c Certificate) revoke(x *execution, reason string) {
	c.RevokedAt, c.Reason = x.index, reason
	x.state.certificates.Set(c.Serial, &c)
	x.emit(Event{
		Action: Action(c.Kind() + ".revoke"), Subject: c.subject(), SubjectID: c.Serial, From: "valid", To: "revoked",
		Reason: reason, Detail: holderDetail(c.Role, c.Name),
	})
	if c.Role == RoleAdministrator {
		x.endTokensOf(c)
	}
}

func holderDetail(role Role, name string) string { return "role=" + string(role) + " name=" + name }

// endTokensOf ends what a dismissed administrator could still let machines join with: what he made with that certificate, and the rest when it was his last.
func (x *execution) endTokensOf(dismissed Certificate) {
	stays := slices.ContainsFunc(x.state.certificates.Values(), func(c *Certificate) bool {
		return c.Role == dismissed.Role && c.Name == dismissed.Name && c.valid(x.state.now)
	})
	for _, t := range x.state.tokens.Values() {
		if t.UsedBy == nil && (t.With == dismissed.Serial || !stays && t.By == ActorOf(x.state.cluster.ID, dismissed.Role, dismissed.Name)) {
			x.state.deleteToken(t.ID)
			x.emit(Event{Action: "node.token-expire", Subject: nodeSubject(t.Node), SubjectID: t.ID, Reason: "the certificate of whoever made it was revoked"})
		}
	}
}

func (c RevokeCertificates) named(x *execution) ([]Certificate, error) {
	if err := ValidReason(c.Reason); err != nil {
		return nil, err
	}
	if c.Serial == "" && (c.Role == "" || c.Name == "") {
		return nil, invalid("select certificates by role and name, or by serial")
	}
	if err := x.mayTouch(c.Serial); err != nil {
		return nil, err
	}
	var named []Certificate
	for _, cert := range x.state.certificates.Values() {
		if c.Except != "" && cert.Token != nil && cert.Role != RoleAdministrator {
			continue // only administrators make tokens, so the thief of this holder's key has made none
		}
		if cert.Serial != c.Except && (c.Serial == "" || cert.Serial == c.Serial) && (c.Role == "" || cert.Role == c.Role) && (c.Name == "" || cert.Name == c.Name) {
			named = append(named, *cert)
		}
	}
	if len(named) == 0 && c.Except == "" {
		return nil, refuse(CodeNotFound, "no certificate of role %q, name %q, serial %q", clip(string(c.Role)), clip(c.Name), clip(c.Serial))
	}
	return named, nil
}

// AdministratorsUntil is when the last valid certificate of an administrator ends; zero if none is valid at a time.
func (s *State) AdministratorsUntil(now Time) (last Time) {
	for _, c := range s.certificates.Values() {
		if c.administers(now) && c.NotAfter.After(last) {
			last = c.NotAfter
		}
	}
	return last
}

// keepAdministrator: without one valid administrator nobody could ever issue another.
func (x *execution) keepAdministrator(revoked []Certificate) error {
	lost := 0
	for _, c := range revoked {
		if c.administers(x.state.now) {
			lost++
		}
	}
	if lost == 0 || x.alone { // custodians appoint another
		return nil
	}
	for _, c := range x.state.certificates.Values() {
		if c.administers(x.state.now) {
			lost--
		}
	}
	if lost >= 0 {
		return refuse(CodeDenied, "this would leave no valid administrator: "+
			"issue another certificate first (conclave client-cert issue)")
	}
	return nil
}

func (c RecordCertificate) urgent() bool { return c.Certificate.Role == RoleAdministrator }
