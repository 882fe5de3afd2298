package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Limits of security keys.
const (
	maxSecurityKeys  = 8    // of one person
	maxCredentialID  = 1023 // W3C Web Authentication Level 3 §4
	maxCredentialKey = 1100 // RSA with 8192 bits
	maxHostName      = 260
)

// SecurityKey is a WebAuthn credential. Nothing in it is secret, so a sealed node checks it, too.
type SecurityKey struct {
	ID     []byte `cbor:"1,keyasint,omitempty"`
	Public []byte `cbor:"2,keyasint,omitempty"` // COSE_Key, RFC 9052 §7
	Name   string `cbor:"3,keyasint,omitempty"`
	Domain string `cbor:"4,keyasint,omitempty"` // the relying party's id
	Host   string `cbor:"5,keyasint,omitempty"` // of the page on which it was added, with the port
	Count  uint32 `cbor:"6,keyasint,omitempty"` // of its signatures; 0: it does not count them
	Index  uint64 `cbor:"7,keyasint,omitempty"` // of the entry that added it
	At     Time   `cbor:"8,keyasint,omitempty"`
}

// KeyAt is the place of a security key among Keys; -1 if it is not there.
func (f *Factor) KeyAt(id []byte) int {
	if f == nil {
		return -1
	}
	return slices.IndexFunc(f.Keys, func(k SecurityKey) bool { return bytes.Equal(k.ID, id) })
}

// AddSecurityKey records one of the caller. It counts at once.
type AddSecurityKey struct {
	Key SecurityKey `cbor:"1,keyasint,omitzero"` // without Index and At
}

func (c AddSecurityKey) apply(x *execution) error {
	k := c.Key
	f, err := x.enrolling()
	err = cmp.Or(err, validSize("the credential's id", k.ID, 1, maxCredentialID), validSize("the credential's key", k.Public, 1, maxCredentialKey),
		validText("the name", k.Name, maxShort), validText("the domain", k.Domain, maxHostName), validText("the host", k.Host, maxHostName))
	switch {
	case err != nil:
		return err
	case k.Name == "" || k.Domain == "" || k.Host == "":
		return invalid("a security key needs a name, a domain and a host")
	case f.KeyAt(k.ID) >= 0:
		return refuse(CodeExists, "you have already added this security key")
	case len(f.Keys) >= maxSecurityKeys:
		return refuse(CodeLimit, "you have %d security keys, which is the limit; a reset removes all of them: conclave factor reset",
			maxSecurityKeys)
	}
	k.Index, k.At = x.index, x.state.now
	f.Keys, f.Since = append(slices.Clone(f.Keys), k), cmp.Or(f.Since, x.index)
	x.state.factors.Set(f.Holder, &f)
	detail := fmt.Sprintf("name=%s host=%s credential=%s", quote(k.Name), quote(k.Host), x.entry.Credential.Serial)
	x.emit(Event{Subject: identitySubject(f.Holder), To: "enrolled", Detail: detail})
	return nil
}

// VerifySecurityKey is a node's word that one of the caller's keys has signed a challenge.
type VerifySecurityKey struct {
	Added     uint64 `cbor:"1,keyasint,omitempty"` // SecurityKey.Index
	Challenge Time   `cbor:"2,keyasint,omitempty"` // when it was made. Each must be later than the last, so an answer counts once
	Count     uint32 `cbor:"3,keyasint,omitempty"`
}

func (c VerifySecurityKey) apply(x *execution) error {
	var f Factor
	if was := x.state.Factors().Of(x.entry.Actor); was != nil {
		f = *was
	}
	i := slices.IndexFunc(f.Keys, func(k SecurityKey) bool { return k.Index == c.Added })
	switch {
	case i < 0:
		return refuse(CodeConflict, "your second factor was reset in the meantime")
	case !c.Challenge.After(f.Answered):
		return refuse(CodeDenied, "this challenge, or a later one, was already answered: try again")
	case c.Challenge.After(x.state.now.Add(clockGrace)):
		return refuse(CodeConflict, "the clock of the node that created the challenge is ahead of the cluster's; see conclave status")
	case x.state.Factors().Until(f.Holder, x.entry.Credential).Sub(x.state.now) > FactorLife-time.Second: // a program could fill the log
		return refuse(CodeLimit, "you already verified a second factor within this second, and it is still valid")
	case f.Keys[i].Count != 0 && c.Count <= f.Keys[i].Count: // W3C Web Authentication Level 3 §6.1.1
		return refuse(CodeDenied, "the signature counter of security key %q went backwards, so the key may have been cloned: "+
			"conclave factor reset", f.Keys[i].Name)
	}
	f.Keys = slices.Clone(f.Keys)
	f.Keys[i].Count, f.Answered = c.Count, c.Challenge
	f.show(x)
	x.state.factors.Set(f.Holder, &f)
	detail := fmt.Sprintf("name=%s credential=%s", quote(f.Keys[i].Name), x.entry.Credential.Serial)
	x.emit(Event{Subject: identitySubject(f.Holder), To: "verified", Detail: detail})
	return nil
}
