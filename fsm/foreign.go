package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// ForeignAuthority is a certificate authority of somebody else, a company's or a SPIFFE trust domain's, whose clients are known here without a
// certificate of the cluster. They are of RoleForeign, which no certificate of the cluster has, so nobody can take one for the other.
type ForeignAuthority struct {
	Name         string        `cbor:"1,keyasint,omitempty"`
	Certificates [][]byte      `cbor:"2,keyasint,omitempty"` // DER, of CAs
	Match        string        `cbor:"3,keyasint,omitempty"` // the rule: vault/identity/foreign has its form
	Identity     string        `cbor:"4,keyasint,omitempty"`
	Groups       []string      `cbor:"5,keyasint,omitempty"`
	MaxLife      time.Duration `cbor:"6,keyasint,omitempty"` // of a client's certificate, from its first second to its last
	Since        uint64        `cbor:"7,keyasint,omitempty"` // index of the rule in force: whoever was known by another one is not known any more
	Denied       []Denial      `cbor:"8,keyasint,omitempty"`
	By           Actor         `cbor:"9,keyasint,omitempty"`  // who set the rule in force
	With         string        `cbor:"10,keyasint,omitempty"` // serial of the certificate with which he did
	Provider     *Provider     `cbor:"11,keyasint,omitempty"` // nil: its clients show certificates
	Outdated     bool          `cbor:"12,keyasint,omitempty"` // a restore has heard of a later rule, so this one lets nobody in
}

// Denial is of one certificate, by its serial number, or of one identity.
type Denial struct {
	Serial   string `cbor:"1,keyasint,omitempty"` // lower-case hex
	Identity string `cbor:"2,keyasint,omitempty"` // as the rule makes it
	Reason   string `cbor:"3,keyasint,omitempty"`
	Index    uint64 `cbor:"4,keyasint,omitempty"`
	At       Time   `cbor:"5,keyasint,omitempty"`
}

const (
	// MaxForeignAuthorities bounds what a node compares a stranger's certificate with.
	MaxForeignAuthorities = 32
	// MaxDenials of one authority. Who has to deny more has lost the authority: distrust it.
	MaxDenials = 1000
	// MaxForeignLife: nobody but the authority knows what it has revoked, so an end that comes by itself takes its place. Denials are for what cannot wait.
	MaxForeignLife = 31 * 24 * time.Hour

	maxForeignCertificates = 8 // one authority, its successor, and some regions
	maxForeignGroups       = 16
	maxTemplate            = 512 // bytes
)

// Foreign answers whom the cluster knows by another's word.
type Foreign struct{ state *State }

// Foreign authorities.
func (s *State) Foreign() Foreign { return Foreign{s} }

// Authority finds one by name, nil if there is none. It must not be modified. As long as it is the same pointer, nothing about it has changed.
func (f Foreign) Authority(name string) *ForeignAuthority {
	a, _ := f.state.foreign.Get(name)
	return a
}

// Authorities lists them by name.
func (f Foreign) Authorities() []ForeignAuthority {
	all := make([]ForeignAuthority, 0, f.state.foreign.Len())
	for _, a := range f.state.foreign.Values() {
		all = append(all, *a)
	}
	return all
}

// Vouching is the authority that an actor is known by; nil for the cluster's own, and for one that is not trusted.
func (f Foreign) Vouching(a Actor) *ForeignAuthority {
	if a.Role() != RoleForeign {
		return nil
	}
	name, _, _ := strings.Cut(a.Name(), "/")
	return f.Authority(name)
}

// NewestRule is the index of the latest rule in force; 0: there is none.
func (f Foreign) NewestRule() (index uint64) {
	for _, a := range f.Authorities() {
		index = max(index, a.Since)
	}
	return index
}

// Denies finds the denial of a certificate or of the identity that it has.
func (a *ForeignAuthority) Denies(serial, identity string) (Denial, bool) {
	i := slices.IndexFunc(a.Denied, func(d Denial) bool {
		return d.Serial != "" && d.Serial == serial || d.Identity != "" && d.Identity == identity
	})
	if i < 0 {
		return Denial{}, false
	}
	return a.Denied[i], true
}

// Denial finds what stands against a certificate of an authority, or against the identity that it has; by is where it was denied. One company may be trusted by several rules, and a
// certificate that is denied by one of them is denied by all.
func (f Foreign) Denial(a *ForeignAuthority, serial, identity string) (d Denial, by string, denied bool) {
	if d, denied = a.Denies(serial, identity); denied {
		return d, a.Name, true
	}
	if d, denied = f.denies(a, identity); denied {
		return d, a.Name, true
	}
	for _, other := range f.siblings(a) {
		if d, denied = other.Denies(serial, ""); denied {
			return d, other.Name, true
		}
	}
	return d, "", false
}

// siblings are the other rules for the same company: they have a certificate in common with a.
func (f Foreign) siblings(a *ForeignAuthority) []*ForeignAuthority {
	return slices.DeleteFunc(f.state.foreign.Values(), func(other *ForeignAuthority) bool {
		return other.Name == a.Name || !slices.ContainsFunc(other.Certificates, func(c []byte) bool {
			return slices.ContainsFunc(a.Certificates, func(own []byte) bool { return bytes.Equal(c, own) })
		})
	})
}

// TrustAuthority records an authority and its rule, or replaces both. Denials stay: a new rule is no pardon.
type TrustAuthority struct {
	Authority ForeignAuthority `cbor:"1,keyasint,omitzero"` // without what the cluster sets: Since, Denied, By, With and Outdated
	Reason    string           `cbor:"2,keyasint,omitempty"`
	// Returning says that it is the one that had this name before it was distrusted: grants and labels may still name its people.
	Returning bool `cbor:"3,keyasint,omitempty"`
}

func (c TrustAuthority) basis(s *State) any { return s.Foreign().Authority(c.Authority.Name) }

// issuer is what must stay the same under one name, or another person would be taken for the same one.
func (a ForeignAuthority) issuer() string {
	if a.Provider == nil {
		return "certificates"
	}
	return a.Provider.Issuer + " by claim " + a.Provider.SubjectClaim
}

// vouchesFor reports whether an identity or group is one of the authority's.
func (a ForeignAuthority) vouchesFor(w Who) bool { return w.Authority() == a.Name }

func foreignSubject(name string) string { return "authority/" + name }

// apply is always a restriction, also for a new authority: when it is acknowledged, every node goes by this rule and by no other.
func (c TrustAuthority) apply(x *execution) error {
	a := c.Authority
	if err := a.check(); err != nil {
		return err
	}
	if x.alone {
		return refuse(CodeConflict, "a rule also gives rights, and a restore repeats only what takes rights away: "+
			"set it again (conclave client-cert trust)")
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	before := x.state.Foreign().Authority(a.Name)
	if n := x.state.foreign.Len(); before == nil && n >= MaxForeignAuthorities {
		return refuse(CodeLimit, "%d external CAs are trusted, which is the limit: remove one (conclave client-cert distrust)", n)
	}
	name := ActorOf(x.state.cluster.ID, RoleForeign, a.Name)
	had, known := x.state.identities.Get(name)
	rebinds := known && had.Issuer != a.issuer() && x.state.FeatureLevel() >= bindByNameLevel && before.CanBindByName(a)
	switch {
	case rebinds:
		if err := before.checkBindByName(x.state); err != nil {
			return err
		}
	case known && had.Issuer != a.issuer():
		return refuse(CodeExists, "the name %s belongs to another issuer (%s), and grants and logs identify its users by it: choose another name",
			a.Name, had.Issuer)
	case known && before == nil && !c.Returning:
		return refuse(CodeExists, "%s was trusted before, and grants and labels may still name its users: "+
			"if it is the same one, pass --returning; otherwise choose another name", a.Name)
	}
	if err := cmp.Or(x.requireCredentialApprovals(true, a.vouchesFor), x.roomForBarrier()); err != nil {
		return err
	}
	if !known {
		x.state.identities.Set(name, &Identity{ID: name, Since: x.index, Issuer: a.issuer()})
	}
	if rebinds {
		a.bindByName(x, *had)
	}
	x.restrict(foreignSubject(a.Name))
	a.Since, a.Denied, a.By, a.With, a.Outdated = x.index, nil, x.entry.Actor, x.entry.Credential.Serial, false
	from := ""
	if before != nil {
		from, a.Denied = before.Match, before.Denied
		before.bequeath(x)
	} else if known {
		a.Denied = had.Denied
	}
	x.state.foreign.Set(a.Name, &a)
	sums := make([]string, len(a.Certificates))
	for i, der := range a.Certificates {
		sums[i] = fmt.Sprintf("sha256:%x", sha256.Sum256(der))
	}
	told := Event{Subject: foreignSubject(a.Name), SubjectID: a.Name, From: from, To: a.Match, Reason: c.Reason, Detail: "identity=" + a.Identity + " groups=" + joined(a.Groups)}
	if p := a.Provider; p != nil {
		told.To, told.Detail = p.Issuer, fmt.Sprintf("audience=%s identity=%s groups=%s", p.Audience, p.IdentityClaim, p.GroupsClaim)+p.detail()
	}
	if rebinds {
		told.Detail += fmt.Sprintf(" subject=%s subject_was=%s", a.Provider.SubjectClaim, before.Provider.SubjectClaim)
	}
	told.Detail += fmt.Sprintf(" max_life=%s certificates=%s", a.MaxLife, joined(sums))
	x.emit(told)
	x.endSessions(a.Name, "", "its provider's settings were changed")
	return nil
}

// replay ends the sessions again, and the rule that the command replaced, whose CA may be compromised. The record stays for its
// denials. An authority that the backup lacks is not trusted.
func (c TrustAuthority) replay(r *restore) Taken {
	was := r.state.Foreign().Authority(c.Authority.Name)
	if was == nil {
		return Taken{}
	}
	replaced := !was.sameRule(c.Authority)
	if replaced {
		a := *was
		a.Outdated = true
		r.state.foreign.Set(a.Name, &a)
	}
	r.endSessions(was.Name, "", "its provider's settings were changed")
	if replaced && was.Provider != nil {
		r.cannot("the new settings may also add access, so the provider admits nobody: set it again (conclave provider add)")
		return r.finish(foreignSubject(was.Name))
	}
	if replaced {
		return r.repeat(foreignSubject(was.Name), c)
	}
	return Taken{Applied: len(r.events) > 0}
}

// Stands says why the rule lets nobody in; nil if nothing is against it.
func (a *ForeignAuthority) Stands() error {
	if a.Outdated {
		return refuse(CodeDenied, "%s was changed after the backup from which the cluster was restored: "+
			"an administrator must set it again (conclave client-cert trust, or conclave provider add)", a.Name)
	}
	return nil
}

// sameRule: what was denied may differ, and who set the rule, and when.
func (a ForeignAuthority) sameRule(b ForeignAuthority) bool {
	return a.Match == b.Match && a.Identity == b.Identity && a.MaxLife == b.MaxLife && slices.Equal(a.Groups, b.Groups) && slices.EqualFunc(a.Certificates, b.Certificates, bytes.Equal) &&
		reflect.DeepEqual(a.Provider, b.Provider)
}

// check: certificates and templates are not parsed here, because libraries change what they accept (see InitCluster). The node that is called has done it.
func (a ForeignAuthority) check() error {
	if err := ValidPersonName(a.Name); err != nil {
		return err
	}
	if isRole(a.Name) {
		return invalid("%s is a role, so it cannot be the name of an external CA", a.Name)
	}
	if n := len(a.Certificates); n == 0 && a.Provider == nil || n > maxForeignCertificates {
		return invalid("an external CA needs 1 to %d certificates, not %d", maxForeignCertificates, n)
	}
	size := 0
	for _, der := range a.Certificates {
		if len(der) == 0 {
			return invalid("a certificate of the external CA is empty")
		}
		size += len(der)
	}
	if size > maxCertificate {
		return invalid("the external CA's certificates have %d bytes in total; the limit is %d", size, maxCertificate)
	}
	if a.Provider != nil {
		if a.Match != "" || a.Identity != "" || len(a.Groups) > 0 {
			return invalid("a provider uses claims, and cannot have a rule for certificates")
		}
		return a.Provider.check(a.MaxLife)
	}
	if len(a.Groups) > maxForeignGroups {
		return invalid("a rule may have at most %d groups, not %d", maxForeignGroups, len(a.Groups))
	}
	for _, t := range append([]string{a.Match, a.Identity}, a.Groups...) {
		if t == "" {
			return invalid("a rule needs a match and an identity, and cannot have an empty group")
		}
		if err := validText("a part of the rule", t, maxTemplate); err != nil {
			return err
		}
	}
	if a.MaxLife < time.Minute || a.MaxLife > MaxForeignLife {
		return invalid("the maximum lifetime of an external CA's certificates must be one minute to %s, not %s, because the cluster does not "+
			"see that CA's revocations", MaxForeignLife, a.MaxLife)
	}
	return nil
}

// DistrustAuthority forgets an authority and its rule. Its denials count again if it returns, and those of certificates stay under the other rules of the same company.
type DistrustAuthority struct {
	Name   string `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// bequeath hands the denied certificates to the other rules for the same company, before this one ends or gets other certificates.
func (a *ForeignAuthority) bequeath(x *execution) {
	for _, sibling := range x.state.Foreign().siblings(a) {
		heir := *sibling
		for _, d := range a.Denied {
			if _, has := heir.Denies(d.Serial, ""); d.Serial != "" && !has {
				heir.Denied = append(slices.Clip(heir.Denied), d)
			}
		}
		x.state.foreign.Set(heir.Name, &heir)
	}
}

func (c DistrustAuthority) apply(x *execution) error {
	a, err := x.foreignNamed(c.Name)
	if err != nil {
		return err
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if err := x.roomForBarrier(); err != nil {
		return err
	}
	x.restrict(foreignSubject(a.Name))
	a.bequeath(x)
	if name := x.state.Access().Identity(ActorOf(x.state.cluster.ID, RoleForeign, a.Name)); name != nil {
		kept := *name
		kept.Denied = a.Denied
		x.state.identities.Set(kept.ID, &kept)
	}
	x.state.foreign.Delete(a.Name)
	x.emit(Event{Subject: foreignSubject(a.Name), SubjectID: a.Name, From: a.Match, Reason: c.Reason})
	x.endSessions(a.Name, "", "its provider was removed")
	x.endRequestsOf(func(who string) bool { return strings.HasPrefix(who, a.Name+"/") }, "the requester's authority is no longer trusted")
	x.revokePasskeys(func(p *Passkey) bool { return p.Holder.Who.Authority() == a.Name }, "its holder's provider was removed")
	return nil
}

func (c DistrustAuthority) replay(r *restore) Taken { return r.repeat(clusterSubject, c) }

func (x *execution) foreignNamed(name string) (ForeignAuthority, error) {
	a := x.state.Foreign().Authority(name)
	if a == nil {
		return ForeignAuthority{}, refuse(CodeNotFound, "no external CA %q is trusted", clip(name))
	}
	return *a, nil
}

// DenyForeign refuses one certificate or one identity of an authority, or accepts it again.
type DenyForeign struct {
	Authority string `cbor:"1,keyasint,omitempty"`
	Serial    string `cbor:"2,keyasint,omitempty"` // this, or Identity
	Identity  string `cbor:"3,keyasint,omitempty"`
	Reason    string `cbor:"4,keyasint,omitempty"`
	Undo      bool   `cbor:"5,keyasint,omitempty"`
}

// urgent: a pardon can wait for a clock.
func (c DenyForeign) urgent() bool { return !c.Undo }

// basis: whoever was accepted and denied again has another denial.
func (c DenyForeign) basis(s *State) any { return s.Foreign().Authority(c.Authority) }

// apply: who denies again waits for the first denial.
func (c DenyForeign) apply(x *execution) error {
	if by, _ := x.state.Certificate(x.entry.Credential); c.Undo && by.Token != nil { // see Admits
		return refuse(CodeDenied, "an API token cannot remove a denial; call with a certificate")
	}
	if role := x.entry.Actor.Role(); c.Undo && (role == RoleUser || role == RoleAuditor || role == RoleForeign) {
		return refuse(CodeDenied, "only an administrator can remove a denial")
	}
	a, err := x.foreignNamed(c.Authority)
	if err != nil {
		return err
	}
	if err := c.check(x, &a); err != nil {
		return err
	}
	names := []string{c.Identity}
	if a.Provider != nil && c.Serial == "" {
		names = x.state.Foreign().meant(&a, c.Identity, x.state.cluster.sameForeign)
	}
	at := func(name string) int {
		return slices.IndexFunc(a.Denied, func(d Denial) bool { return d.Serial == c.Serial && d.Identity == name })
	}
	first, fresh := at(names[0]), slices.DeleteFunc(slices.Clone(names), func(name string) bool { return at(name) >= 0 })
	switch {
	case c.Undo && first < 0:
		return refuse(CodeNotFound, "external CA %s has no denial of serial %q, identity %q", a.Name, c.Serial, c.Identity)
	case !c.Undo && len(fresh) == 0:
		x.result.Barrier = a.Denied[first].Index
		return nil
	case !c.Undo && len(a.Denied)+len(fresh) > MaxDenials:
		return refuse(CodeLimit, "%d certificates and identities of %s are denied, which is the limit: "+
			"undo the denials of expired certificates, or distrust the CA", len(a.Denied), a.Name)
	}
	readmits := func(w Who) bool {
		if c.Serial != "" { // the state does not know whose certificate it is, and the denial counts under every rule for its CA
			return a.vouchesFor(w) || slices.ContainsFunc(x.state.Foreign().siblings(&a), func(b *ForeignAuthority) bool {
				return b.vouchesFor(w)
			})
		}
		return (a.vouchesFor(w) && w.IsGroup()) || w.Alike(Who(a.Name+"/"+names[0]))
	}
	if err := cmp.Or(x.requireCredentialApprovals(c.Undo, readmits), x.roomForBarrier()); err != nil {
		return err
	}
	x.restrict(foreignSubject(a.Name)) // a pardon too: then every node accepts him when it is acknowledged
	told := func(from, to, name string) {
		detail := "serial=" + c.Serial + " identity=" + Quoted(name)
		x.emit(Event{Subject: foreignSubject(a.Name), SubjectID: a.Name, From: from, To: to, Reason: c.Reason, Detail: detail})
	}
	if c.Undo {
		a.Denied, fresh = slices.Delete(slices.Clone(a.Denied), first, first+1), nil
		told("denied", "accepted", names[0])
	}
	for _, name := range fresh {
		a.Denied = append(slices.Clip(a.Denied), Denial{Serial: c.Serial, Identity: name, Reason: c.Reason, Index: x.index, At: x.state.now})
		if told("accepted", "denied", name); name != "" {
			x.endSessions(a.Name, name, "its holder was denied")
			x.endRequestsOf(func(who string) bool { return x.state.cluster.sameForeign(who, a.Name+"/"+name) }, "the requester was denied")
			x.revokePasskeys(func(p *Passkey) bool { return p.Holder.Who.Alike(Who(a.Name + "/" + name)) }, "its holder was denied")
		}
	}
	x.state.foreign.Set(a.Name, &a)
	return nil
}

func (c DenyForeign) replay(r *restore) Taken {
	if c.Undo {
		return Taken{}
	}
	if c.Serial == "" || r.state.Foreign().Authority(c.Authority) != nil {
		return r.repeat(foreignSubject(c.Authority), c)
	}
	var parts []Command // the rule is newer than the backup, and any of those here may be for the same company
	for _, a := range r.state.Foreign().Authorities() {
		c.Authority = a.Name
		parts = append(parts, c)
	}
	return r.repeat(clusterSubject, parts...)
}

func (c DenyForeign) check(x *execution, a *ForeignAuthority) error {
	switch {
	case (c.Serial == "") == (c.Identity == ""):
		return invalid("a denial needs either a serial number or an identity")
	case c.Serial != "" && (!isLowerHex(c.Serial) || len(c.Serial) > maxSerial):
		return invalid("serial %q is not lower-case hex of at most %d digits", clip(c.Serial), maxSerial)
	case c.Identity != "" && !isPlainName(c.Identity) && (a.Provider == nil || !IsForeignName(c.Identity)):
		return invalid("%q is not a valid client name", clip(c.Identity))
	case c.Identity != "":
		return cmp.Or(x.checkNamesLevel(Who(c.Authority+"/"+c.Identity)), ValidReason(c.Reason))
	}
	return ValidReason(c.Reason)
}

// validUser accepts what the label users lists: a user of the cluster, AUTHORITY/IDENTITY of a foreign authority, or its @AUTHORITY/GROUP.
func validUser(s string) error {
	authority, name, foreign := strings.Cut(strings.TrimPrefix(s, "@"), "/")
	if !foreign && authority == s {
		return ValidPersonName(s)
	}
	if !isName(authority, 64) || !IsForeignName(name) || isRole(authority) {
		return invalid("user %q: write NAME, or AUTHORITY/NAME or @AUTHORITY/GROUP for clients of an external CA", clip(s))
	}
	return nil
}
