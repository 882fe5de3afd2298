package fsm

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// MaxCredentialCalls is the most calls that one RecordCredentialUse command may report.
const MaxCredentialCalls = 4096

// authorityPrefix starts the id of the usage record of an external CA. All clients of one external CA share a single record, whose id is
// this prefix followed by the CA's name.
const authorityPrefix = "authority/"

// CredentialUse records where and when a credential was presented, even if the credential had expired. It is used for alerts, and never
// affects access. It is stored separately from the credential's own record, because any change to that record makes nodes drop their cached
// access decisions.
type CredentialUse struct {
	// ID identifies the certificate, token or external CA whose use is recorded; see State.UsageRecordID.
	ID string `cbor:"1,keyasint,omitempty" level:"5"`
	// Machines lists the addresses that presented the credential, most recent first. At most MaxClientAddresses are kept.
	Machines []ClientMachine `cbor:"2,keyasint,omitempty" level:"5"`
	// Margin shows how early a token's holder renews the token. It is the longest remaining lifetime that the token had at any such
	// renewal, or zero if the holder has never renewed it.
	Margin time.Duration `cbor:"3,keyasint,omitempty" level:"5"`
}

// ClientMachine is an address from which a credential was presented.
type ClientMachine struct {
	Address string        `cbor:"1,keyasint,omitempty" level:"5"` // empty if the connection had no IP address
	First   Time          `cbor:"2,keyasint,omitempty" level:"5"`
	Last    Time          `cbor:"3,keyasint,omitempty" level:"5"`
	Pause   time.Duration `cbor:"4,keyasint,omitempty" level:"5"` // the longest gap between two reported calls
}

// Last returns the time of the latest reported call, or zero if no call was reported.
func (u CredentialUse) Last() Time {
	if len(u.Machines) == 0 {
		return 0
	}
	return u.Machines[0].Last
}

// Machine returns the record of the calls from an address, or the zero value if there were none.
func (u CredentialUse) Machine(address string) ClientMachine {
	for _, m := range u.Machines {
		if m.Address == address {
			return m
		}
	}
	return ClientMachine{}
}

// CredentialUse returns the usage record with the given id (see UsageRecordID). If no use has been recorded, it returns an empty record.
func (s *State) CredentialUse(id string) CredentialUse {
	u, _ := deref(s.credentialUses.Get(id))
	u.ID = id
	return u
}

// RecordsUseOf reports whether the cluster has been recording credential use for the whole time since c was issued.
func (s *State) RecordsUseOf(c *Certificate) bool {
	return s.FeatureLevel() >= FinishedLevel && !c.NotBefore.Before(max(s.ledger.WritesSince, s.cluster.Unaccounted))
}

// Credentials yields the certificates and tokens, except sessions and child tokens. The records must not be modified.
func (s *State) Credentials() iter.Seq[*Certificate] {
	return func(yield func(*Certificate) bool) {
		s.certificates.Scan(func(_ string, c *Certificate) bool { return c.isFromLogin() || yield(c) })
	}
}

// isFromLogin reports whether c is a session or a child token, which its holder replaces by logging in again.
func (c Certificate) isFromLogin() bool {
	return c.Role == RoleForeign || (c.Token != nil && c.Token.Parent != "")
}

// UsageRecordID returns the id of the usage record for a caller's credential, or "" if the use of that credential is not tracked. The use
// of a child token is recorded under its parent token.
func (s *State) UsageRecordID(who Actor, shown Credential) string {
	c, recorded := s.Certificate(shown)
	id := ""
	if a := s.Foreign().Vouching(who); a != nil {
		id = a.UsageRecordID()
	} else if recorded && c.Token != nil {
		id = cmp.Or(c.Token.Parent, c.Serial)
	} else if recorded {
		id = c.Serial
	}
	if !s.tracksCredential(id) {
		return ""
	}
	return id
}

// UsageRecordID returns the id under which the calls of the CA's clients are recorded.
func (a *ForeignAuthority) UsageRecordID() string { return authorityPrefix + a.Name }

func (s *State) tracksCredential(id string) bool {
	if name, is := strings.CutPrefix(id, authorityPrefix); is {
		a := s.Foreign().Authority(name)
		return a != nil && a.Provider == nil
	}
	c := s.CertificateRecord(id)
	return c != nil && c.RevokedAt == 0 && !c.isFromLogin()
}

// RecordCredentialUse is the command by which a node reports which credentials clients have presented to it.
type RecordCredentialUse struct {
	Calls []CredentialCall `cbor:"1,keyasint,omitempty" level:"5"`
}

// CredentialCall is one item of a RecordCredentialUse command. It says that a credential was presented from an address at a given time.
type CredentialCall struct {
	ID      string `cbor:"1,keyasint,omitempty" level:"5"`
	Address string `cbor:"2,keyasint,omitempty" level:"5"`
	At      Time   `cbor:"3,keyasint,omitempty" level:"5"`
}

func (RecordCredentialUse) by(s *State, from NodeID) bool { return s.usesKeys(from) }

func (c RecordCredentialUse) apply(x *execution) error {
	if len(c.Calls) > MaxCredentialCalls {
		return invalid("an entry may record at most %d calls, not %d", MaxCredentialCalls, len(c.Calls))
	}
	for _, call := range c.Calls {
		if a, err := netip.ParseAddr(call.Address); call.Address != "" && (err != nil || a.Zone() != "") {
			return invalid("%q is not an IP address", clip(call.Address))
		}
	}
	for _, call := range c.Calls {
		if call.At > 0 && x.state.tracksCredential(call.ID) {
			u := x.state.CredentialUse(call.ID).withCall(call.Address, min(call.At, x.state.now))
			x.state.credentialUses.Set(u.ID, &u)
		}
	}
	return nil
}

// withCall returns u with a call added. It tolerates reports that arrive twice, or out of order.
func (u CredentialUse) withCall(address string, at Time) CredentialUse {
	m := ClientMachine{Address: address, First: at, Last: at}
	if old := u.Machine(address); !old.Last.IsZero() {
		m.First = min(old.First, at)
		m.Last = max(old.Last, at)
		m.Pause = max(old.Pause, at.Sub(old.Last))
	}
	all := slices.DeleteFunc(slices.Clone(u.Machines), func(other ClientMachine) bool { return other.Address == address })
	all = append(all, m)
	slices.SortStableFunc(all, func(a, b ClientMachine) int { return cmp.Compare(b.Last, a.Last) })
	u.Machines = all[:min(len(all), MaxClientAddresses)]
	return u
}

// noteRenewal records how much lifetime a token had left when its own holder renewed it. It must be called before the token's expiry is
// extended.
func (x *execution) noteRenewal(token Certificate) {
	if x.state.FeatureLevel() < FinishedLevel || x.entry.Credential.Serial != token.Serial || token.isFromLogin() {
		return
	}
	u := x.state.CredentialUse(token.Serial)
	u.Margin = max(u.Margin, token.End().Sub(x.state.now), time.Second)
	x.state.credentialUses.Set(u.ID, &u)
}
