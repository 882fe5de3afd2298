package members

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Trust records a foreign authority with its rule, or replaces both. Its certificates and templates are read here, because no replica does.
func (k *Keeper) Trust(ctx context.Context, c policy.Principal, id fsm.RequestID, order fsm.TrustAuthority) (uint64, error) {
	order.Authority.MaxLife = cmp.Or(order.Authority.MaxLife, foreign.DefaultLife)
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(order), fsm.Resource{})
	if err != nil {
		return 0, err
	}
	if err := foreign.Check(order.Authority, s.ClusterID()); err != nil {
		return 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	written, err := k.plane.Order(ctx, c, id, order)
	return written.Index, err
}

// Deny refuses a client of a foreign authority, or accepts it again. A denial that would hit nobody, or perhaps somebody else, is an error.
func (k *Keeper) Deny(ctx context.Context, c policy.Principal, id fsm.RequestID, order fsm.DenyForeign) (uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(order), fsm.Resource{})
	if err != nil {
		return 0, err
	}
	order.Identity = deniedIdentity(s, order)
	if !order.Undo { // that names what the list shows
		err = deniable(s, order)
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	order.Serial = pki.SerialOf(order.Serial)
	written, err := k.plane.Order(ctx, c, id, order)
	if err == nil && !order.Undo {
		err = missedSpellings(s, order)
	}
	return written.Index, err
}

// deniedIdentity returns the identity of a denial without the authority's name, as the provider or an earlier denial spells it.
func deniedIdentity(s *fsm.State, order fsm.DenyForeign) string {
	a, name := s.Foreign().Authority(order.Authority), strings.TrimSpace(order.Identity)
	if a == nil || name == "" {
		return name
	}
	if _, exact := a.Denies("", name); exact && a.Provider == nil {
		return name
	}
	prefix := a.Name + "/"
	if who, err := s.ReadWho(name); err == nil {
		if bare, has := strings.CutPrefix(string(who), prefix); has && (a.Provider != nil || foreign.CanName(*a, bare) == nil) {
			name = bare
		}
	}
	if _, exact := a.Denies("", name); !exact {
		if d, denied := a.DeniesAlike(name); denied && order.Undo {
			name = d.Identity
		} else {
			name = strings.TrimPrefix(string(s.Foreign().Respelled(fsm.Who(prefix+name))), prefix)
		}
	}
	if a.Provider != nil && strings.HasPrefix(name, prefix) { // Apply removes one prefix
		return prefix + name
	}
	return name
}

// missedSpellings names the people whose sessions a denial leaves open at feature level 1, where it matches one spelling.
// Revocations must work before the level is raised.
func missedSpellings(s *fsm.State, order fsm.DenyForeign) error {
	if s.FeatureLevel() >= fsm.ForeignNamesLevel {
		return nil
	}
	var missed []string
	for _, who := range s.Foreign().Spellings(fsm.Who(order.Authority + "/" + order.Identity)) {
		name := strings.TrimPrefix(string(who), order.Authority+"/")
		if _, denied := s.Foreign().Authority(order.Authority).Denies("", name); !denied && name != order.Identity {
			missed = append(missed, name)
		}
	}
	if len(missed) == 0 {
		return nil
	}
	const format = "%w: %s is denied, but at feature level 1 that misses other spellings of the name; deny each of them too: %s"
	return fmt.Errorf(format, control.ErrInvalid, order.Identity, strings.Join(missed, ", "))
}

func deniable(s *fsm.State, order fsm.DenyForeign) error {
	if a := s.Foreign().Authority(order.Authority); a != nil && a.Provider != nil && order.Serial != "" {
		return fmt.Errorf("%s is a provider, whose users have no certificates: deny an identity, or end a session with conclave "+
			"token revoke", a.Name)
	}
	if n, decimal := new(big.Int).SetString(order.Serial, 10); decimal {
		return fmt.Errorf("serial %s has digits only, and some programs write decimal numbers: if it is hex write 0x%s, if it is decimal write 0x%x", order.Serial, order.Serial, n)
	}
	if ofAuthority(s, order) {
		return fmt.Errorf("serial %s belongs to a CA, and a denial applies to one client's certificate; to reject everything "+
			"that the CA issued: %s", order.Serial, suggest.Command("conclave client-cert distrust %.80s", order.Authority))
	}
	known := s.Access().Identity(fsm.Who(order.Authority+"/"+order.Identity).Actor(s.ClusterID())) != nil // a provider may call somebody @kim
	if group, is := strings.CutPrefix(order.Identity, "@"); is && !known {
		return fmt.Errorf("%.80s is a group, and this denies one identity; forbid the group its actions: %s", order.Identity,
			suggest.Command("conclave deny @%.80s/%.255s ACTIONS PATH", order.Authority, strings.TrimPrefix(group, order.Authority+"/")))
	}
	if a := s.Foreign().Authority(order.Authority); a != nil && order.Identity != "" {
		return foreign.CanName(*a, order.Identity)
	}
	return nil
}

// ofAuthority reports whether the serial number is that of an authority's certificate that the cluster has.
// Short numbers do not count, because another issuer may have given the same one to a client.
func ofAuthority(s *fsm.State, order fsm.DenyForeign) bool {
	const unique = 16 // hex digits: 64 random bits
	serial, issuers := pki.SerialOf(order.Serial), s.Issuers()
	if len(serial) < unique {
		return false
	}
	var known [][]byte
	if a := s.Foreign().Authority(order.Authority); a != nil {
		known = append(known, a.Certificates...)
	}
	for _, i := range issuers.All() {
		if c := issuers.Issued(i.Key, strings.TrimLeft(serial, "0")); c != nil && c.Template == "" {
			known = append(known, c.Certificate)
		}
		for _, chain := range i.Chains {
			known = append(known, chain.Certificates...)
		}
	}
	return slices.ContainsFunc(known, func(der []byte) bool {
		c, err := x509.ParseCertificate(der)
		return err == nil && pki.Serial(c) == serial
	})
}

// Trusted lists the foreign authorities by name, with the state that has them.
func (k *Keeper) Trusted(ctx context.Context, c policy.Principal) ([]fsm.ForeignAuthority, *fsm.State, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadTrusted, fsm.Resource{})
	if err != nil {
		return nil, nil, err
	}
	return s.Foreign().Authorities(), s, nil
}
