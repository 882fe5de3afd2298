package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

const (
	// childTTL is the longest time to live of a child token. It is short because programs tend to log in again instead of renewing a token,
	// so their unused tokens would pile up.
	childTTL = time.Hour
	// MaxChildTokens is the most valid child tokens that one parent token may have. maxAllChildren is the most child tokens in the whole
	// cluster. It keeps them from using up the records that certificates and sessions also need.
	MaxChildTokens = 2000
	maxAllChildren = 20_000
)

// ExchangeToken issues a short-lived child token to the holder of an API token, like an AppRole login. The child has the same identity and
// limits as its parent, and cannot outlive the parent's current expiry. Revoking the parent also revokes the child, but revoking the child
// leaves the parent valid.
type ExchangeToken struct {
	Key Fingerprint `cbor:"1,keyasint,omitzero"` // the hash of the child's secret
}

// Serial returns the id of the child token.
func (c ExchangeToken) Serial() string {
	sum := sha256.Sum256(domain("child token").bytes(c.Key[:]))
	return hex.EncodeToString(sum[:16])
}

func (c ExchangeToken) apply(x *execution) error {
	parent, _ := x.state.Certificate(x.entry.Credential)
	switch {
	case parent.Token == nil || parent.Token.Parent != "" || parent.Role == RoleForeign:
		return refuse(CodeDenied, "only a token made by conclave token create can be exchanged, and not the token of a login")
	case c.Key == (Fingerprint{}) || x.state.CertificateRecord(c.Serial()) != nil:
		return invalid("a new token needs a new secret")
	}
	if err := x.makeRoomForChild(parent.Serial); err != nil {
		return err
	}
	child, terms := parent, parent.Token.Terms
	terms.TTL = min(terms.TTL, childTTL)
	child.Credential = Credential{Serial: c.Serial(), Key: c.Key, NotAfter: parent.End()}
	child.NotBefore, child.IssuedAt = x.state.now, x.index
	child.Token = &Token{Terms: terms, Expires: min(x.state.now.Add(terms.TTL), parent.End()), Parent: parent.Serial}
	x.state.certificates.Set(child.Serial, &child)
	x.emit(Event{
		Subject: child.subject(), SubjectID: child.Serial, To: "valid",
		Detail: "role=" + string(child.Role) + " name=" + child.Name + " parent=" + parent.Serial + " not_after=" + stamp(child.NotAfter),
	})
	return nil
}

// makeRoomForChild returns an error if another child token would exceed the limits. Otherwise it deletes the records of child tokens that
// are no longer needed: those that have expired, and those whose revocation is in force on all nodes.
func (x *execution) makeRoomForChild(parent string) error {
	var stale []string
	own, all := 0, 0
	for _, t := range x.state.certificates.Values() {
		switch {
		case t.Token == nil || t.Token.Parent == "":
		case t.RevokedAt == 0 && x.state.now.After(t.End()), t.RevokedAt != 0 && x.state.Barriers().Done(t.RevokedAt):
			stale = append(stale, t.Serial)
		case t.Token.Parent == parent:
			own++
			fallthrough
		default:
			all++
		}
	}
	if own >= MaxChildTokens || all >= maxAllChildren || x.state.certificates.Len()-len(stale) >= MaxCertificates {
		return refuse(CodeLimit, "too many logins are valid (%d with this token, at most %d; %d in the cluster, at most %d): "+
			"reuse the token of a login, or revoke it when you are done", own, MaxChildTokens, all, maxAllChildren)
	}
	for _, serial := range stale {
		x.state.certificates.Delete(serial)
	}
	return nil
}

// revokeChildren revokes the children of the tokens that this entry has revoked.
func (x *execution) revokeChildren() {
	for _, t := range x.state.certificates.Values() {
		if t.Token == nil || t.Token.Parent == "" || t.RevokedAt != 0 {
			continue
		}
		if parent := x.state.CertificateRecord(t.Token.Parent); parent != nil && parent.RevokedAt != 0 {
			t.revoke(x, "its parent token was revoked")
		}
	}
}
