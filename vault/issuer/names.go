package issuer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// A name is KIND:VALUE, and so is a pattern. In a pattern * stands for one part of a name, ** for one or more, and {user} for the caller's name if he is a user of
// the cluster. Other callers have placeholders of their own, {administrator} or that of whoever vouches for them, so that namesakes get different names.
type nameKind struct {
	// normal is the one form of a value, or why it is none.
	normal func(string) (string, error)
	// separators end a part. The caller's name fills a placeholder only if it has none of them, or if the placeholder is the whole pattern.
	separators string
}

var nameKinds = map[string]nameKind{
	"dns":     {certname.DNS, "."},
	"ip":      {certname.IP, ""},
	"email":   {ofKind("email"), "@"},
	"uri":     {certname.URI, "/?#"},
	"cn":      {ofKind("cn"), ""},
	"upn":     {ofKind("upn"), "@"},
	"subject": {ofKind("subject"), ""},
	"dn":      {ofKind("dn"), ","},
	"rid":     {ofKind("rid"), "."},
	"other":   {ofKind("other"), ""},
	"user":    {normalAccount, ""},
	"host":    {normalHost, "."},
	"sub":     {normalClaim, "/"},
	"aud":     {normalClaim, "/"},
}

func ofKind(kind string) func(string) (string, error) {
	return func(value string) (string, error) { return certname.Normal(kind, value) }
}

var (
	placeholder = lazyregexp.New(`\{[a-z0-9-]+\}`)
	// These match the beginning of a pattern, up to a place in a host's name, in a URI's authority, in its scheme, or in a URI like a URN.
	inHost      = lazyregexp.New(`^(email|upn):.*@|://[^/]*$`)
	inAuthority = lazyregexp.New(`^uri:[^:]*://[^/?#]*$`)
	inScheme    = lazyregexp.New(`^uri:[^:]*$`)
	inOpaque    = lazyregexp.New(`^uri:[^:]*:($|[^/])`)
	// typed matches the part of a pattern that says of which attribute or otherName it is.
	typed       = lazyregexp.New(`^(subject:[^=*{]+=|other:[0-9.]+;)`)
	patternPart = lazyregexp.New(`\*\*|\*|\{[a-z0-9-]+\}|[^*{}]+|.`)
)

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

func normalHost(value string) (string, error) {
	if strings.HasPrefix(value, "*") {
		return "", fmt.Errorf("%.80q is not the name of a single host", value)
	}
	// ssh compares a principal with the name that the user types, in lower case. That name may have an underscore or a final dot.
	if _, err := certname.DNS(strings.ReplaceAll(strings.TrimSuffix(value, "."), "_", "x")); err == nil && isASCII(value) {
		return certname.LowerASCII(value), nil
	}
	return certname.DNS(value)
}

// normalNames sorts names of some kinds, in their one form.
func normalNames(names []string, kinds ...string) ([]string, error) {
	if err := fsm.ValidNames(names); err != nil {
		return nil, invalid("%w", err)
	}
	all := map[string]bool{}
	for _, name := range names {
		kind, value, _ := strings.Cut(name, ":")
		if !slices.Contains(kinds, kind) {
			return nil, invalid("%.80q is not a valid name here; it must begin with %s:", name, strings.Join(kinds, ": or "))
		}
		value, err := nameKinds[kind].normal(value)
		if err != nil {
			return nil, invalid("%w", err)
		}
		all[kind+":"+value] = true
	}
	return slices.Sorted(maps.Keys(all)), nil
}

// checkPatterns refuses one that no name could fit, or that is of another kind.
func checkPatterns(patterns []string, kinds ...string) error {
	for _, pattern := range patterns {
		kind, value, _ := strings.Cut(pattern, ":")
		if !slices.Contains(kinds, kind) {
			return fmt.Errorf("%.80q is not a valid pattern here; it must begin with %s", pattern, strings.Join(kinds, ": or ")+":")
		}
		if kind == "ip" {
			if err := policy.CheckNetwork(value); err != nil {
				return err
			}
			continue
		}
		if before, _, wide := strings.Cut(pattern, "**"); wide && (inScheme.MatchString(before) || inAuthority.MatchString(before)) {
			return fmt.Errorf("%.80q: in a URI, ** is allowed only in the path, because it would otherwise match any host", pattern)
		}
		if (kind == "subject" || kind == "other") && !typed.MatchString(pattern) {
			return fmt.Errorf("%.80q does not name its type; write it like subject:OU=* or other:1.3.6.1.5.2.2;*", pattern)
		}
		if value != "" && placeholder.FindString(value) == value {
			continue
		}
		if err := matchable(kind, value); err != nil {
			return fmt.Errorf("no name can match the pattern %.80q: %w", pattern, err)
		}
	}
	return nil
}

// fillers stand for the variable parts of a pattern: a word, a number, a country, an address, an object identifier, an otherName's value,
// and an attribute.
var fillers = []string{"x", "1", "XX", "x@x", "1.1", "UTF8:x", "CN=x"}

// matchable looks for a normal name that fits a pattern, and returns what is wrong with the first that it tries.
func matchable(kind, pattern string) (first error) {
	for _, filler := range fillers {
		sample := patternPart.ReplaceAllStringFunc(pattern, func(part string) string {
			if part[0] == '*' || len(part) > 1 && part[0] == '{' {
				return filler
			}
			return part
		})
		if kind == "dn" {
			sample = strings.ReplaceAll(","+sample, ",C="+filler, ",C=XX")[1:]
		}
		normal, err := nameKinds[kind].normal(sample)
		switch {
		case strings.ContainsAny(sample, "{}"):
			return errors.New("use *, ** or {user} for the variable parts")
		case err == nil && normal != sample:
			err = fmt.Errorf("names are compared in their normal form, with hosts in lower case, such as %.80q", normal)
		case err == nil && (filler != "x@x" || pattern == "**"): // a single * never matches an @
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

// placeOf is the placeholder of a caller, without its braces, and the name that fills it.
func placeOf(who fsm.Who) (role, own string) {
	if role, own, named := strings.Cut(string(who), "/"); named {
		return role, own
	}
	return string(fsm.RoleUser), string(who)
}

// fill puts the caller's name into a text. It fails if a placeholder is another's, or the name could end a string of a token's JSON.
func (j job) fill(text string) (_ string, filled bool) {
	role, own := placeOf(fsm.WhoOf(j.caller.ID))
	for _, found := range placeholder.FindAllString(text, -1) {
		if found != "{"+role+"}" || (strings.ContainsAny(own, `"\`) && j.Record.Issues != fsm.IssuesSSH) {
			return "", false
		}
	}
	return placeholder.ReplaceAllLiteralString(text, own), true
}

// named are the names of a kind that the template allows the caller without leaving him a choice: its patterns that have no *.
func (j job) named(kind string) (names []string) {
	for _, pattern := range valuesOf(j.template.Names, kind) {
		value, _ := j.fill(pattern)
		if normal, err := nameKinds[kind].normal(value); err == nil && j.allows(kind+":"+normal) {
			names = append(names, kind+":"+normal)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// fits reports whether a pattern allows a normal name to a caller.
func fits(pattern, name string, who fsm.Who) bool {
	kind, value, _ := strings.Cut(name, ":")
	pattern, same := strings.CutPrefix(pattern, kind+":")
	if !same {
		return false
	}
	if kind == "ip" {
		network, err := netip.ParsePrefix(pattern)
		return err == nil && network.Contains(netip.MustParseAddr(value))
	}
	role, own := placeOf(who)
	if kind == "upn" {
		pattern, value, own = lowerDomain(pattern), lowerDomain(value), lowerDomain(own)
	}
	expr, before := "^", kind+":"
	for _, part := range patternPart.FindAllString(pattern, -1) {
		separators := nameKinds[kind].separators
		switch {
		case inAuthority.MatchString(before):
			separators += ".:@"
		case inHost.MatchString(before):
			separators += "."
		case inScheme.MatchString(before):
			separators += ":"
		case inOpaque.MatchString(before) && part[0] == '{': // in urn:a:{user}:*, the user b:c must not get the names of b
			separators += ":@"
		}
		switch before += part; {
		case part == "**" || part == "*" && separators == "":
			expr += ".+"
		case part == "*":
			expr += "[^" + separators + "]+"
		case part == "{"+role+"}" && !strings.Contains(own, "*") && (part == pattern || !strings.ContainsAny(own, separators)):
			expr += regexp.QuoteMeta(own)
		case part[0] == '{':
			return false
		default:
			expr += regexp.QuoteMeta(part)
		}
	}
	compiled, err := compileOnce(expr + "$")
	return err == nil && compiled.MatchString(value)
}

// compiledPatterns has the expressions that fits has used lately. Compiling one costs as much as a signature.
var compiledPatterns = sync.OnceValue(func() *lru.Cache[string, *regexp.Regexp] {
	cache, _ := lru.New[string, *regexp.Regexp](512) // it refuses only a size below 1
	return cache
})

func compileOnce(expr string) (*regexp.Regexp, error) {
	if compiled, has := compiledPatterns().Get(expr); has {
		return compiled, nil
	}
	compiled, err := regexp.Compile(expr)
	if err == nil {
		compiledPatterns().Add(expr, compiled)
	}
	return compiled, err
}

// lowerDomain lowers what follows the @ of a user principal name, where Active Directory's tools often write capitals.
func lowerDomain(upn string) string {
	if user, domain, has := strings.Cut(upn, "@"); has {
		return user + "@" + certname.LowerASCII(domain)
	}
	return upn
}

func (j job) allows(name string) bool {
	wild := strings.HasPrefix(name, "dns:*.")
	return (!wild || j.template.Wildcards) && slices.ContainsFunc(j.template.Names, func(pattern string) bool { return fits(pattern, name, fsm.WhoOf(j.caller.ID)) })
}

// checkNames refuses the first name that the template does not allow the caller.
func (j job) checkNames(names []string) error {
	for _, name := range names {
		if !j.allows(name) {
			return &control.Refused{Code: fsm.CodeDenied, Message: fmt.Sprintf("template %s does not allow you %s; see %s",
				j.template.Name, name, suggest.Command("conclave ca show %s", j.Key))}
		}
	}
	return nil
}

// valuesOf are the names of one kind, without it.
func valuesOf(names []string, kind string) (values []string) {
	for _, name := range names {
		if value, is := strings.CutPrefix(name, kind+":"); is {
			values = append(values, value)
		}
	}
	return values
}
