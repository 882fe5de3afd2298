package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

const (
	// childTTL is short because programs log in again instead of renewing, and leave their earlier tokens behind.
	childTTL = time.Hour
	// MaxChildTokens bounds the valid children of one token. maxAllChildren bounds the children of all tokens together, to leave room
	// for certificates and sessions.
	MaxChildTokens = 2000
	maxAllChildren = 20_000
)

// ExchangeToken gives the holder of an API token a short-lived child of it, as an AppRole login does. The child has its parent's
// identity and limits, expires no later than the parent does now, and is revoked with it. Revoking the child leaves the parent valid.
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

// makeRoomForChild checks the limits, and then forgets the children that have expired or whose revocation is in force everywhere.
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
