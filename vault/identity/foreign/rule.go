package foreign

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// kind of names in a certificate.
type kind struct {
	prefix string
	stop   string // parts segments: a placeholder stands for one
	single bool   // a client's certificate has one such name
	small  bool   // capitals mean nothing in them
	names  func(*x509.Certificate) []string
}

var kinds = []kind{
	{"spiffe://", "/", true, false, func(c *x509.Certificate) (all []string) {
		for _, u := range c.URIs {
			all = append(all, u.String())
		}
		return all
	}},
	{"dns:", ".", false, true, func(c *x509.Certificate) []string { return prefixed("dns:", c.DNSNames) }},
	{"email:", "@", false, true, func(c *x509.Certificate) []string { return prefixed("email:", c.EmailAddresses) }},
	{"cn:", "", true, false, commonNames},
}

// prefixed are names in which capitals mean nothing. Else who is denied as api would come back as Api.
func prefixed(prefix string, names []string) []string {
	all := make([]string, len(names))
	for i, n := range names {
		all[i] = prefix + strings.ToLower(n)
	}
	return all
}

// commonNames are all of a subject's: x509 keeps the last one only.
func commonNames(c *x509.Certificate) (all []string) {
	for _, n := range c.Subject.Names {
		if text, ok := n.Value.(string); ok && n.Type.String() == "2.5.4.3" {
			all = append(all, "cn:"+text)
		}
	}
	return all
}

// rule is a parsed one.
type rule struct {
	kind     kind
	match    template
	identity template
	groups   []template
}

func newRule(match, identity string, groups []string) (rule, error) {
	i := slices.IndexFunc(kinds, func(k kind) bool { return strings.HasPrefix(match, k.prefix) })
	if i < 0 {
		return rule{}, fmt.Errorf("the match %q has an unknown type: begin it with cn:, dns:, email: or spiffe://", match)
	}
	r := rule{kind: kinds[i]}
	if small := strings.ToLower(match); r.kind.small && match != small {
		return rule{}, fmt.Errorf("the match %q has capital letters, but such names are case-insensitive: write %q", match, small)
	}
	var err error
	if r.match, err = parse(match, r.kind.stop); err != nil {
		return rule{}, fmt.Errorf("the match %w", err)
	}
	if domain, _, path := strings.Cut(strings.TrimPrefix(match, "spiffe://"), "/"); r.kind.prefix == "spiffe://" && (!path || domain == "" || strings.Contains(domain, "{")) {
		return rule{}, fmt.Errorf("the match %q has no fixed trust domain: write spiffe://DOMAIN/…, without a placeholder in DOMAIN", match)
	}
	if r.identity, err = r.made("the identity", identity); err != nil {
		return rule{}, err
	}
	for _, g := range groups {
		t, err := r.made("the group", g)
		if err != nil {
			return rule{}, err
		}
		if i := slices.IndexFunc(r.groups, t.meets); i >= 0 {
			return rule{}, fmt.Errorf("the groups %q and %q can produce the same name, and so reach each other's keys: "+
				"give them different prefixes, such as ns-{ns} and team-{team}", r.groups[i].text, g)
		}
		r.groups = append(r.groups, t)
	}
	return r, nil
}

// meets reports whether two templates may make the same name: what stands before their placeholders does not tell them apart.
func (t template) meets(other template) bool {
	a, _, _ := strings.Cut(t.text, "{")
	b, _, _ := strings.Cut(other.text, "{")
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// overlaps reports whether one certificate can fit both rules.
func (r rule) overlaps(other rule) bool {
	return r.kind.prefix != other.kind.prefix || !r.kind.single || r.match.common(other.match)
}

// made parses what is made of the match's placeholders.
func (r rule) made(what, text string) (template, error) {
	t, err := parse(text, "")
	if err != nil {
		return template{}, fmt.Errorf("%s %w", what, err)
	}
	for _, name := range t.names {
		if !slices.Contains(r.match.names, name) {
			return template{}, fmt.Errorf("%s %q has the placeholder {%s}, which the match %q does not have", what, text, name, r.match.text)
		}
	}
	return t, nil
}

// Client is what a rule makes of a certificate.
type Client struct {
	Identity string
	Groups   []string // sorted, each once
}

// errNoName: the certificate is none of the rule's.
var errNoName = errors.New("no name in the certificate matches the rule")

// apply finds the one name that fits.
func (r rule) apply(c *x509.Certificate) (Client, error) {
	var values map[string]string
	for _, name := range r.kind.names(c) {
		found, fits := r.match.fit(name)
		if fits && values != nil {
			return Client{}, errors.New("two names in the certificate match the rule, so the identity is ambiguous")
		}
		if fits {
			values = found
		}
	}
	if values == nil {
		return Client{}, errNoName
	}
	var client Client
	for i, t := range append([]template{r.identity}, r.groups...) {
		name, err := t.fill(values)
		if err != nil {
			return Client{}, err
		}
		if err := fsm.ValidPersonName(name); err != nil {
			return Client{}, err
		}
		if i == 0 {
			client.Identity = name
		} else {
			client.Groups = append(client.Groups, name)
		}
	}
	slices.Sort(client.Groups)
	client.Groups = slices.Compact(client.Groups)
	return client, nil
}

// Both reports whether one client can match two entries of the label users, AUTHORITY/IDENTITY or @AUTHORITY/GROUP. always: every client that matches the first one
// matches the second.
func Both(s *fsm.State, first, second string) (may, always bool) {
	authority, one := parted(first)
	of, other := parted(second)
	a := s.Foreign().Authority(authority)
	if a == nil || of != authority {
		return false, false
	}
	for _, identity := range []string{one, other} {
		if _, denied := a.Denies("", identity); denied {
			return false, false
		}
	}
	r, err := newRule(a.Match, a.Identity, a.Groups)
	if err != nil {
		return false, false // it names nobody
	}
	for _, had := range r.values(one) {
		for _, has := range r.values(other) {
			agree, told := true, true
			for placeholder, value := range has {
				known, common := had[placeholder]
				agree, told = agree && (!common || known == value), told && common
			}
			may, always = may || agree, always || agree && told
		}
	}
	return may, always
}

// parted leaves the @ of a group with its name.
func parted(user string) (authority, name string) {
	group, grouped := strings.CutPrefix(user, "@")
	authority, name, _ = strings.Cut(group, "/")
	if grouped {
		name = "@" + name
	}
	return authority, name
}

// values are those by which the rule makes a name, for each template that can make it.
func (r rule) values(name string) (all []map[string]string) {
	templates := []template{r.identity}
	if group, grouped := strings.CutPrefix(name, "@"); grouped {
		name, templates = group, r.groups
	}
	for _, t := range templates {
		values, fits := t.fit(name)
		for _, v := range values {
			fits = fits && !(r.kind.small && v != strings.ToLower(v))
		}
		if fits {
			all = append(all, values)
		}
	}
	return all
}

// CanName says why no client of an authority can have an identity; nil if one can. Who denied such a one would believe that somebody is out who is not.
func CanName(a fsm.ForeignAuthority, identity string) error {
	r, err := newRule(a.Match, a.Identity, a.Groups)
	if err != nil {
		return nil
	}
	if values, whole := r.match.fit(r.kind.prefix + strings.ToLower(identity)); whole {
		if meant, err := r.identity.fill(values); err == nil && len(meant) < len(identity) {
			return fmt.Errorf("%s is the name in a certificate, but the rule of %s maps it to a shorter identity: write %s", identity, a.Name, meant)
		}
	}
	if len(r.values(identity)) > 0 {
		return nil
	}
	if small := strings.ToLower(identity); len(r.values(small)) > 0 {
		return fmt.Errorf("names that begin with %s are case-insensitive, and no client of %s is %s: write %s",
			r.kind.prefix, a.Name, identity, small)
	}
	return fmt.Errorf("no client of %s can be %s: its rule produces identities like %s from names like %s",
		a.Name, identity, a.Identity, a.Match)
}

// CanAdmit says why a rule refuses every certificate, or returns nil. Earlier releases accepted such rules, so
// callers only warn.
func CanAdmit(a fsm.ForeignAuthority) error {
	r, err := newRule(a.Match, a.Identity, a.Groups)
	if err != nil {
		return err
	}
	for i, t := range append([]template{r.identity}, r.groups...) {
		what := "the group"
		if i == 0 {
			what = "the identity"
		}
		// A value has at least one character, and a letter is valid at any position.
		if err := fsm.ValidPersonName(strings.Join(t.texts, "x")); err != nil {
			return fmt.Errorf("%s %q cannot produce a valid name, as in this example: %w", what, t.text, err)
		}
	}
	return nil
}

// GroupsOf are the groups that follow from an identity alone, sorted. A group may also be made of a part of the certificate's name that the identity leaves out.
func GroupsOf(a fsm.ForeignAuthority, identity string) (groups []string) {
	r, err := newRule(a.Match, a.Identity, a.Groups)
	if err != nil {
		return nil
	}
	for _, values := range r.values(identity) {
		for _, t := range r.groups {
			if name, err := t.fill(values); err == nil {
				groups = append(groups, name)
			}
		}
	}
	slices.Sort(groups)
	return groups
}
