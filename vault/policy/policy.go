package policy

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

var (
	// ErrUnauthenticated: the credential is not one that the cluster knows and still honours.
	ErrUnauthenticated = errors.New("the credential is not accepted")
	// ErrRevoked is ErrUnauthenticated for a genuine credential that was revoked or denied, or whose key is compromised.
	ErrRevoked = fmt.Errorf("%w", ErrUnauthenticated)
	// ErrReconnect: a foreign authority's rule was recorded or replaced since the connection was made. Who calls is found out at its beginning only.
	ErrReconnect = errors.New("the trusted CAs have changed since this connection was made: connect again")
	// ErrDenied: the caller is known and may not. One text for "absent" and "forbidden", so that a stranger learns nothing.
	ErrDenied = errors.New("not permitted, or there is no such object")
	// ErrNotUser is ErrDenied where a grant, or the key's label users, would have to name the caller.
	ErrNotUser = fmt.Errorf("%w", ErrDenied)
	// ErrRole is ErrDenied for want of a role.
	ErrRole = fmt.Errorf("%w", ErrDenied)
)

// Principal is who calls, as the door proved it through which the call came.
type Principal struct {
	// ID belongs to one identity for ever. Names are only shown.
	ID fsm.Actor `json:"id"`
	// Credential is what was shown.
	fsm.Credential
	// Groups are those that whoever vouches for the identity put it into; none for the cluster's own certificates.
	Groups Names `json:"groups,omitempty"`
	// Factors are the ways in which the caller proved who he is, such as FactorCertificate.
	Factors Names `json:"factors,omitempty"`
	// Vouched is the index of the rule by which a foreign authority vouches for the identity; 0: none does.
	Vouched uint64 `json:"vouched,omitempty"`
	// Above are the fingerprints of the keys of the authorities between him and that rule, the rule's own included.
	Above Names `json:"above,omitempty"`
	// Call is from where and when he calls. All the rest is the same for each of his calls.
	Call Call `json:"call,omitzero"`
}

// Shown is what a log calls the credential: a certificate's serial number, or the fingerprint of a key without one.
func (p Principal) Shown() string {
	if p.Serial == "" && p.Key != (fsm.Fingerprint{}) {
		return "sha256:" + p.Key.String()
	}
	return p.Serial
}

// FactorCertificate is the key of a certificate that is recorded, or that a trusted authority vouches for, or of a custodian.
const FactorCertificate = "certificate"

// FactorToken is the secret of an API token.
const FactorToken = "token"

// ByToken reports whether the credential is an API token, or the session of a login.
func (p Principal) ByToken() bool { return p.Factors.Has(FactorToken) }

// FactorSecond is what the usage log adds for a caller who has shown a second factor.
const FactorSecond = "second-factor"

// SecondFactor reports whether he has shown one lately, with this credential.
func (p Principal) SecondFactor(s *fsm.State) bool {
	return s.Factors().Until(p.ID, p.Credential).After(cmp.Or(p.Call.At, s.Time()))
}

// Asks is the question whether he may do something.
func (p Principal) Asks(s *fsm.State, d *fsm.Deed, on fsm.Resource) Question {
	return Question{ID: p.ID, Groups: p.GroupsIn(s), Call: p.Call, Factor: p.SecondFactor(s), Deed: d, On: on}
}

// Names is a set of names in one text, sorted, a line for each: permissions are remembered by whom they are for, so a Principal can be compared.
type Names string

// NamesOf joins sorted names.
func NamesOf(sorted []string) Names { return Names(strings.Join(sorted, "\n")) }

// Has reports whether a name is among them.
func (n Names) Has(name string) bool {
	if string(n) == name { // most callers have one factor, and every decision asks for it
		return true
	}
	for one := range strings.SplitSeq(string(n), "\n") {
		if one == name {
			return true
		}
	}
	return false
}

// Authorize is the one question about rights: may p do a to what it concerns? It answers from one state: an entry node, the leader and the guard each ask
// with theirs.
func Authorize(s *fsm.State, p Principal, a fsm.Action, on fsm.Resource) error {
	_, err := Decide(s, p, a, on)
	return err
}

// Decide is Authorize for whoever remembers answers. A conditional one holds for this call only.
func Decide(s *fsm.State, p Principal, a fsm.Action, on fsm.Resource) (conditional bool, err error) {
	role, err := identify(s, p)
	if err != nil {
		return false, err
	}
	if on.Key != nil {
		on.Name = on.Key.Name
	}
	return p.decide(s, role, requiredRight(s, p, a, on), on, nil)
}

// Readable returns Authorize's answer to whether p may read a key, for a caller who goes through many keys of one state. Each key is
// decided by itself. Only the caller's identity, groups and grants are looked up once.
func Readable(s *fsm.State, p Principal) func(*fsm.Key) bool {
	role, err := identify(s, p)
	if err != nil {
		return func(*fsm.Key) bool { return false }
	}
	perhaps, q := Sieve(s, p, fsm.ReadKey), p.Asks(s, fsm.ReadKey.Deed(), fsm.Resource{})
	q.lookUpHolder(s)
	return func(k *fsm.Key) bool {
		if !perhaps(k) {
			return false
		}
		_, err := p.decide(s, role, q.Deed, fsm.Resource{Name: k.Name, Key: k}, &q)
		return err == nil
	}
}

// decide is Decide for a caller who has been identified. q is their question if it has been built already, and is overwritten.
func (p *Principal) decide(s *fsm.State, role fsm.Role, d *fsm.Deed, on fsm.Resource, q *Question) (conditional bool, _ error) {
	switch {
	case p.ByToken() && d.Has(fsm.Admits):
		return false, fmt.Errorf("%w: an API token cannot give anyone access; call with a certificate", ErrDenied)
	case on.Name.Own() && (d.Who == fsm.Administrators || d.Who == fsm.KeyUsers):
		return false, fmt.Errorf("%w: keys below %s are the cluster's own, and only its nodes use and change them", ErrDenied, fsm.OwnKeys)
	case d.Writes() && on.Name != "" && !reaches(s, *p, on): // also where it takes no right, as withdrawing a certificate
		return false, refusal(d, on)
	case !d.Grantable() && permitted(d, role, *p, on):
		return false, nil
	case !d.Grantable() || !reaches(s, *p, on):
		return false, refusal(d, on)
	}
	if q == nil {
		q = new(p.Asks(s, d, on))
	}
	for q.On = on; ; q.On.Scopes = q.On.Scopes[1:] { // a change of several grants takes the right to each
		answer := q.Ask(s, nil)
		switch conditional = conditional || answer.Conditional; {
		case answer.denied != nil:
			return false, fmt.Errorf("%w: deny %s forbids it (%s)%s",
				ErrNotUser, answer.denied.ID(), answer.denied.Rule, q.ExplainUnknownGroups(answer.denied))
		case !answer.Allowed && answer.wantsFactor:
			return false, fmt.Errorf("%w: your grant needs a second factor: %s", ErrDenied, fsm.ShowFactor)
		case !answer.Allowed:
			if why := ExplainNameCollision(s, p.ID); why != "" {
				return false, fmt.Errorf("%w: %s", refusal(d, on), why)
			}
			return false, refusal(d, on)
		}
		if len(q.On.Scopes) < 2 {
			break
		}
	}
	if on.Into != "" && keptOut(s, *p, d, on) {
		return false, fmt.Errorf("%w: a deny rule prevents you from creating this key in class %s, or from moving it there", ErrRole, on.Into)
	}
	if len(on.Governed) > 0 && Authorize(s, *p, fsm.ActionGrant, fsm.Resource{Scopes: on.Governed}) != nil {
		return false, fmt.Errorf("%w: a deny rule names the key's class, and only a caller who may remove that rule can move a key out "+
			"of the class", ErrRole)
	}
	also := on.Also
	on.Also, on.Into, on.Governed, on.EveryContext = nil, "", nil, true
	for _, other := range also {
		if Authorize(s, *p, other, on) != nil {
			return false, fmt.Errorf("%w: this is equivalent to %s, which you are not permitted to do", ErrRole, other.Granted())
		}
	}
	return conditional, nil
}

// keptOut reports whether a deny forbids moving a key in the class that it is to move to, or making it there.
func keptOut(s *fsm.State, p Principal, move *fsm.Deed, on fsm.Resource) bool {
	ways := []*fsm.Deed{move, fsm.DeedOf(fsm.CreateKey{})}
	if on.Key != nil && slices.ContainsFunc(on.Key.Versions, func(v fsm.KeyVersion) bool { return v.Imported }) {
		ways = append(ways, fsm.DeedOf(fsm.ImportKey{}))
	}
	return slices.ContainsFunc(ways, func(d *fsm.Deed) bool {
		return p.Asks(s, d, fsm.Resource{Name: on.Name, Class: on.Into}).Ask(s, nil).forbidden
	})
}

// refusal depends on the action alone, and never on what there is.
func refusal(d *fsm.Deed, on fsm.Resource) error {
	switch {
	case d.Who == fsm.KeyUsers || d.Who == fsm.KeyReaders || d.Who == fsm.Everybody && on.Name != "":
		return ErrNotUser
	case d.Who == fsm.Conveners && on.Purpose == fsm.PurposeUnseal:
		return fmt.Errorf("%w: an unseal cannot be aborted: it ends by itself, and custodians who object can withhold their shares", ErrRole)
	case d.Who == fsm.Conveners && on.Purpose == fsm.PurposeAppointment:
		return fmt.Errorf("%w: only custodians appoint administrators, and abort an appointment", ErrRole)
	case d.Who == fsm.Conveners && on.Purpose.Changes():
		return fmt.Errorf("%w: only the current custodians change custodians or the master key, and abort such a ceremony", ErrRole)
	case d.Who == fsm.Conveners:
		return fmt.Errorf("%w: this needs the role %s", ErrRole, fsm.RoleAdministrator)
	case d.Who == fsm.Everybody: // but whoever is only about to be a custodian
		return fmt.Errorf("%w: you are not a custodian yet, and can only take part in the ceremony that makes you one", ErrRole)
	case d.Who == fsm.Holders:
		return fmt.Errorf("%w: for others this needs the role %s", ErrRole, fsm.RoleAdministrator)
	}
	need := "this needs the role " + strings.ReplaceAll(d.Who.String(), ", ", " or ")
	if d.Grantable() {
		need += ", or a grant of " + string(d.Action.Granted())
	}
	return fmt.Errorf("%w: %s", ErrRole, need)
}

// reaches is false if the caller's token is limited to other keys. Such a token does nothing else that can be granted either.
func reaches(s *fsm.State, p Principal, on fsm.Resource) bool {
	if !p.ByToken() {
		return true
	}
	keys := s.CertificateRecord(p.Serial).Token.Terms.Keys
	return len(keys) == 0 || (slices.Contains(keys, string(on.Name)) && !on.Folder)
}

// Grounds are the records by which a principal is known. Whoever remembers that Authorize said yes keeps them beside the answer, which holds only while the state has the
// same ones, and nothing was restricted since: fsm replaces a record when anything about it changes.
// Whoever is known by none of them (a node, a custodian) has no grounds, and no answer for it is remembered.
type Grounds struct {
	certificate *fsm.Certificate
	authority   *fsm.ForeignAuthority
}

// GroundsOf finds them in a state.
func GroundsOf(s *fsm.State, p Principal) Grounds {
	return Grounds{s.CertificateRecord(p.Serial), s.Foreign().Vouching(p.ID)}
}

// ByRole reports whether somebody may do what cannot be granted, for himself where that matters.
func ByRole(d *fsm.Deed, who fsm.Actor) bool {
	return permitted(d, who.Role(), Principal{ID: who}, fsm.Resource{Holder: who})
}

// permitted decides about what cannot be granted.
func permitted(d *fsm.Deed, role fsm.Role, p Principal, on fsm.Resource) bool {
	who := d.Who
	if role == fsm.RoleNode { // which speaks for itself elsewhere
		return who == fsm.Nodes && (on.Name.Own() || d.Action == fsm.OpSignStatus || d.Action.ServesTang())
	}
	if role == fsm.RoleCandidate {
		return d.Action == fsm.ReadCeremonies || d.Action == fsm.ActionOf(fsm.CommitEntropy{}) || d.Action == fsm.ActionOf(fsm.AcknowledgeShare{})
	}
	administrator, custodian := role == fsm.RoleAdministrator, role == fsm.RoleCustodian
	switch who {
	case fsm.Everybody:
		return true
	case fsm.Administrators:
		return administrator
	case fsm.Holders:
		revokes := d.Action == fsm.ActionOf(fsm.RevokeToken{}) || d.Action == fsm.ActionOf(fsm.RevokePasskeys{})
		renewsSession := d.Action == fsm.ActionOf(fsm.RenewToken{}) && p.ByToken() // within the limit that its provider has
		if role == fsm.RoleForeign && !revokes && !renewsSession && d.Action != fsm.ActionOf(fsm.ResetFactor{}) {
			return false
		}
		return administrator || !custodian && on.Holder == p.ID
	case fsm.Attendants:
		return administrator || custodian
	case fsm.Conveners: // an unseal ends by itself, and whoever could end it could keep a cluster sealed
		return administrator && on.Purpose != fsm.PurposeUnseal && on.Purpose != fsm.PurposeAppointment && !on.Purpose.Changes() || custodian && on.Purpose.Custodial()
	}
	return false
}

// Identify checks that the credential is recorded for the principal, and not revoked. Another key with a recorded serial gets
// the answer of an unknown one: whoever signed that certificate had the authority's key, and learns nothing.
func Identify(s *fsm.State, p Principal) error {
	_, err := identify(s, p)
	return err
}

func identify(s *fsm.State, p Principal) (fsm.Role, error) {
	if p.ID.Role() == fsm.RoleCustodian { // whose key stands in the roster, and no certificate is recorded for it
		name, known := s.Custodian(p.Key)
		switch {
		case p.Serial != "":
		case known && p.ID == fsm.ActorOf(s.ClusterID(), fsm.RoleCustodian, string(name)):
			return fsm.RoleCustodian, nil
		case s.Ceremonies().Candidate(p.ID, p.Key):
			return fsm.RoleCandidate, nil
		}
		return "", fmt.Errorf("%w: no custodian %s has this key in the roster in force, or in an open ceremony that deals shares", ErrUnauthenticated, p.ID.Name())
	}
	if p.ID.Role() == fsm.RoleNode && p.Serial == "" { // only a node itself says so, of itself: whoever calls shows a certificate, which has a serial number
		n, member := s.Node(fsm.NodeID(p.ID.Name()))
		if !member || sha256.Sum256(n.IdentityKey) != p.Key {
			return "", fmt.Errorf("%w: %s is not a member with this key", ErrUnauthenticated, p.ID)
		}
		return fsm.RoleNode, nil
	}
	if p.ID.Role() == fsm.RoleForeign && !p.ByToken() { // a session is recorded, and revoked with whatever ends his provider's word
		return fsm.RoleForeign, vouched(s, p)
	}
	rec, known := s.Certificate(p.Credential)
	switch {
	case !known || (rec.Token != nil) != p.ByToken():
		return "", fmt.Errorf("%w: serial %s is not recorded in this cluster; issue one with: conclave client-cert issue", ErrUnauthenticated,
			p.Serial)
	case rec.RevokedAt != 0 && rec.Role == fsm.RoleForeign:
		return "", fmt.Errorf("%w: your session was ended at index %d (%s); begin another with: conclave login",
			ErrRevoked, rec.RevokedAt, rec.Reason)
	case rec.RevokedAt != 0 && rec.Token != nil:
		return "", fmt.Errorf("%w: token %s was revoked at index %d", ErrRevoked, p.Serial, rec.RevokedAt)
	case rec.RevokedAt != 0:
		return "", fmt.Errorf("%w: serial %s was revoked at index %d", ErrRevoked, p.Serial, rec.RevokedAt)
	case !p.ID.Is(s.ClusterID(), rec.Role, rec.Name):
		return "", fmt.Errorf("%w: serial %s was issued to somebody else", ErrUnauthenticated, p.Serial)
	case s.Compromises().Stolen(p.Key) || rec.Token != nil && s.Compromises().Stolen(rec.Token.Terms.ClientKey):
		return "", errStolen
	case s.Compromises().Stolen(rec.Session().Signer):
		return "", fmt.Errorf("%w: the provider's key that signed for your session is recorded as compromised here; "+
			"when it has a new one: conclave login", ErrRevoked)
	}
	if a := s.Foreign().Vouching(p.ID); a != nil { // at feature level 1 a denial in another case ends no session
		if d, denied := a.DeniesAlike(strings.TrimPrefix(p.ID.Name(), a.Name+"/")); denied {
			return "", fmt.Errorf("%w: %s was denied at index %d; ask an administrator", ErrRevoked, fsm.WhoOf(p.ID), d.Index)
		}
	}
	return rec.Role, nil
}

// vouched: the authority is trusted by the same rule as when the client connected, and denies neither the certificate nor the identity.
func vouched(s *fsm.State, p Principal) error {
	authority, identity, _ := strings.Cut(p.ID.Name(), "/")
	a := s.Foreign().Vouching(p.ID)
	if a == nil || a.Provider != nil || p.Vouched == 0 || p.ID != fsm.ActorOf(s.ClusterID(), fsm.RoleForeign, authority+"/"+identity) {
		return fmt.Errorf("%w: the cluster does not trust CA %s", ErrUnauthenticated, authority)
	}
	if err := a.Stands(); err != nil {
		return fmt.Errorf("%w: %v", ErrUnauthenticated, err)
	}
	if p.Vouched != a.Since {
		return ErrReconnect
	}
	d, by, denied := s.Foreign().Denial(a, p.Serial, identity)
	if !denied {
		d, denied = a.DeniesAlike(identity)
		by = a.Name
	}
	if denied {
		what := suggest.Args("--identity %s", d.Identity)
		if d.Serial != "" {
			what = suggest.Args("--serial 0x%s", d.Serial)
		}
		return fmt.Errorf("%w: it was denied at index %d; an administrator can accept it again with: %s", ErrRevoked, d.Index,
			suggest.Command("conclave client-cert deny %s %s --undo", by, what))
	}
	if err := checkNotRevokedHere(s, p); err != nil {
		return err
	}
	return Unstolen(s, p)
}

// checkNotRevokedHere refuses a certificate that a CA of this cluster has revoked. That CA must be in the client's chain, because any
// other can record a revocation with the same serial number and key.
func checkNotRevokedHere(s *fsm.State, p Principal) error {
	serial := strings.TrimLeft(p.Serial, "0")
	for _, ca := range s.Issuers().All() {
		if ca.Revocations == 0 {
			continue
		}
		c := s.Issuers().Issued(ca.Key, serial)
		if c == nil || !c.Revoked() || c.Subject != p.Key {
			continue
		}
		if v, _ := s.KeyRecord(ca.Key).Version(c.Version); p.Above.Has(fsm.Fingerprint(sha256.Sum256(v.PublicKey)).String()) {
			return fmt.Errorf("%w: %s has revoked certificate %s (%s); get a new one", ErrRevoked, ca.Key, c.Serial, c.Cause)
		}
	}
	return nil
}

var errStolen = fmt.Errorf("%w: the client's key is recorded as compromised here; get a credential for a new key", ErrRevoked)

// Unstolen refuses a foreign client whose key, or that of an authority above him, is stolen: see fsm.Compromises.
func Unstolen(s *fsm.State, p Principal) error {
	if !s.Compromises().Any() {
		return nil
	}
	if s.Compromises().Stolen(p.Key) {
		return errStolen
	}
	for text := range strings.SplitSeq(string(p.Above), "\n") {
		if key, ok := fsm.ParseFingerprint(text); ok && s.Compromises().Stolen(key) {
			return fmt.Errorf("%w: the key of a CA in the certificate's chain is recorded as compromised here (sha256:%s); get a certificate "+
				"from a different chain", ErrRevoked, key)
		}
	}
	return nil
}
