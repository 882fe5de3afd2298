package certpath

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/conclave-vault/conclave/vault/certs/certname"
)

var (
	oidSubjectAltName  = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidNameConstraints = asn1.ObjectIdentifier{2, 5, 29, 30}
)

// Tags of GeneralName that crypto/x509 compares with constraints, and that of a directory name.
const tagEmail, tagDNS, tagDirectory, tagURI, tagIP = 1, 2, 4, 6, 7

type subtree struct {
	Base asn1.RawValue
	Min  int `asn1:"optional,tag:0"`
	Max  int `asn1:"optional,tag:1,default:-1"`
}

// name is a name, or the base of a constraint, of a form that crypto/x509 ignores.
type name struct {
	text      string                 // KIND:VALUE
	directory [][]certname.Attribute // for dn:
}

// form is what a constraint and a name must share for the constraint to apply: the kind, and for an otherName its type.
func (n name) form() string {
	kind, value, _ := strings.Cut(n.text, ":")
	if oid, _, _ := strings.Cut(value, ";"); kind == "other" {
		return kind + ":" + oid
	}
	return kind
}

// readNames skips the forms that crypto/x509 checks.
func readNames(entries []asn1.RawValue) (all []name, err error) {
	for _, entry := range entries {
		if entry.Tag == tagEmail || entry.Tag == tagDNS || entry.Tag == tagURI || entry.Tag == tagIP {
			continue
		}
		var n name
		if n.text, err = certname.General(entry); err == nil && entry.Tag == tagDirectory {
			n.directory, err = certname.Decode(entry.Bytes)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

// namesOf are the alternative names that crypto/x509 ignores, and the subject unless it is empty.
func namesOf(c *x509.Certificate) ([]name, error) {
	entries, err := certname.Alternatives(c.Extensions)
	if err != nil {
		return nil, err
	}
	if len(c.Subject.Names) > 0 {
		entries = append(entries, asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tagDirectory, Bytes: c.RawSubject})
	}
	return readNames(entries)
}

type constraints struct {
	permitted, excluded []name
	critical            bool
}

func constraintsOf(ca *x509.Certificate) (found constraints, err error) {
	for _, e := range ca.Extensions {
		if !e.Id.Equal(oidNameConstraints) {
			continue
		}
		var sides struct {
			Permitted []subtree `asn1:"optional,tag:0"`
			Excluded  []subtree `asn1:"optional,tag:1"`
		}
		if _, err := asn1.Unmarshal(e.Value, &sides); err != nil {
			return found, fmt.Errorf("the name constraints of %.200q %w: they are malformed", ca.Subject, ErrUnchecked)
		}
		found.critical = e.Critical
		if found.permitted, err = bases(sides.Permitted); err == nil {
			found.excluded, err = bases(sides.Excluded)
		}
		if err != nil {
			return found, fmt.Errorf("the name constraints of %.200q %w: %w", ca.Subject, ErrUnchecked, err)
		}
	}
	return found, nil
}

func bases(trees []subtree) ([]name, error) {
	var entries []asn1.RawValue
	for _, t := range trees {
		if t.Min != 0 || t.Max != -1 {
			return nil, fmt.Errorf("one has a minimum (%d) or a maximum distance, which RFC 5280 forbids", t.Min)
		}
		entries = append(entries, t.Base)
	}
	return readNames(entries)
}

// checkConstraints applies RFC 5280 §6.1.3 (b) and (c) to a chain, the root last.
func checkConstraints(chain []*x509.Certificate) error {
	for above := 1; above < len(chain); above++ {
		limits, err := constraintsOf(chain[above])
		if err != nil {
			return err
		}
		if len(limits.permitted)+len(limits.excluded) == 0 {
			continue
		}
		for n, c := range chain[:above] {
			if n > 0 && bytes.Equal(c.RawSubject, c.RawIssuer) { // a CA's change of key is exempt
				continue
			}
			names, err := namesOf(c)
			if err != nil {
				return fmt.Errorf("the names of %.200q %w: %w", c.Subject, ErrUnchecked, err)
			}
			for _, one := range names {
				if err := limits.check(one); err != nil {
					return fmt.Errorf("by the name constraints of %.200q, %.200q %w", chain[above].Subject, one.text, err)
				}
			}
		}
	}
	return nil
}

func (c constraints) check(n name) error {
	ofForm := func(all []name) []name {
		return slices.DeleteFunc(slices.Clone(all), func(base name) bool { return base.form() != n.form() })
	}
	permitted, excluded := ofForm(c.permitted), ofForm(c.excluded)
	if form := n.form(); form != "dn" && form != "upn" {
		if c.critical && len(permitted)+len(excluded) > 0 { // RFC 5280 §4.2.1.10 defines no comparison, and requires a refusal
			return fmt.Errorf("%w: constraints on names of the form %s are not supported", ErrUnchecked, form)
		}
		return nil
	}
	if at := slices.IndexFunc(excluded, n.within); at >= 0 {
		return fmt.Errorf("is excluded by %.200q", excluded[at].text)
	}
	if len(permitted) > 0 && !slices.ContainsFunc(permitted, n.within) {
		var texts []string
		for _, base := range permitted {
			texts = append(texts, base.text)
		}
		return fmt.Errorf("is not permitted: it must be within %.400q", strings.Join(texts, " or "))
	}
	return nil
}

func (n name) within(base name) bool {
	if n.form() == "dn" {
		return len(base.directory) <= len(n.directory) && slices.EqualFunc(base.directory, n.directory[:len(base.directory)], sameRelativeName)
	}
	// A constraint on a UPN is written like one on an email address: empty, a whole name, a domain, or .DOMAIN for its subdomains.
	upn, limit := folded(strings.TrimPrefix(n.text, "upn:")), folded(strings.TrimPrefix(base.text, "upn:"))
	domain := upn[strings.LastIndex(upn, "@")+1:]
	return limit == "" || limit == upn || strings.TrimPrefix(limit, "@") == domain || limit[0] == '.' && strings.HasSuffix(domain, limit)
}

// sameRelativeName follows RFC 5280 §7.1: the string type, letter case and runs of spaces do not count.
func sameRelativeName(a, b []certname.Attribute) bool {
	comparable := func(all []certname.Attribute) (texts []string) {
		for _, one := range all {
			texts = append(texts, one.Type+"="+folded(one.Value))
		}
		slices.Sort(texts)
		return texts
	}
	return slices.Equal(comparable(a), comparable(b))
}

// ignorable are the invisible characters that RFC 4518 §2.2 maps to nothing.
var ignorable = strings.NewReplacer("\u00ad", "", "\u034f", "", "\u180e", "", "\u200b", "", "\u200c", "", "\u200d", "", "\ufe0f", "")

func folded(text string) string {
	return strings.Join(strings.Fields(cases.Fold().String(norm.NFKC.String(ignorable.Replace(text)))), " ")
}
