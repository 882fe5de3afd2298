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
	MaxOwnPasskeys = 8 // the number of passkeys that one person may have
)

// approvePasskey is the name of the approval that every new passkey needs from a custodian. No configured approval rule can replace it.
const approvePasskey = "passkey"

// Passkey is a WebAuthn credential with which a member of a group approves requests. Unlike a SecurityKey, a new passkey must itself be
// approved before it is recorded.
type Passkey struct {
	Holder Member `cbor:"1,keyasint,omitzero" level:"3"`
	// Groups lists the groups for which the passkey can approve requests, sorted. The approvers for these groups approved the passkey when
	// it was added. A group that the holder joins later is not added, because its approvers have not approved the passkey.
	Groups     []string `cbor:"2,keyasint,omitempty" level:"3"`
	Name       string   `cbor:"3,keyasint,omitempty" level:"3"`
	Credential []byte   `cbor:"4,keyasint,omitempty" level:"3"` // the credential id that the authenticator assigned
	Key        []byte   `cbor:"5,keyasint,omitempty" level:"3"` // DER SubjectPublicKeyInfo
	Address    string   `cbor:"6,keyasint,omitempty" level:"3"` // the Cluster.PasskeyAddress for which the passkey was created
	At         Time     `cbor:"7,keyasint,omitempty" level:"3"`
}

// ID returns the first 80 bits of the hash of the passkey's public key, in hex.
func (p *Passkey) ID() string { return passkeyID(p.Key) }

func passkeyID(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:10])
}

func (p *Passkey) subject() string { return "passkey/" + p.ID() }

// Passkeys is a read-only view of the recorded passkeys.
type Passkeys struct{ state *State }

// Passkeys returns the view of all approvers' passkeys.
func (s *State) Passkeys() Passkeys { return Passkeys{s} }

// All returns the passkeys, sorted by id. They must not be modified.
func (ps Passkeys) All() []*Passkey { return ps.state.passkeys.Values() }

// Of returns the passkeys of one identity.
func (ps Passkeys) Of(who Who) []*Passkey {
	return slices.DeleteFunc(ps.All(), func(p *Passkey) bool { return p.Holder.Who != who })
}

// findByPublicKey returns the passkey that has the public key, or nil.
func (ps Passkeys) findByPublicKey(key []byte) *Passkey {
	if p, found := ps.state.passkeys.Get(passkeyID(key)); found && bytes.Equal(p.Key, key) {
		return p
	}
	return nil
}

// RequestPageURL returns the URL of the console's page for an approval request. If id is empty, it returns the URL of the list of requests.
// It returns "" if the cluster has no PasskeyAddress.
func (ps Passkeys) RequestPageURL(id string) string {
	switch address := ps.state.cluster.PasskeyAddress; {
	case address == "":
		return ""
	case id == "":
		return address + "/console/requests"
	default:
		return address + "/console/request?id=" + id
	}
}

// newPasskeyHolderTest returns a function that reports whether a group member may hold a passkey now. A member with one of the cluster's
// certificates may if that certificate is valid. A member who logs in through an identity provider may if the provider is trusted and the
// member is not denied.
func (as Approvals) newPasskeyHolderTest() func(Member) bool {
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

// Seats returns the groups for which a caller can add a passkey, and the Member under which those groups list the caller. It returns no
// groups if the caller cannot add a passkey.
//
// A Member is tied to a certificate, but a caller who uses a token presents no certificate. In that case, Seats takes the first usable
// Member with the caller's name that it finds in any group.
func (ps Passkeys) Seats(who Actor, shown Credential) (holder Member, groups []string) {
	own, byCertificate := ps.state.Approvals().recorded(who, shown.Serial, shown.Key)
	stands, name := ps.state.Approvals().newPasskeyHolderTest(), WhoOf(who)
	for _, g := range ps.state.Access().Groups() {
		for _, m := range g.Members {
			if m.Who == name && (!byCertificate || m == own) && (groups == nil || m == holder) && stands(m) {
				holder, groups = m, append(groups, g.Name)
			}
		}
	}
	return holder, groups
}

// AddPasskey records a new passkey for the caller. It needs the same approvals as adding a new member to the passkey's groups. It always
// needs a custodian's approval too, because an administrator could create an approval rule and fake its approvers, but cannot fake a
// custodian.
type AddPasskey struct {
	Passkey Passkey `cbor:"1,keyasint,omitzero"` // Passkey.At is left unset, because Apply sets it
}

func (c AddPasskey) terms() []Term {
	p := c.Passkey
	all := []Term{{"holder", p.Holder.Who}, {"passkey", p.ID()}, {"name", p.Name}, {"groups", joined(p.Groups)}}
	return append(appendIfSet(all, "certificate", p.Holder.Origin), Term{"address", p.Address})
}

func (c AddPasskey) apply(x *execution) error {
	p, as := c.Passkey, x.state.Approvals()
	if err := cmp.Or(p.check(x), p.checkNew(x.state)); err != nil {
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
	detail := fmt.Sprintf("who=%s name=%s groups=%s address=%s key=%x",
		Quoted(p.Holder.Who), quote(p.Name), joined(p.Groups), p.Address, p.Key)
	x.emit(Event{Subject: p.subject(), SubjectID: p.ID(), To: "valid", Detail: detail})
	return nil
}

// NoPasskeyAddress is the error message for an attempt to add a passkey before the cluster has a PasskeyAddress.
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

// checkNew refuses a passkey that is recorded already, is the holder's second factor, is compromised, or would exceed a limit.
func (p *Passkey) checkNew(s *State) error {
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

// RevokePasskeys revokes one passkey of a person, or all of their passkeys. It needs no approval.
type RevokePasskeys struct {
	Who    Who    `cbor:"1,keyasint,omitempty"`
	ID     string `cbor:"2,keyasint,omitempty"` // if empty, all of the person's passkeys are revoked
	Reason string `cbor:"3,keyasint,omitempty"`
}

func (c RevokePasskeys) holder(s *State) Actor { return c.Who.Actor(s.cluster.ID) }

func (c RevokePasskeys) selects(p *Passkey) bool {
	return p.Holder.Who.Alike(c.Who) && (c.ID == "" || p.ID() == c.ID)
}

func (c RevokePasskeys) apply(x *execution) error {
	if !slices.ContainsFunc(x.state.Passkeys().All(), c.selects) {
		return refuse(CodeNotFound, "%s has no such passkey; see conclave passkey list", clip(string(c.Who)))
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.revokePasskeys(c.selects, c.Reason)
	return nil
}

func (c RevokePasskeys) replay(r *restore) Taken {
	if !slices.ContainsFunc(r.state.Passkeys().All(), c.selects) { // also covers a backup from a feature level without passkeys
		return Taken{}
	}
	return r.repeat(clusterSubject, c)
}

// revokePasskeys revokes each passkey for which chosen returns true. It deletes the passkeys, so they stay revoked even if their holder
// later regains access. A restore replays every command that calls this function.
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

// revokePasskeysOf revokes the passkeys whose holders' certificates have been revoked. A passkey is tied to an original certificate and to
// all its renewals. Revoking any one of them revokes the passkey, because an attacker who stole that certificate may have requested the
// passkey.
func (x *execution) revokePasskeysOf(revoked []Certificate) {
	x.revokePasskeys(func(p *Passkey) bool {
		return slices.ContainsFunc(revoked, func(c Certificate) bool { return c.origin() == p.Holder.Origin })
	}, "a certificate of its holder was revoked")
}

// removeGroupFromPasskeys updates passkeys after members have left a group: their passkeys no longer count for that group. A passkey that
// is left with no group is revoked.
func (x *execution) removeGroupFromPasskeys(g *Group) {
	for _, p := range x.state.Passkeys().All() {
		if slices.Contains(p.Groups, g.Name) && !slices.Contains(g.Members, p.Holder) {
			next := *p
			next.Groups = slices.DeleteFunc(slices.Clone(p.Groups), func(name string) bool { return name == g.Name })
			x.state.passkeys.Set(p.ID(), &next)
		}
	}
	x.revokePasskeys(func(p *Passkey) bool { return len(p.Groups) == 0 }, "its holder has left group "+g.Name)
}

// SetPasskeyAddress records the web origin (https://HOST) of the console in which passkeys are used. WebAuthn binds each passkey to that
// host name, as its relying party, so changing the address revokes every passkey.
type SetPasskeyAddress struct {
	Address string `cbor:"1,keyasint,omitempty"`
	Reason  string `cbor:"2,keyasint,omitempty"`
}

// webOrigin matches a web origin in the form that browsers use. The last label of the host name must begin with a letter, which rules out
// IP addresses.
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
	// The change needs approval, because approvers are sent to this address and log in there.
	if err := x.demandIf(true, approveGrant); err != nil {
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

// replay repeats a change of the address during a restore, because the old host name may now belong to somebody else. If the backup has no
// address, the command is not repeated, because setting the first address restricts nothing.
func (c SetPasskeyAddress) replay(r *restore) Taken {
	if r.state.cluster.PasskeyAddress == "" {
		return Taken{}
	}
	return r.repeat(clusterSubject, c)
}
