package fsm

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// MaxApplianceLife is the longest validity of a certificate for an appliance that cannot renew its certificate. Such a certificate can
	// still be revoked at any time, like any other.
	MaxApplianceLife = 3650 * 24 * time.Hour
	// MaxClientAddresses is how many client IP addresses are recorded individually for one certificate.
	MaxClientAddresses = 16

	// otherAddresses is recorded in place of an address once a certificate has MaxClientAddresses addresses. This entry is never removed,
	// so the certificate then counts as in use until it is revoked.
	otherAddresses = "others"
)

// RecordClientAddress records that the machine at an IP address has presented a certificate. The cluster uses this to know which machines
// still hold an old certificate. Database replicas share copies of one certificate, and often only the primary renews it. Recent calls
// would not reveal the others, because a database may call only when it starts.
//
// When an address first presents a certificate, the machine is assumed to have replaced its older certificates. The address is therefore
// removed from the same identity's certificates that expire sooner. If the address later presents such an older certificate again, it stays
// recorded for that certificate, because several machines may share the address.
type RecordClientAddress struct {
	Serial  string `cbor:"1,keyasint,omitempty"`
	Address string `cbor:"2,keyasint,omitempty"` // an IP address
}

func (RecordClientAddress) by(s *State, from NodeID) bool { return s.enrolled(from) }

// Changes reports whether the command would change the state.
func (c RecordClientAddress) Changes(s *State) bool {
	shown := s.CertificateRecord(c.Serial)
	return shown != nil && shown.Role == RoleUser && shown.Token == nil && shown.RevokedAt == 0 &&
		len(shown.Addresses) <= MaxClientAddresses && !slices.Contains(shown.Addresses, c.Address)
}

func (c RecordClientAddress) apply(x *execution) error {
	if a, err := netip.ParseAddr(c.Address); err != nil || a.Zone() != "" {
		return invalid("%q is not an IP address", clip(c.Address))
	}
	if !c.Changes(x.state) {
		return nil
	}
	shown, address := *x.state.CertificateRecord(c.Serial), c.Address
	if len(shown.Addresses) == MaxClientAddresses {
		address = otherAddresses
	}
	shown.Addresses = append(slices.Clone(shown.Addresses), address)
	x.state.certificates.Set(shown.Serial, &shown)
	for _, old := range x.state.certificates.Values() {
		i := slices.Index(old.Addresses, c.Address)
		if i >= 0 && old.Role == shown.Role && old.Name == shown.Name && old.NotAfter.Before(shown.NotAfter) {
			left := *old
			// Appending to nil gives nil for an empty list, which is also what decoding a snapshot gives.
			left.Addresses = append([]string(nil), slices.Concat(old.Addresses[:i], old.Addresses[i+1:])...)
			x.state.certificates.Set(left.Serial, &left)
		}
	}
	return nil
}

// CertificatesInUse returns the certificates of KMIP clients that some machine still holds, and that expire at or before the given time. A
// certificate that has already expired is included until it is revoked. The results must not be modified.
func (s *State) CertificatesInUse(by Time) (found []*Certificate) {
	clients := s.objectClients()
	s.certificates.Scan(func(_ string, c *Certificate) bool {
		if len(c.Addresses) > 0 && c.RevokedAt == 0 && !c.NotAfter.After(by) && clients[WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name))] {
			found = append(found, c)
		}
		return true
	})
	return found
}

// ExpiringObjectClients returns the KMIP clients that are about to lose access because a certificate expires at or before the time by. A
// certificate counts if it was neither renewed nor revoked, or if a machine still uses it.
//
// Each issued certificate is considered separately, because database replicas share one name. A client stays in the list after all its
// certificates have expired.
func (s *State) ExpiringObjectClients(now, by Time) (ending []Who) {
	for _, c := range s.ExpiringObjectClientCerts(now, by) {
		ending = append(ending, WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name)))
	}
	slices.Sort(ending)
	return slices.Compact(ending)
}

// ExpiringObjectClientCerts returns the expiring certificates of KMIP clients, chosen as ExpiringObjectClients describes. They are in no
// order, and a certificate may appear twice.
func (s *State) ExpiringObjectClientCerts(now, by Time) []*Certificate {
	clients := s.objectClients()
	type line struct {
		who    Who
		origin string
	}
	lasts := map[line]*Certificate{}
	latest := map[Who]Time{}
	s.certificates.Scan(func(_ string, c *Certificate) bool {
		if who := WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name)); clients[who] && c.Token == nil && c.RevokedAt == 0 {
			if l := (line{who, c.origin()}); lasts[l] == nil || c.NotAfter.After(lasts[l].NotAfter) {
				lasts[l] = c
			}
			latest[who] = max(latest[who], c.NotAfter)
		}
		return true
	})
	ending := s.CertificatesInUse(by)
	for l, c := range lasts {
		if replaced := c.NotAfter.Before(now) && !latest[l.who].Before(now); !c.NotAfter.After(by) && !replaced {
			ending = append(ending, c)
		}
	}
	return ending
}

// objectClients returns the identities that count as KMIP clients. An identity counts if one of its grants explicitly lists an operation on
// KMIP objects. It also counts if a role allows it to fetch objects on a path where objects exist.
func (s *State) objectClients() map[Who]bool {
	clients := map[Who]bool{}
	for _, g := range s.Access().Grants() {
		named := slices.ContainsFunc(g.Actions, func(a string) bool { return slices.Contains(objectUses, Action(a)) })
		if !g.Deny && (named || g.Names(OpFetch.Deed()) && len(s.Objects(g.Scope, ObjectFilter{}, s.now)) > 0) {
			clients[g.Who] = true
		}
	}
	for _, group := range s.Access().Groups() {
		for _, m := range group.Members {
			clients[m.Who] = clients[m.Who] || clients[groupWho(group.Name)]
		}
	}
	return clients
}
