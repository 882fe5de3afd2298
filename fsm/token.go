package fsm

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Token is what an API token has beyond a Certificate. Both stand in one table, so whatever ends somebody's certificates ends his tokens too.
// Serial is the token's id, Key the hash of its secret, and NotAfter the end beyond which nobody renews it.
type Token struct {
	Terms   warrant.Terms `cbor:"1,keyasint,omitzero"`
	Expires Time          `cbor:"2,keyasint,omitempty"`            // unless it is renewed
	Session Session       `cbor:"3,keyasint,omitzero"`             // of one that came of a login
	Parent  string        `cbor:"10,keyasint,omitempty" level:"2"` // id of the token that it was exchanged for, see ExchangeToken
	Sealed  []byte        `cbor:"90,keyasint,omitempty" level:"2"` // the secret of an AWS credential, encrypted with CredentialKey
}

const (
	// MaxAdministratorToken is short because a token travels with every request, and ends up in scripts and their logs.
	MaxAdministratorToken = 24 * time.Hour
	minTokenTTL           = time.Minute
	maxTokenTerms         = 16 // networks, and keys: every request looks through them
)

// CreateToken records an API token. An administrator has signed the warrant for it with the key of a certificate.
type CreateToken struct {
	Record RecordCertificate `cbor:"1,keyasint,omitzero"`
	Terms  warrant.Terms     `cbor:"2,keyasint,omitzero"`
	Sealed []byte            `cbor:"90,keyasint,omitempty" level:"2"` // see Token
}

func (c CreateToken) grows(s *State) bool { return c.Record.grows(s) }

func (c CreateToken) apply(x *execution) error {
	if issuer, _ := x.state.Certificate(x.entry.Credential); issuer.Role != RoleAdministrator {
		return refuse(CodeDenied, "only an administrator can create tokens")
	}
	token := c.Record.Certificate
	if err := c.check(token.Role, token.NotAfter.Sub(x.entry.RequestID.Second())); err != nil {
		return err
	}
	if err := c.checkAWS(); err != nil {
		return err
	}
	if err := c.Record.admit(x, &c.Terms); err != nil {
		return err
	}
	token.Token = &Token{Terms: c.Terms, Expires: min(x.state.now.Add(c.Terms.TTL), token.NotAfter), Sealed: c.Sealed}
	token.record(x)
	return nil
}

// check does not parse networks, because replicas must agree whatever Go they were built with. A network that a node cannot read admits nobody.
func (c CreateToken) check(role Role, life time.Duration) error {
	switch t := c.Terms; {
	case t.TTL < minTokenTTL || t.TTL > life:
		return invalid("a token's ttl must be at least a minute, and at most its max-ttl; they are %s and %s", t.TTL, life)
	case role == RoleAdministrator && life > MaxAdministratorToken:
		return invalid("an administrator's token may last at most 24 hours; " +
			"for longer, issue a certificate: conclave client-cert issue")
	case len(t.Keys) > 0 && role != RoleUser:
		return invalid("only a user's token can be limited to keys")
	case len(t.Networks) > maxTokenTerms || len(t.Keys) > maxTokenTerms:
		return invalid("a token may list at most %d networks and %[1]d keys", maxTokenTerms)
	}
	for _, network := range c.Terms.Networks {
		if err := validText("a network", network, maxShort); err != nil {
			return err
		}
	}
	for _, name := range c.Terms.Keys {
		if err := ValidKeyName(name); err != nil {
			return err
		}
	}
	return nil
}

// detail is what the lifecycle log says of a new token.
func (t *Token) detail() string {
	text := " ttl=" + t.Terms.TTL.String()
	if len(t.Terms.Networks) > 0 {
		text += " from=" + strings.Join(t.Terms.Networks, ",")
	}
	if len(t.Terms.Keys) > 0 {
		text += " keys=" + strings.Join(t.Terms.Keys, ",")
	}
	if t.Terms.AWS {
		text += " aws=true"
	}
	if t.Bound() {
		text += fmt.Sprintf(" client_key=sha256:%x", t.Terms.ClientKey)
	}
	return text
}

// Bound reports whether the token is worth nothing without a client's private key.
func (t *Token) Bound() bool { return t.Terms.ClientKey != [32]byte{} }

// RenewToken has a token last for its TTL from now on, but not beyond its NotAfter. A token that has expired cannot ask for it; an administrator with a certificate can.
type RenewToken struct {
	ID string `cbor:"1,keyasint,omitempty"`
}

func (c RenewToken) holder(s *State) Actor { return s.holderOf(c.ID) }

func (c RenewToken) apply(x *execution) error {
	token, err := x.findToken(c.ID)
	if err != nil {
		return err
	}
	by, _ := x.state.Certificate(x.entry.Credential)
	revivable := by.administers(x.state.now) && token.Role != RoleForeign // an expired session may have missed a denial
	if token.RevokedAt != 0 || x.state.now.After(token.NotAfter) || !token.valid(x.state.now) && !revivable {
		return refuse(CodeDenied, "token %s was revoked or has expired; an administrator with a certificate can renew an expired token, or "+
			"create another: conclave token create", token.Serial)
	}
	revived := !token.valid(x.state.now) // it is then as good as a new one
	if err := x.requireCredentialApprovals(revived, WhoOf(c.holder(x.state)).Alike); err != nil {
		return err
	}
	next := *token.Token
	next.Expires = min(x.state.now.Add(next.Terms.TTL), token.NotAfter)
	if gain := next.Expires.Sub(token.Token.Expires); gain <= 0 || gain < next.Terms.TTL/4 && next.Expires != token.NotAfter {
		return nil // a program that renews with every request must not fill the log
	}
	x.noteRenewal(token)
	token.Token = &next
	x.state.certificates.Set(token.Serial, &token)
	x.emit(Event{Subject: token.subject(), SubjectID: token.Serial, Detail: "expires=" + stamp(next.Expires)})
	return nil
}

// RevokeToken ends one token for good.
type RevokeToken struct {
	ID     string `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c RevokeToken) holder(s *State) Actor { return s.holderOf(c.ID) }

func (c RevokeToken) apply(x *execution) error {
	if _, err := x.findToken(c.ID); err != nil {
		return err
	}
	return RevokeCertificates{Serial: c.ID, Reason: c.Reason}.apply(x)
}

func (c RevokeToken) replay(r *restore) Taken { return r.repeat(clusterSubject, c) }

func (s *State) holderOf(id string) Actor {
	c := s.CertificateRecord(id)
	if c == nil {
		return ""
	}
	return ActorOf(s.cluster.ID, c.Role, c.Name)
}

// findToken does not quote an unknown id: somebody may have given the secret instead.
func (x *execution) findToken(id string) (Certificate, error) {
	if err := x.mayTouch(id); err != nil {
		return Certificate{}, err
	}
	if c := x.state.CertificateRecord(id); c != nil && c.Token != nil {
		return *c, nil
	}
	return Certificate{}, refuse(CodeNotFound, "there is no token with this id; see conclave token list")
}

// mayTouch keeps the thief of one token from locking its holder out.
func (x *execution) mayTouch(serial string) error {
	if by, _ := x.state.Certificate(x.entry.Credential); by.Token != nil && by.Role != RoleAdministrator && by.Serial != serial {
		return refuse(CodeDenied, "a token can renew and revoke only itself; ask an administrator")
	}
	return nil
}

// revokeSeenTokens ends the tokens that the thief of a running node can have read in requests. AWS credentials stay: revoking
// one takes storage at Amazon offline, so an administrator decides.
func (c RemoveNode) revokeSeenTokens(x *execution) {
	if !c.Stolen || c.KeepTokens {
		return
	}
	for _, t := range x.state.certificates.Values() {
		if t.Token != nil && !t.Token.Bound() && !t.Token.Terms.AWS && t.RevokedAt == 0 && !x.state.now.After(t.NotAfter) {
			t.revoke(x, "node "+string(c.Node)+" was stolen, and may have seen it")
		}
	}
}

// revoke ends certificates, and the tokens that are bound to their keys: whoever stole such a key found the token beside it.
func (x *execution) revoke(certificates []Certificate, reason string) {
	keys := map[Fingerprint]bool{}
	for _, c := range certificates {
		c.revoke(x, reason)
		keys[c.Key] = true
	}
	for _, t := range x.state.certificates.Values() {
		if t.Token != nil && t.RevokedAt == 0 && keys[t.Token.Terms.ClientKey] {
			t.revoke(x, "the certificate that it is bound to was revoked")
		}
	}
	x.revokeChildren()
	x.revokePasskeysOf(certificates)
}
