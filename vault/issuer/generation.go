package issuer

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

// Term is a part of a CA certificate that the next one can inherit. The values are the names of the API's fields.
type Term string

// The terms.
const (
	TermSubject    Term = "subject"
	TermLife       Term = "life"
	TermPathLength Term = "path_length"
	TermPermitted  Term = "permitted"
	TermExcluded   Term = "excluded"
	TermUsages     Term = "usages"
	TermPolicies   Term = "policies"
	TermURIs       Term = "uris"
)

// Terms lists them all.
func Terms() []Term {
	return []Term{TermSubject, TermLife, TermPathLength, TermPermitted, TermExcluded, TermUsages, TermPolicies, TermURIs}
}

const (
	oidKeyUsage        = "2.5.29.15"
	oidNameConstraints = "2.5.29.30"
)

// extensionTerms are the extensions that hold one term.
var extensionTerms = map[string]Term{"2.5.29.37": TermUsages, "2.5.29.32": TermPolicies, "2.5.29.17": TermURIs}

// notCopied are the extensions that describe one certificate, its key or its parent, and the basic constraints, which are fields.
var notCopied = []string{
	"2.5.29.14", "2.5.29.35", "2.5.29.16", "2.5.29.19", // both key identifiers, the key's period, basic constraints
	"2.5.29.18", "2.5.29.31", "2.5.29.46", "1.3.6.1.5.5.7.1.1", // the parent's names and addresses
	"1.3.6.1.4.1.311.21.1", "1.3.6.1.4.1.311.21.2", "1.3.6.1.4.1.11129.2.4.2", // Microsoft's version and previous hash; SCTs
}

// generation is the certificate of a CA that its next one starts from, in a renewal and in a replacement by hand.
type generation struct {
	state *fsm.State
	ca    *fsm.Issuer
	chain fsm.Chain
	own   *x509.Certificate
	above []*x509.Certificate
	again bool // the next certificate is for the same key
}

// generationBefore returns what a certificate for a public key of a CA starts from: the present one for that key, or else the
// latest that the CA has put into use. It returns nil if the CA has no certificate.
func generationBefore(s *fsm.State, name fsm.KeyName, spki []byte) (*generation, error) {
	g := generation{state: s, ca: s.Issuers().Of(name)}
	if len(g.ca.Chains) == 0 {
		return nil, nil //nolint:nilnil // a first certificate has no predecessor
	}
	g.chain, _ = s.Issuers().NextChain(name)
	for _, c := range g.ca.Chains {
		if len(spki) > 0 && bytes.Equal(s.KeyRecord(name).VersionRecord(c.Version).PublicKey, spki) {
			g.chain = c
			g.again = true
		}
	}
	parsed, err := parseChain(g.chain)
	if err != nil {
		return nil, err
	}
	g.own = parsed.chain[0]
	g.above = parsed.chain[1:]
	return &g, nil
}

// life is how long the next certificate lasts: as the standing order says, or else as long as this one was meant to.
func (g *generation) life() time.Duration {
	if order := g.state.KeyRecord(g.ca.Key).Renewal; order != nil {
		return order.Life
	}
	life := LifeOf(g.own)
	if g.state.Issuers().IsCappedByParent(g.chain) {
		return max(life, intermediateLife)
	}
	return life
}

// LifeOf returns the lifetime that was asked for a CA certificate, as far as this cluster can give it.
func LifeOf(c *x509.Certificate) time.Duration {
	valid := c.NotAfter.Sub(c.NotBefore)
	return min(cmp.Or(valid.Round(time.Hour), valid), fsm.MaxAuthorityLife) // without the backdating
}

// subject returns the subject for a public key under a parent's chain. RFC 5280 finds the issuer of a CRL by its name, so under
// one name, the CRL of each key would hide that of the other.
func (g *generation) subject(spki []byte, above []*x509.Certificate) ([]byte, error) {
	if g.again {
		return g.own.RawSubject, nil
	}
	var former []string
	for _, c := range g.ca.Chains {
		if had, err := x509.ParseCertificate(c.Certificates[0]); err == nil {
			former = append(former, certname.Suffix(had.RawSubjectPublicKeyInfo))
		}
	}
	forms, err := certname.Successors(g.own.RawSubject, certname.Suffix(spki), former)
	if err != nil {
		return nil, invalid("the subject of %s cannot be read: %w", g.ca.Key, err)
	}
	at := slices.IndexFunc(forms, func(form []byte) bool { return certpath.AllowSubject(above, form) })
	return forms[max(at, 0)], nil // if the parent allows none, the check of the signed certificate says why
}

// explicit returns the subject for one that the caller gave. For the same key, the subject without its suffix stands for the
// present one, so a command that worked before a renewal works after it.
func (g *generation) explicit(given []byte) []byte {
	forms, _ := certname.Successors(given, certname.Suffix(g.own.RawSubjectPublicKeyInfo), nil) // it is the caller's to check
	if g.again && slices.ContainsFunc(forms, func(form []byte) bool { return certpath.SameName(form, g.own.RawSubject) }) {
		return g.own.RawSubject
	}
	return given
}

// extensions returns what the next certificate inherits, as bytes, so that no constraint is lost which this program cannot read.
func (g *generation) extensions(next *x509.Certificate, by authority, inherit []Term) ([]pkix.Extension, error) {
	var all []pkix.Extension
	for _, e := range g.own.Extensions {
		id := e.Id.String()
		term, isTerm := extensionTerms[id]
		if slices.Contains(notCopied, id) || (isTerm && !slices.Contains(inherit, term)) {
			continue
		}
		if id == oidNameConstraints {
			value, err := g.constraints(e.Value, next, by, inherit)
			if err != nil {
				return nil, invalid("the name constraints of %s cannot be read: %w", g.ca.Key, err)
			}
			if value == nil {
				continue
			}
			e.Value = value
		}
		all = append(all, e)
	}
	return all, nil
}

// unnamedExtensions lists those of a draft that no term stands for. Approvers must see that there are any.
func unnamedExtensions(next *x509.Certificate) string {
	var all []string
	for _, e := range next.ExtraExtensions {
		if id := e.Id.String(); extensionTerms[id] == "" && id != oidKeyUsage && id != oidNameConstraints {
			all = append(all, id)
		}
	}
	return strings.Join(all, " ")
}

// inheriting returns a request with the terms that it inherits taken from another.
func (a Authority) inheriting(from Authority) Authority {
	for _, term := range a.Inherit {
		switch term {
		case TermSubject:
			a.Name = from.Name
		case TermLife:
			a.Life = from.Life
		case TermPathLength:
			a.PathLength = from.PathLength
		case TermPermitted:
			a.Permitted = from.Permitted
		case TermExcluded:
			a.Excluded = from.Excluded
		case TermUsages:
			a.Usages = from.Usages
		case TermPolicies:
			a.Policies = from.Policies
		case TermURIs:
			a.URIs = from.URIs
		}
	}
	return a
}

func (a Authority) inherits(term Term) bool { return slices.Contains(a.Inherit, term) }

// successor is the draft of a CA certificate, and the terms that it has in the end.
type successor struct {
	*x509.Certificate
	terms   Authority
	warning string
}

// follow drafts the certificate of a CA for a public key, under a parent's chain. It starts from the CA's present certificate if
// the request inherits anything. A root has no chain above it.
func (a Authority) follow(s *fsm.State, request *x509.CertificateRequest, by authority) (successor, error) {
	if at := slices.IndexFunc(a.Inherit, func(t Term) bool { return !slices.Contains(Terms(), t) }); at >= 0 {
		return successor{}, invalid("%.40q cannot be inherited; use any of %q", a.Inherit[at], Terms())
	}
	spki, err := x509.MarshalPKIXPublicKey(request.PublicKey)
	if err != nil {
		return successor{}, invalid("%w", err)
	}
	g, err := generationBefore(s, a.Key, spki)
	if err != nil {
		return successor{}, err
	}
	if g == nil {
		a.Inherit = nil
	}
	subject, err := a.subject(g, request, spki, by)
	if err != nil {
		return successor{}, err
	}
	next := successor{terms: a}
	if next.Certificate, err = a.inheriting(Authority{}).draft(request.PublicKey, subject, g, by); err != nil {
		return successor{}, invalid("%w", err)
	}
	next.SubjectKeyId = g.keptKeyID()
	if len(a.Inherit) == 0 {
		return next, nil
	}
	if next.ExtraExtensions, err = g.extensions(next.Certificate, by, a.Inherit); err != nil {
		return successor{}, err
	}
	present := LimitsOf(g.own)
	if isRoot := len(g.above) == 0; isRoot == (len(by.chain) == 0) { // the lifetime of a root does not suit an intermediate
		present.Life = g.life()
	}
	next.terms = a.inheriting(present)
	if a.inherits(TermPathLength) {
		next.inheritPathLength(g.own.MaxPathLen, by)
	}
	next.warning = sentence(next.warning, g.moveWarning(by))
	return next, nil
}

// moveWarning is "" unless a parent's chain ends in another root than the CA's.
func (g *generation) moveWarning(by authority) string {
	if len(by.chain) == 0 {
		return ""
	}
	root := by.chain[len(by.chain)-1]
	if bytes.Equal(root.Raw, g.chain.Certificates[len(g.chain.Certificates)-1]) {
		return ""
	}
	return fmt.Sprintf("%s moves under another root, %s, which its relying parties must trust", g.ca.Key, certname.Subject(root))
}

// subject is the one that is inherited, given, or in the request. g is nil for a CA's first certificate.
func (a Authority) subject(g *generation, request *x509.CertificateRequest, spki []byte, by authority) ([]byte, error) {
	if a.inherits(TermSubject) {
		return g.subject(spki, by.chain)
	}
	subject, err := request.RawSubject, error(nil)
	if len(a.Name) > 0 {
		subject, err = caSubject(a.Name)
	}
	if err = cmp.Or(err, checkCommonName(subject)); err != nil {
		return nil, invalid("%w", err)
	}
	if g != nil {
		return g.explicit(subject), nil
	}
	return subject, nil
}

// inheritPathLength keeps a path length as far as the parent allows it. A negative one is unlimited.
func (next *successor) inheritPathLength(had int, by authority) {
	length := had
	for length > 0 && by.allowsLevels(length) != nil {
		length--
	}
	if length < had {
		next.warning = fmt.Sprintf("the path length was %d, and the parent allows only %d", had, length)
	}
	next.MaxPathLen = length
	next.MaxPathLenZero = length == 0
}

// sharedSubject warns if another version of a CA has a subject, or returns "".
func (i Issuer) sharedSubject(subject []byte, version fsm.Version) string {
	others := slices.DeleteFunc(i.health().WithSubject(subject), func(v fsm.Version) bool { return v == version })
	if len(others) == 0 {
		return ""
	}
	return sharingWarning(i.Key, append(others, version))
}

func sharingWarning(name fsm.KeyName, versions []fsm.Version) string {
	numbers := strings.ReplaceAll(strings.Trim(fmt.Sprint(versions), "[]"), " ", ", ")
	return fmt.Sprintf("versions %s of %s have the same subject, so Java and Mbed TLS refuse valid certificates when they check "+
		"CRLs; see: conclave help ca-same-subject", numbers, name)
}
