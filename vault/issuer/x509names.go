package issuer

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/certs/certname"
)

// subjectOf reads the attributes of a distinguished name, and puts them into the usual order.
func subjectOf(parts []fsm.Label) (all []certname.Attribute, err error) {
	if len(parts) > fsm.MaxNames {
		return nil, fmt.Errorf("a subject may have at most %d attributes", fsm.MaxNames)
	}
	for _, p := range parts {
		a, err := certname.Attribute{Type: p.Name, Value: p.Value}.Normal()
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return certname.InUsualOrder(all), nil
}

func hasAttribute(all []certname.Attribute, typ string) bool {
	return slices.ContainsFunc(all, func(a certname.Attribute) bool { return a.Type == typ })
}

// caSubject is subjectOf for a CA, in DER.
func caSubject(parts []fsm.Label) ([]byte, error) {
	all, err := subjectOf(parts)
	if err != nil {
		return nil, err
	}
	if !hasAttribute(all, certname.CommonName) {
		return nil, errNameless
	}
	return certname.Encode(all)
}

// requested returns the names in a request.
func requested(r *x509.CertificateRequest) (certname.Requested, error) {
	found, err := certname.InRequest(r)
	if err != nil {
		return found, invalid("the certificate request cannot be read: %w", err)
	}
	return found, nil
}

// naming is what a certificate is for.
type naming struct {
	names   []string // normal and sorted; without the attributes that the template fixes
	subject []certname.Attribute
	omitted []string // of the request
}

// naming decides the names of a certificate. given replaces the common and alternative names of the request, unless it is empty.
//
// The template must allow each of those names. The other attributes of the request's subject are taken if the template has a pattern for
// their type, and omitted with a warning if it has none: most programs fill in a country and an organisation that nobody needs.
func (j job) naming(given []string, request certname.Requested) (n naming, err error) {
	fixed, err := subjectOf(j.template.Fixed)
	if err != nil {
		return n, err
	}
	asked := slices.Clone(given)
	if len(given) == 0 {
		asked = slices.Clone(request.Alternatives)
	}
	for _, a := range request.Subject {
		switch sameType := "subject:" + a.Type + "="; {
		case a.Type == certname.CommonName && len(given) == 0:
			asked = append(asked, a.Name())
		case a.Type == certname.EmailAddress && len(given) == 0 && j.allowsAs("email", a.Value): // RFC 5280 §4.1.2.6 wants it in both places
			asked = append(asked, "email:"+a.Value)
		case hasPrefixed(j.template.Names, sameType) && !hasPrefixed(given, sameType):
			asked = append(asked, a.Name())
		}
	}
	if len(asked) > 2*fsm.MaxNames { // before the work for each of them; a common name often repeats another name
		return n, invalid("%w", fsm.ValidNames(asked))
	}
	var chosen []certname.Attribute
	for _, name := range asked {
		normal, attribute, err := j.place(name)
		if err != nil {
			return n, err
		}
		if attribute == nil || !slices.Contains(fixed, *attribute) {
			n.names = append(n.names, normal)
		}
		if attribute != nil && !slices.Contains(fixed, *attribute) && !slices.Contains(chosen, *attribute) {
			chosen = append(chosen, *attribute)
		}
	}
	n.names = slices.Compact(slices.Sorted(slices.Values(n.names)))
	if err := fsm.ValidNames(n.names); err != nil {
		return n, invalid("%w", err)
	}
	n.arrange(slices.Concat(fixed, chosen), request)
	return n, j.checkNames(n.names)
}

func hasPrefixed(all []string, prefix string) bool {
	return slices.ContainsFunc(all, func(text string) bool { return strings.HasPrefix(text, prefix) })
}

func (j job) allowsAs(kind, value string) bool {
	normal, err := certname.Normal(kind, value)
	return err == nil && j.allows(kind+":"+normal)
}

var errNeverIssued = errors.New("the request has an alternative name of the type x400Address or ediPartyName, which no template can allow")

// place returns a name in its normal form, and its attribute if it stands in the subject. A common name that no cn: pattern allows must be
// an alternative name of the certificate, or becomes one: many programs ask with nothing but CN=HOST.
func (j job) place(name string) (normal string, _ *certname.Attribute, _ error) {
	if name == "x400:" || name == "edi:" {
		return "", nil, invalid("%w", errNeverIssued)
	}
	if kind, value, _ := strings.Cut(name, ":"); kind == "cn" || kind == "subject" { // this reason is more exact than that of normalNames
		if _, err := certname.Normal(kind, value); err != nil {
			return "", nil, invalid("%w", err)
		}
	}
	all, err := normalNames([]string{name}, x509Names...)
	if err != nil {
		return "", nil, err
	}
	switch kind, value, _ := strings.Cut(all[0], ":"); {
	case kind == "subject":
		return all[0], new(certname.ParseAttribute(value)), nil
	case kind != "cn":
		return all[0], nil, nil
	case j.allows(all[0]):
		return all[0], &certname.Attribute{Type: certname.CommonName, Value: value}, nil
	}
	common := strings.TrimPrefix(all[0], "cn:")
	for _, kind := range []string{"dns", "ip", "email", "upn", "uri"} {
		if j.allowsAs(kind, common) {
			value, _ := certname.Normal(kind, common) // allowsAs has checked it
			a, err := certname.Attribute{Type: certname.CommonName, Value: value}.Normal()
			if err != nil {
				return "", nil, invalid("%w", err)
			}
			return kind + ":" + value, &a, nil
		}
	}
	return j.refusedAs(common)
}

// refusedAs names a common name that the template does not allow as what it most likely is, so that the refusal gives the true reason.
func (j job) refusedAs(common string) (string, *certname.Attribute, error) {
	forHosts := hasPrefixed(j.template.Names, "dns:") && !hasPrefixed(j.template.Names, "cn:")
	if !forHosts && !strings.ContainsAny(common, ".:@") || strings.Contains(common, " ") {
		return "cn:" + common, nil, nil
	}
	for _, kind := range []string{"dns", "ip", "email"} {
		if value, err := certname.Normal(kind, common); err == nil && (isASCII(common) || strings.Contains(common, ".")) {
			return kind + ":" + value, nil, nil
		}
	}
	if _, err := certname.DNS(common); err != nil && forHosts && !strings.ContainsAny(common, ":@") {
		return "", nil, invalid("by template %s the common name must be a host name, and %w", j.template.Name, err)
	}
	return "cn:" + common, nil, nil
}

// arrange orders the subject, and notes what the request has and the certificate will not.
func (n *naming) arrange(subject []certname.Attribute, request certname.Requested) {
	has := func(kind, value string) bool {
		normal, err := certname.Normal(kind, value)
		return err == nil && slices.Contains(n.names, kind+":"+normal)
	}
	for _, name := range request.Alternatives {
		if kind, value, _ := strings.Cut(name, ":"); !has(kind, value) {
			n.omitted = append(n.omitted, name)
		}
	}
	var kept []certname.Attribute
	for _, a := range request.Subject {
		if _, err := a.Normal(); err == nil && a.Type == certname.EmailAddress && has("email", a.Value) && !slices.Contains(subject, a) {
			subject = append(subject, a)
		}
		switch {
		case slices.Contains(subject, a):
			kept = append(kept, a)
		case a.Type == certname.CommonName && (has("dns", a.Value) || has("ip", a.Value) || has("email", a.Value) || has("uri", a.Value)):
		case a.Type == certname.EmailAddress && has("email", a.Value):
		default:
			n.omitted = append(n.omitted, a.String())
		}
	}
	// Directories and name constraints compare subjects in order. So the request's order stays if the request chose more than its
	// common name, and the template adds nothing.
	n.subject = certname.InUsualOrder(subject)
	complete := !slices.ContainsFunc(subject, func(a certname.Attribute) bool { return !slices.Contains(kept, a) })
	if complete && hasPrefixed(n.names, "subject:") {
		n.subject = kept
	}
}

// apply puts the names into a certificate.
func (n naming) apply(c *x509.Certificate) (err error) {
	if c.RawSubject, err = certname.Encode(n.subject); err == nil {
		c.ExtraExtensions, err = certname.Extension(n.names, len(n.subject) == 0)
	}
	if err != nil {
		return invalid("%w", err)
	}
	return nil
}

// omission is the warning about names of a request that are not in its certificate; empty if there are none.
func omission(omitted []string, why string) string {
	const most = 10
	if len(omitted) == 0 {
		return ""
	}
	var quoted []string
	for _, name := range omitted[:min(len(omitted), most)] {
		quoted = append(quoted, fmt.Sprintf("%.100q", name))
	}
	if len(omitted) > most {
		quoted = append(quoted, fmt.Sprintf("and %d more", len(omitted)-most))
	}
	return "the certificate does not have these names of the request: " + strings.Join(quoted, ", ") + " (" + why + ")"
}
