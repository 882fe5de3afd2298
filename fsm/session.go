package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Limits of sessions.
const (
	// MaxSessionLife is short because the cluster does not hear whom a provider has dismissed.
	MaxSessionLife = 24 * time.Hour
	// MaxSessionRenewal bounds Provider.RenewableFor, as MaxForeignLife bounds the word of an external CA.
	MaxSessionRenewal = MaxForeignLife
	// MaxSessionGroups of one session: each decision looks through them.
	MaxSessionGroups = 256

	// MaxProviderKeys is the size of a fixed key set, in bytes: some twenty RSA keys.
	MaxProviderKeys = 12 << 10
	// MaxProviderSecret is the size of a client secret or a discovery token, in bytes.
	MaxProviderSecret = 4 << 10

	maxGroupsDetail = 40 << 10 // bytes of a session's groups in its event, which must fit maxEvent
	sealingRoom     = 256      // what encryption adds to a secret

	maxSessions    = 20_000 // they stand among the certificates, and must leave room for those
	maxOwnSessions = 512    // of one identity: the pods of a large service, each with an old one and a new one
)

// Provider is an OpenID Connect issuer, or another one of JWTs with discovery. It is a ForeignAuthority whose people show a token instead of a certificate.
// Certificates are then those by which its TLS server is known (none: the system's), and MaxLife is how long a session lasts.
type Provider struct {
	Issuer   string   `cbor:"1,keyasint,omitempty"` // https URL; it never changes
	Audience string   `cbor:"2,keyasint,omitempty"` // that tokens must name; the client id for people who log in
	Scopes   []string `cbor:"3,keyasint,omitempty"` // that a login asks for beside openid

	// Claims are named by paths with slashes between, such as kubernetes.io/serviceaccount/uid.
	SubjectClaim  string  `cbor:"4,keyasint,omitempty"` // that is never given to another person; see bindByName
	IdentityClaim string  `cbor:"5,keyasint,omitempty"` // by which grants and logs call him
	GroupsClaim   string  `cbor:"6,keyasint,omitempty"`
	Require       []Label `cbor:"7,keyasint,omitempty"` // claims that must have these values, sorted

	// A token with one of these values has shown a second factor.
	FactorAMR []string `cbor:"8,keyasint,omitempty"`
	FactorACR []string `cbor:"9,keyasint,omitempty"`

	// Parties are the clients beside Audience that the claim azp may name.
	Parties []string `cbor:"10,keyasint,omitempty" level:"2"`
	// TrustEmail accepts an address from a token that does not say whether it was verified.
	TrustEmail bool `cbor:"11,keyasint,omitempty" level:"2"`
	// RedirectURI is the loopback address to which a browser returns after conclave login.
	RedirectURI string `cbor:"12,keyasint,omitempty" level:"2"`

	// The signing keys come from discovery, unless one of these is set.
	JWKSURL string `cbor:"13,keyasint,omitempty" level:"2"`
	JWKS    []byte `cbor:"14,keyasint,omitempty" level:"2"` // a JSON Web Key Set (RFC 7517), which only the nodes parse

	// These are encrypted under FactorKey, so that no log, disk or backup has them in clear.
	ClientSecret   []byte `cbor:"15,keyasint,omitempty" level:"2"`
	DiscoveryToken []byte `cbor:"16,keyasint,omitempty" level:"2"` // a bearer token for discovery and for the keys

	// Userinfo has the node ask the provider's userinfo endpoint for claims that a token lacks.
	Userinfo bool `cbor:"50,keyasint,omitempty" level:"3"`
	// RenewableFor is how long after its login a session can be renewed, each time by MaxLife. Zero: it cannot.
	RenewableFor time.Duration `cbor:"40,keyasint,omitempty" level:"3"`
}

// detail tells the log of the settings of feature level 2 that decide whose tokens count.
func (p *Provider) detail() (text string) {
	if len(p.Parties) > 0 {
		text += " parties=" + quotedList(p.Parties)
	}
	if p.TrustEmail {
		text += " trust_email=true"
	}
	if p.Userinfo {
		text += " userinfo=true"
	}
	if p.JWKSURL != "" {
		text += " jwks_url=" + Quoted(p.JWKSURL)
	}
	if len(p.JWKS) > 0 {
		text += fmt.Sprintf(" jwks=sha256:%x", sha256.Sum256(p.JWKS))
	}
	if p.RenewableFor != 0 {
		text += " renewable_for=" + p.RenewableFor.String()
	}
	return text
}

func (p *Provider) check(life time.Duration) error {
	texts := slices.Concat(p.Scopes, p.FactorAMR, p.FactorACR, []string{p.Issuer, p.Audience, p.SubjectClaim, p.IdentityClaim, cmp.Or(p.GroupsClaim, "none")})
	for _, claim := range p.Require {
		texts = append(texts, claim.Name, claim.Value)
	}
	texts = append(texts, p.Parties...)
	if len(texts) > 64 || slices.Contains(texts, "") {
		return invalid("a provider needs an issuer, an audience, and claims for subject and identity; " +
			"it may have at most 64 values in total, none of them empty")
	}
	for _, text := range append(texts, p.RedirectURI, p.JWKSURL) {
		if err := validText("a setting of the provider", text, maxTemplate); err != nil {
			return err
		}
	}
	if life < time.Minute || life > MaxSessionLife {
		return invalid("a session must last one minute to %s, not %s, because the cluster does not see when the provider disables a user",
			MaxSessionLife, life)
	}
	if p.RenewableFor != 0 && (p.RenewableFor <= life || p.RenewableFor > MaxSessionRenewal) {
		return invalid("the limit for renewing a session must be longer than the session's lifetime (%s) and at most 31 days, not %s",
			life, p.RenewableFor)
	}
	if len(p.JWKS) > 0 && (p.JWKSURL != "" || len(p.DiscoveryToken) > 0) {
		return invalid("a provider with a fixed key set fetches no keys, so it cannot have an address or a token for that")
	}
	return cmp.Or(
		validSize("the key set", p.JWKS, 0, MaxProviderKeys),
		validSize("the list of authorized parties", []byte(quotedList(p.Parties)), 0, MaxValue),
		validSize("the encrypted client secret", p.ClientSecret, 0, MaxProviderSecret+sealingRoom),
		validSize("the encrypted discovery token", p.DiscoveryToken, 0, MaxProviderSecret+sealingRoom),
	)
}

// Session is what an API token has that came of a login.
type Session struct {
	Vouched     uint64      `cbor:"1,keyasint,omitempty"` // ForeignAuthority.Since at the login
	Groups      []string    `cbor:"2,keyasint,omitempty"` // as the provider said at the login, sorted
	FactorUntil Time        `cbor:"3,keyasint,omitempty"`
	Signer      Fingerprint `cbor:"4,keyasint,omitzero"`  // the provider's key that signed for the login
	ShutOut     bool        `cbor:"5,keyasint,omitempty"` // its holder was denied, or its provider changed or removed: see makeRoom

	// GroupsUnknown: the token lacked the groups claim. A user can often cause that by omitting a scope, so the
	// session gets the deny rules of all the provider's groups, and the grants of none.
	GroupsUnknown bool `cbor:"6,keyasint,omitempty" level:"2"`
}

// UnknownGroups says why a login with GroupsUnknown is refused below ScopedDenyLevel.
func (a *ForeignAuthority) UnknownGroups() string {
	return fmt.Sprintf("the provider's token did not list your groups in the claim %s, and a deny names a group of %s: "+
		"ask an administrator to put you in any group at the provider, or to remove that deny; then log in again", a.Provider.GroupsClaim, a.Name)
}

// Session is zero unless the credential is one.
func (c Certificate) Session() Session {
	if c.Token == nil {
		return Session{}
	}
	return c.Token.Session
}

// person ties a provider's subject to an identity for ever. Whoever gets his name later is another identity, and he stays the same under another name.
type person struct {
	Subject string `cbor:"1,keyasint,omitempty"` // the provider's name, and the hash of the claim
	ID      Actor  `cbor:"2,keyasint,omitempty"`
}

func subjectKey(provider, claim string) string {
	return fmt.Sprintf("%s/%x", provider, sha256.Sum256([]byte(claim)))
}

// OpenSession is a node's word that it has verified a provider's token. The caller has made the secret of the session.
type OpenSession struct {
	Provider string      `cbor:"1,keyasint,omitempty"`
	Subject  string      `cbor:"2,keyasint,omitempty"`
	Name     string      `cbor:"3,keyasint,omitempty"`
	Key      Fingerprint `cbor:"4,keyasint,omitzero"` // hash of the secret, as of an API token
	Session  Session     `cbor:"5,keyasint,omitzero"`

	// Omitted counts the token's groups that no grant could name, for the log.
	Omitted uint32 `cbor:"6,keyasint,omitempty" level:"2"`
}

func (OpenSession) by(s *State, from NodeID) bool { return s.enrolled(from) }

// Serial is the id of the session, so a repeated login is the same one.
func (c OpenSession) Serial() string {
	sum := sha256.Sum256(domain("session").bytes(c.Key[:]))
	return hex.EncodeToString(sum[:16])
}

func (c OpenSession) apply(x *execution) error {
	if x.alone {
		who, _ := c.person(x.state)
		c.remember(x, who)
		x.emit(Event{Subject: identitySubject(who.ID), Detail: "subject=" + quote(c.Subject)})
		return nil
	}
	a := x.state.Foreign().Authority(c.Provider)
	if a == nil || a.Provider == nil || a.Since != c.Session.Vouched {
		return refuse(CodeConflict, "provider %s was changed or removed in the meantime: log in again", clip(c.Provider))
	}
	if err := cmp.Or(a.Stands(), c.check(x.state)); err != nil {
		return err
	}
	if x.state.Compromises().Stolen(c.Session.Signer) {
		return refuse(CodeDenied, "provider %s signs with a key that is recorded as compromised: it needs a new key", a.Name)
	}
	deniesGroup := func(g *Grant) bool { return g.Deny && g.Who.IsGroup() && g.Who.Authority() == a.Name }
	if c.Session.GroupsUnknown && x.state.FeatureLevel() < ScopedDenyLevel && len(x.state.Access().naming(deniesGroup)) > 0 {
		return refuse(CodeDenied, "%s", a.UnknownGroups())
	}
	who, known := c.person(x.state)
	d, denied := x.state.Foreign().denies(a, strings.TrimPrefix(who.ID.Name(), a.Name+"/"))
	if !denied && x.state.Access().Identity(c.actor(x.state)) == nil { // he has a new name, which is nobody else's
		d, denied = x.state.Foreign().denies(a, c.Name)
	}
	if denied {
		return refuse(CodeDenied, "%s was denied at index %d; ask an administrator", WhoOf(who.ID), d.Index)
	}
	if deny := c.stray(x.state); known && deny != nil {
		return refuse(CodeDenied, "deny %s names your new address, but the cluster knows you as %s: "+
			"an administrator must remove it and add it again for that name", deny.ID(), WhoOf(who.ID))
	}
	if had := x.state.CertificateRecord(c.Serial()); had != nil {
		if had.Name != who.ID.Name() || !had.valid(x.state.now) {
			return refuse(CodeExists, "this secret was used for another session: log in again")
		}
		return nil
	}
	if err := c.makeRoom(x, who.ID, known); err != nil {
		return err
	}
	if x.gives(); !known {
		x.command = must(EncodeCommand(OpenSession{Provider: c.Provider, Subject: c.Subject, Name: c.Name}))
	}
	c.remember(x, who)
	end := x.state.now.Add(a.MaxLife)
	limit := x.state.now.Add(max(a.MaxLife, a.Provider.RenewableFor))
	c.Session.FactorUntil = min(c.Session.FactorUntil, x.state.now.Add(FactorLife))
	session := Certificate{
		Credential: Credential{Serial: c.Serial(), Key: c.Key, NotAfter: limit},
		Role:       RoleForeign, Name: who.ID.Name(), NotBefore: x.state.now, IssuedAt: x.index, By: who.ID,
		Token: &Token{Terms: warrant.Terms{TTL: a.MaxLife}, Expires: end, Session: c.Session},
	}
	x.state.certificates.Set(session.Serial, &session)
	detail := fmt.Sprintf("name=%s subject=%s groups=%s factor=%t not_after=%s",
		Quoted(session.Name), quote(c.Subject), quotedList(c.Session.Groups), c.Session.FactorUntil.After(x.state.now), end)
	if limit != end {
		detail += fmt.Sprintf(" renewable_until=%s", limit)
	}
	if c.Omitted > 0 {
		detail += fmt.Sprintf(" omitted_groups=%d", c.Omitted)
	}
	x.emit(Event{Subject: session.subject(), SubjectID: session.Serial, To: "valid", Detail: detail})
	return nil
}

// replay repeats a first login, which ties the name to its person. No session comes back.
func (c OpenSession) replay(r *restore) Taken {
	if _, known := c.person(r.state); known || r.state.Foreign().Authority(c.Provider) == nil {
		return Taken{}
	}
	return r.repeat(foreignSubject(c.Provider), c)
}

// remember ties a subject to its identity. A restore repeats that of a first login, or the name could go to another person, with its grants and without its denials.
func (c OpenSession) remember(x *execution, who person) {
	identity := Identity{ID: who.ID, Since: x.index, Groups: c.Session.Groups, Called: c.Name}
	identity.GroupsUnknown = c.Session.GroupsUnknown && x.state.FeatureLevel() >= ScopedDenyLevel
	if was := x.state.Access().Identity(who.ID); was != nil {
		identity.Since = was.Since
	}
	x.state.people.Set(who.Subject, &who)
	x.state.identities.Set(who.ID, &identity)
}

// stray finds a deny that was written for the name before anybody had logged in with it. It would miss somebody who is known by an older one.
func (c OpenSession) stray(s *State) *Grant {
	name := WhoOf(c.actor(s))
	if s.Access().Identity(c.actor(s)) != nil {
		return nil
	}
	return append(s.Access().naming(func(g *Grant) bool {
		return g.Deny && (g.Who.includes(s, name, Credential{}) || s.cluster.matchesAlike() && g.Who.Alike(name))
	}), nil)[0]
}

// actor is the identity that has the name, if no other person had it before.
func (c OpenSession) actor(s *State) Actor {
	return ActorOf(s.cluster.ID, RoleForeign, c.Provider+"/"+c.Name)
}

// spelled is a name as logins have it: a mail address has no capitals.
func (a *ForeignAuthority) spelled(name string) string {
	if a.Provider.IdentityClaim == "email" {
		return LowercaseMailAddress(name)
	}
	return name
}

// Resolve finds the identity that a name means to a provider's administrator, who knows people by their present names. ErrInvalid: it fits several; the first of a name is NAME~1.
func (f Foreign) Resolve(w Who) (Who, error) {
	a := f.Authority(w.Authority())
	if a == nil || a.Provider == nil || w.IsGroup() {
		return w, nil
	}
	var all []Who
	names := f.meant(a, string(w), func(a, b string) bool { return a == b })
	for _, name := range names {
		if one := Who(a.Name + "/" + name); f.state.Access().Identity(one.Actor(f.state.cluster.ID)) != nil {
			all = append(all, one)
		}
	}
	if len(all) > 1 {
		return w, invalid("%s matches several people: %s. Write one of these, or %s~1 for the first holder of that name; "+
			"conclave token list shows their sessions", w, joined(all), w)
	}
	return append(all, Who(a.Name+"/"+names[0]))[0], nil
}

// meant lists whom a name means to a provider's administrator: the identity that has it, and those whom the provider called so at their last login.
func (f Foreign) meant(a *ForeignAuthority, name string, same func(a, b string) bool) []string {
	prefix := a.Name + "/"
	name, first := strings.CutSuffix(a.spelled(strings.TrimPrefix(name, prefix)), "~1")
	all := []string{name}
	for _, known := range f.state.identities.Values() {
		if other, its := strings.CutPrefix(known.ID.Name(), prefix); its && !first && same(known.Called, name) && !same(other, name) {
			all = append(all, other)
		}
	}
	return all
}

func (c OpenSession) check(s *State) error {
	if err := s.Foreign().checkLoginName(c.Name); err != nil {
		return invalid("the provider calls you %q, which is not a valid name: %s", clip(c.Name), err)
	}
	for _, group := range c.Session.Groups {
		if err := s.Foreign().CheckGroupName(group); err != nil {
			return invalid("the group %q does not have a valid name: %s", clip(group), err)
		}
	}
	switch groups := c.Session.Groups; {
	case len(groups) > MaxSessionGroups || len(quotedList(groups)) > maxGroupsDetail:
		return invalid("the provider lists %d groups, and a session may have at most %d, of %d bytes in total: "+
			"configure it to send only the groups for this application", len(groups), MaxSessionGroups, maxGroupsDetail)
	case c.Key == Fingerprint{} || c.Subject == "":
		return invalid("a session needs a subject and the hash of a secret")
	}
	return validText("the subject", c.Subject, maxActor)
}

// person finds who logs in. A newcomer whose name was somebody else's is NAME~2, and has none of that one's rights.
func (c OpenSession) person(s *State) (_ person, known bool) {
	subject := subjectKey(c.Provider, c.Subject)
	if p, known := s.people.Get(subject); known {
		return *p, true
	}
	first := c.actor(s)
	for id, n := first, 2; ; id, n = Actor(fmt.Sprintf("%s~%d", first, n)), n+1 {
		if _, taken := s.identities.Get(id); !taken {
			return person{subject, id}, false
		}
	}
}

// makeRoom forgets the sessions that have expired, unless there are too many others. A revoked one counts until then, so nobody fills the log by logging in and out.
// Those that an administrator's order or the report of a theft has shut out do not count, or a thief would keep the rightful holder out. They stay while there is room.
func (c OpenSession) makeRoom(x *execution, id Actor, known bool) error {
	var forgotten, shutOut []string
	all, own := 0, 0
	for _, t := range x.state.certificates.Values() {
		switch {
		case t.Role != RoleForeign:
		case x.state.now.After(t.End()):
			forgotten = append(forgotten, t.Serial)
		case t.Session().ShutOut || x.state.Compromises().Stolen(t.Session().Signer):
			shutOut = append(shutOut, t.Serial)
		case t.Name == id.Name():
			own++
			fallthrough
		default:
			all++
		}
	}
	if all+len(shutOut) >= maxSessions {
		forgotten = append(forgotten, shutOut...)
	}
	switch {
	case own >= maxOwnSessions || all >= maxSessions || x.state.certificates.Len()-len(forgotten) >= MaxCertificates:
		return refuse(CodeLimit, "%d sessions of yours and %d in total have not expired yet, which is the limit: "+
			"reuse a session instead of logging in for each call; if an attacker opened them, an administrator can clear them with conclave "+
			"provider deny, followed by the same command with --undo", own, all)
	case !known && x.state.identities.Len() >= MaxIdentities*4/5: // the rest is for those whom administrators name
		return refuse(CodeLimit, "%d identities are known, which is the limit: names are never reassigned", x.state.identities.Len())
	}
	for _, serial := range forgotten {
		x.state.certificates.Delete(serial)
	}
	return nil
}

// endSessions revokes those of a provider, or of one of its identities. They stay ended when he is accepted again.
func (x *execution) endSessions(provider, identity, why string) {
	for _, t := range x.state.certificates.Values() {
		name, of := strings.CutPrefix(t.Name, provider+"/")
		if !of || t.Role != RoleForeign || t.Token == nil || t.Session().ShutOut || identity != "" && !x.state.cluster.sameForeign(name, identity) {
			continue
		}
		session, token := *t, *t.Token
		session.Token, token.Session.ShutOut = &token, true
		if session.valid(x.state.now) {
			session.revoke(x, why)
		} else {
			x.state.certificates.Set(session.Serial, &session)
		}
	}
}
