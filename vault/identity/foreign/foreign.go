package foreign

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// DefaultLife of a client's certificate: a day, and an hour because authorities date back.
const DefaultLife = 25 * time.Hour

const (
	// maxChain bounds what a stranger has a node verify: the client's certificate, and those between it and the recorded one.
	maxChain = 5
	// maxSerial is RFC 5280's 20 octets in hex. A longer one could not be denied.
	maxSerial = 40
)

// Check is what the state machine leaves to the node that is called: the authority's certificates are some, and the rule is one.
func Check(a fsm.ForeignAuthority, cluster string) error {
	if strings.HasPrefix(strings.ToLower(a.Match), "spiffe://"+cluster+"/") {
		return fmt.Errorf("the match %q covers this cluster's own names, which no external CA may issue", a.Match)
	}
	if _, err := newRule(a.Match, a.Identity, a.Groups); err != nil {
		return err
	}
	_, err := roots(a)
	return err
}

// Overlap reports whether two authorities can vouch for one certificate, which Identify then refuses: they have a certificate in common, or one signed the other's, and
// a name for each rule can stand in it. Neither knows which certificates there are.
func Overlap(a, b fsm.ForeignAuthority) bool {
	one, errOne := newRule(a.Match, a.Identity, a.Groups)
	other, errOther := newRule(b.Match, b.Identity, b.Groups)
	return errOne == nil && errOther == nil && one.overlaps(other) && slices.ContainsFunc(a.Certificates, func(first []byte) bool {
		return slices.ContainsFunc(b.Certificates, func(second []byte) bool { return related(first, second) })
	})
}

func related(first, second []byte) bool {
	a, errA := x509.ParseCertificate(first)
	b, errB := x509.ParseCertificate(second)
	return errA == nil && errB == nil && (bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) ||
		certpath.SignedBy(a, b) == nil || certpath.SignedBy(b, a) == nil)
}

func roots(a fsm.ForeignAuthority) (all []*x509.Certificate, _ error) {
	for _, der := range a.Certificates {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("a certificate of the CA cannot be read: %w", err)
		}
		if !c.BasicConstraintsValid || !c.IsCA || c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageCertSign == 0 {
			return nil, fmt.Errorf("the certificate of %q may not sign certificates: give the CA's own certificate", c.Subject)
		}
		all = append(all, c)
	}
	return all, nil
}

// Path leads from a client's certificate to one of the rule's.
type Path struct {
	Above policy.Names // see policy.Principal
	Until time.Time    // when the first of its certificates ends
}

// Vouch says who shows a chain, the client's own certificate first, if the authority vouches for it at a time; and by which paths, the one that lasts longest first.
func Vouch(a fsm.ForeignAuthority, chain []*x509.Certificate, now time.Time) (Client, []Path, error) {
	none := func(err error) (Client, []Path, error) { return Client{}, nil, err }
	r, err := newRule(a.Match, a.Identity, a.Groups)
	if err != nil {
		return none(err)
	}
	leaf := chain[0]
	who, misnamed := r.apply(leaf)
	if errors.Is(misnamed, errNoName) { // which costs nothing to see, so it comes first
		return none(misnamed)
	}
	paths, err := verify(a, chain, now)
	if err != nil {
		return none(err)
	}
	if misnamed != nil {
		return none(misnamed)
	}
	if life := leaf.NotAfter.Sub(leaf.NotBefore); life > a.MaxLife {
		return none(fmt.Errorf("the certificate is valid for %s, but CA %s is limited to %s: get one with a shorter lifetime",
			life, a.Name, a.MaxLife))
	}
	if serial := pki.Serial(leaf); serial == "" || len(serial) > maxSerial {
		return none(fmt.Errorf("the certificate's serial number has %d octets, not 1 to 20", len(serial)/2))
	}
	return who, paths, nil
}

// errUnsigned says why to whom it concerns, and nobody else: see Identify.
var errUnsigned = errors.New("the certificate is not accepted under a trusted CA")

func verify(a fsm.ForeignAuthority, chain []*x509.Certificate, now time.Time) (paths []Path, err error) {
	if len(chain) > maxChain {
		return nil, fmt.Errorf("%w: %d certificates were presented; the limit is %d", errUnsigned, len(chain), maxChain)
	}
	if chain[0].IsCA {
		return nil, fmt.Errorf("%w: it is a CA certificate, not a client certificate", errUnsigned)
	}
	trusted, err := roots(a)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnsigned, err)
	}
	chains, err := certpath.Verify(chain, trusted, now, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnsigned, err)
	}
	for _, verified := range chains {
		first := slices.MinFunc(verified, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		var above []string
		for _, c := range verified[1:] {
			above = append(above, fsm.Fingerprint(pki.Fingerprint(c)).String())
		}
		slices.Sort(above)
		paths = append(paths, Path{policy.NamesOf(above), first.NotAfter})
	}
	slices.SortStableFunc(paths, func(a, b Path) int { return b.Until.Compare(a.Until) })
	return paths, nil
}

// firstUnstolen picks the first path without a stolen key. An authority may be certified by two others, of which one is stolen.
func firstUnstolen(s *fsm.State, paths []Path) (_ Path, err error) {
	for _, path := range paths {
		if err = policy.Unstolen(s, policy.Principal{Above: path.Above}); err == nil {
			return path, nil
		}
	}
	return Path{}, err
}

// Own reports whether a certificate names the cluster. Only what is recorded there counts then, whoever signed it.
func Own(c *x509.Certificate, cluster string) bool {
	for _, u := range c.URIs {
		if strings.EqualFold(u.Host, cluster) {
			return true
		}
	}
	return false
}

// Identify finds the one trusted authority that vouches for a chain. Strangers hear nothing of authorities that have not signed for them.
func Identify(s *fsm.State, chain []*x509.Certificate, now time.Time) (policy.Principal, time.Time, error) {
	var who policy.Principal
	var until time.Time
	var told error
	switch leaf := chain[0]; {
	case now.After(leaf.NotAfter):
		return who, until, fmt.Errorf("%w: it expired on %s; get a new one from your CA",
			policy.ErrUnauthenticated, leaf.NotAfter.Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return who, until, fmt.Errorf("%w: it is not valid before %s; check the clock",
			policy.ErrUnauthenticated, leaf.NotBefore.Format(time.RFC3339))
	}
	for _, a := range s.Foreign().Authorities() {
		if a.Provider != nil {
			continue
		}
		client, paths, err := Vouch(a, chain, now)
		switch {
		case errors.Is(err, errNoName), errors.Is(err, errUnsigned):
			continue
		case err != nil:
			told = fmt.Errorf("%w: %w", policy.ErrUnauthenticated, err)
			continue
		}
		path, err := firstUnstolen(s, paths)
		switch {
		case err != nil:
			told = err
			continue
		case who.Vouched != 0:
			return policy.Principal{}, time.Time{}, fmt.Errorf("%w: two trusted CAs accept it, and their rules give it different identities; "+
				"an administrator can separate the rules (conclave client-cert trust)", policy.ErrUnauthenticated)
		}
		until = path.Until
		who = policy.Principal{
			ID:         fsm.ActorOf(s.ClusterID(), fsm.RoleForeign, a.Name+"/"+client.Identity),
			Credential: fsm.Credential{Serial: pki.Serial(chain[0]), Key: pki.Fingerprint(chain[0]), NotAfter: fsm.TimeOf(chain[0].NotAfter)},
			Groups:     policy.NamesOf(client.Groups), Factors: policy.FactorCertificate, Vouched: a.Since, Above: path.Above,
		}
	}
	switch {
	case who.Vouched != 0:
		return who, until, nil
	case told != nil:
		return who, until, told
	}
	return who, until, fmt.Errorf("%w: no CA that the cluster trusts currently accepts it; an administrator can find the cause with: "+
		"conclave client-cert trust … --try CERTIFICATE", policy.ErrUnauthenticated)
}
