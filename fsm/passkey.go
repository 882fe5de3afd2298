package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Limits of passkeys.
const (
	MaxPasskeys    = 4096
	MaxOwnPasskeys = 8 // of one person
)

// approvePasskey names the custodian's approval that every new passkey needs. No rule can replace it.
const approvePasskey = "passkey"

// Passkey is a WebAuthn credential with which a member of groups approves. Unlike a SecurityKey, it was itself approved.
type Passkey struct {
	Holder Member `cbor:"1,keyasint,omitzero" level:"3"`
	// Groups are those for which it counts, sorted. Their approvers have signed for it, and those of a group that the holder joins
	// later have not.
	Groups     []string `cbor:"2,keyasint,omitempty" level:"3"`
	Name       string   `cbor:"3,keyasint,omitempty" level:"3"`
	Credential []byte   `cbor:"4,keyasint,omitempty" level:"3"` // the authenticator's id for it
	Key        []byte   `cbor:"5,keyasint,omitempty" level:"3"` // DER SubjectPublicKeyInfo
	Address    string   `cbor:"6,keyasint,omitempty" level:"3"` // Cluster.PasskeyAddress
	At         Time     `cbor:"7,keyasint,omitempty" level:"3"`
}

// ID is the first 80 bits of the hash of its public key, in hex.
func (p *Passkey) ID() string { return passkeyID(p.Key) }

func passkeyID(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:10])
}

func (p *Passkey) subject() string { return "passkey/" + p.ID() }

// Passkeys answers who has which passkey.
type Passkeys struct{ state *State }

// Passkeys of all approvers.
func (s *State) Passkeys() Passkeys { return Passkeys{s} }

// All lists them by id. They must not be modified.
func (ps Passkeys) All() []*Passkey { return ps.state.passkeys.Values() }

// Of lists those of one identity.
func (ps Passkeys) Of(who Who) []*Passkey {
	return slices.DeleteFunc(ps.All(), func(p *Passkey) bool { return p.Holder.Who != who })
}

// withKey returns nil if no passkey has the public key.
func (ps Passkeys) withKey(key []byte) *Passkey {
	if p, found := ps.state.passkeys.Get(passkeyID(key)); found && bytes.Equal(p.Key, key) {
		return p
	}
	return nil
}

// RequestPage is the address of a request's page in the console, or of the list for an empty id. It is empty without a PasskeyAddress.
func (ps Passkeys) RequestPage(id string) string {
	switch address := ps.state.cluster.PasskeyAddress; {
	case address == "":
		return ""
	case id == "":
		return address + "/console/requests"
	default:
		return address + "/console/request?id=" + id
	}
}

// standing returns a test of whether a member can hold a passkey now: their certificate is valid, or their provider is trusted and
// they are not denied.
func (as Approvals) standing() func(Member) bool {
	valid, foreign := as.validOrigins(), as.state.Foreign()
	return func(m Member) bool {
		a := foreign.Authority(m.Who.Authority())
		if a == nil {
			return valid[m.Origin]
		}
		_, denied := foreign.denies(a, strings.TrimPrefix(string(m.Who), a.Name+"/"))
		return a.Provider != nil && a.Stands() == nil && !denied
	}
}

// Seats returns the member as whom a caller can add a passkey, and that member's groups. It returns no groups if they can add none.
// A token does not say which certificate is its holder's, so it stands for the first one that a group names.
func (ps Passkeys) Seats(who Actor, shown Credential) (holder Member, groups []string) {
	own, byCertificate := ps.state.Approvals().recorded(who, shown.Serial, shown.Key)
	stands, name := ps.state.Approvals().standing(), WhoOf(who)
	for _, g := range ps.state.Access().Groups() {
		for _, m := range g.Members {
			if m.Who == name && (!byCertificate || m == own) && (groups == nil || m == holder) && stands(m) {
				holder, groups = m, append(groups, g.Name)
			}
		}
	}
	return holder, groups
}

// AddPasskey records a passkey of the caller. It needs the approvals that a new member of its groups needs, and always a custodian's:
// an administrator can invent a rule and its approvers, but no custodian.
type AddPasskey struct {
	Passkey Passkey `cbor:"1,keyasint,omitzero"` // without At
}

func (c AddPasskey) terms() []Term {
	p := c.Passkey
	all := []Term{{"holder", p.Holder.Who}, {"passkey", p.ID()}, {"name", p.Name}, {"groups", joined(p.Groups)}}
	return append(appendSet(all, "certificate", p.Holder.Origin), Term{"address", p.Address})
}

func (c AddPasskey) apply(x *execution) error {
	p, as := c.Passkey, x.state.Approvals()
	if err := cmp.Or(p.check(x), p.fresh(x.state)); err != nil {
		return err
	}
	const why = "anyone who has this passkey can approve as its holder: ask the holder for its id, in person or by telephone"
	rules := []Approval{{Operation: approvePasskey, Quorum: 1}}
	for _, name := range p.Groups {
		rules = append(rules, as.naming(name)...)
	}
	if err := cmp.Or(x.demandIf(true, approveGrant), x.need(why, rules...)); err != nil {
		return err
	}
	p.At = x.state.now
	x.state.passkeys.Set(p.ID(), &p)
	detail := fmt.Sprintf("who=%s name=%q groups=%s address=%s key=%x", Quoted(p.Holder.Who), p.Name, joined(p.Groups), p.Address, p.Key)
	x.emit(Event{Subject: p.subject(), SubjectID: p.ID(), To: "valid", Detail: detail})
	return nil
}

// NoPasskeyAddress is the refusal of a cluster that has none.
const NoPasskeyAddress = "the cluster has no address for passkeys yet: an administrator sets it with conclave passkey address"

func (p *Passkey) check(x *execution) error {
	holder, groups := x.state.Passkeys().Seats(x.entry.Actor, x.entry.Credential)
	switch address := x.state.cluster.PasskeyAddress; {
	case address == "":
		return refuse(CodeConflict, NoPasskeyAddress)
	case p.Address != address:
		return refuse(CodeConflict, "the passkey was made for %s, and the cluster's address is %s: create it there", clip(p.Address), address)
	case len(groups) == 0:
		return refuse(CodeDenied, "only a member of a group can add a passkey, and needs a valid certificate or a provider's login: "+
			"ask an administrator (conclave group add)")
	case p.Holder != holder || len(p.Groups) == 0 || !within(p.Groups, groups):
		return refuse(CodeDenied, "you can add a passkey only for yourself, and only for groups that you are in: create another one")
	case !warrant.Assertable(p.Key):
		return invalid("a passkey must use P-256, P-384, Ed25519 or RSA with 2048 bits: use another device")
	case p.Name == "":
		return invalid("a passkey needs a name")
	}
	return cmp.Or(validSize("the credential's id", p.Credential, 1, maxCredentialID), validSize("the public key", p.Key, 1, maxCredentialKey),
		validText("the name", p.Name, maxShort))
}

// fresh refuses a key that the cluster knows in another capacity, and one too many.
func (p *Passkey) fresh(s *State) error {
	ps := s.Passkeys()
	switch _, taken := s.passkeys.Get(p.ID()); {
	case taken:
		return refuse(CodeExists, "passkey %s is already recorded", p.ID())
	case s.Factors().Of(p.Holder.Who.Actor(s.cluster.ID)).KeyAt(p.Credential) >= 0:
		return refuse(CodeExists, "this credential is your second factor, and cannot also be a passkey: create another one")
	case s.Compromises().Stolen(sha256.Sum256(p.Key)):
		return refuse(CodeState, "the passkey's key is recorded as compromised: create another one")
	case len(ps.Of(p.Holder.Who)) >= MaxOwnPasskeys || s.passkeys.Len() >= MaxPasskeys:
		return refuse(CodeLimit, "a person may have %d passkeys, and the cluster %d: revoke one first (conclave passkey revoke)",
			MaxOwnPasskeys, MaxPasskeys)
	}
	return nil
}

// RevokePasskeys revokes one passkey of a person, or all of them. It waits for nobody.
type RevokePasskeys struct {
	Who    Who    `cbor:"1,keyasint,omitempty"`
	ID     string `cbor:"2,keyasint,omitempty"` // empty: all
	Reason string `cbor:"3,keyasint,omitempty"`
}

func (c RevokePasskeys) holder(s *State) Actor { return c.Who.Actor(s.cluster.ID) }

func (c RevokePasskeys) names(p *Passkey) bool {
	return p.Holder.Who.Alike(c.Who) && (c.ID == "" || p.ID() == c.ID)
}

func (c RevokePasskeys) apply(x *execution) error {
	if !slices.ContainsFunc(x.state.Passkeys().All(), c.names) {
		return refuse(CodeNotFound, "%s has no such passkey; see conclave passkey list", clip(string(c.Who)))
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.revokePasskeys(c.names, c.Reason)
	return nil
}

func (c RevokePasskeys) replay(r *restore) Taken {
	if !slices.ContainsFunc(r.state.Passkeys().All(), c.names) { // the backup may be of a lower feature level
		return Taken{}
	}
	return r.repeat(clusterSubject, c)
}

// revokePasskeys forgets them, so they stay revoked when their holder is accepted again. Every command that calls it is replayed by
// a restore.
func (x *execution) revokePasskeys(chosen func(*Passkey) bool, reason string) {
	for _, p := range x.state.Passkeys().All() {
		if chosen(p) {
			x.state.passkeys.Delete(p.ID())
			x.emit(Event{
				Action: "passkey.revoke", Subject: p.subject(), SubjectID: p.ID(), From: "valid", To: "revoked", Reason: reason,
				Detail: "who=" + Quoted(p.Holder.Who),
			})
		}
	}
}

// revokePasskeysOf is for revoked certificates. Any one of them is enough, because its thief may have asked for the passkey.
func (x *execution) revokePasskeysOf(revoked []Certificate) {
	x.revokePasskeys(func(p *Passkey) bool {
		return slices.ContainsFunc(revoked, func(c Certificate) bool { return c.origin() == p.Holder.Origin })
	}, "a certificate of its holder was revoked")
}

// unseatPasskeys takes a group from the passkeys of those who have left it, and revokes a passkey that loses its last group.
func (x *execution) unseatPasskeys(g *Group) {
	for _, p := range x.state.Passkeys().All() {
		if slices.Contains(p.Groups, g.Name) && !slices.Contains(g.Members, p.Holder) {
			next := *p
			next.Groups = slices.DeleteFunc(slices.Clone(p.Groups), func(name string) bool { return name == g.Name })
			x.state.passkeys.Set(p.ID(), &next)
		}
	}
	x.revokePasskeys(func(p *Passkey) bool { return len(p.Groups) == 0 }, "its holder has left group "+g.Name)
}

// SetPasskeyAddress records the origin of the console in which passkeys are used. Its host name is their relying party, so another
// address revokes them all.
type SetPasskeyAddress struct {
	Address string `cbor:"1,keyasint,omitempty"`
	Reason  string `cbor:"2,keyasint,omitempty"`
}

// webOrigin matches an origin as browsers write it. The last label begins with a letter, so the host is not an IP address.
var webOrigin = regexp.MustCompile(`^https://(?:[a-z0-9][a-z0-9-]*\.)*[a-z][a-z0-9-]*(?::([1-9][0-9]{0,4}))?$`)

func (c SetPasskeyAddress) check() error {
	if parts := webOrigin.FindStringSubmatch(c.Address); parts != nil && len(c.Address) <= maxHostName {
		if port, _ := strconv.Atoi(parts[1]); port != 443 && port <= 65535 {
			return ValidReason(c.Reason)
		}
	}
	return invalid("%q is not an address for passkeys: write https://HOST or https://HOST:PORT, with a DNS name and not an IP address",
		clip(c.Address))
}

func (c SetPasskeyAddress) basis(s *State) any { return s.cluster.PasskeyAddress }

func (c SetPasskeyAddress) apply(x *execution) error {
	was := x.state.cluster.PasskeyAddress
	if err := c.check(); err != nil {
		return err
	}
	if was == c.Address {
		return refuse(CodeConflict, "the address for passkeys is already %s", was)
	}
	if err := x.demandIf(true, approveGrant); err != nil { // approvers are sent there, and log in
		return err
	}
	if n := x.state.passkeys.Len(); n > 0 {
		why := fmt.Sprintf("another address revokes every passkey, and there are %d", n)
		if err := x.need(why, x.state.Approvals().Rule(approveLower)); err != nil {
			return err
		}
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.cluster.PasskeyAddress = c.Address
	x.emit(Event{Subject: clusterSubject, From: was, To: c.Address, Reason: c.Reason})
	x.revokePasskeys(func(*Passkey) bool { return true }, "the address for passkeys was changed")
	return nil
}

// replay replaces an address, whose name may have passed to somebody else. A first one restricts nothing.
func (c SetPasskeyAddress) replay(r *restore) Taken {
	if r.state.cluster.PasskeyAddress == "" {
		return Taken{}
	}
	return r.repeat(clusterSubject, c)
}
