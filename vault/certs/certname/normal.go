package certname

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Kinds are the kinds of names, as they stand before the colon.
var Kinds = []string{"dns", "ip", "email", "uri", "cn", "upn", "subject", "dn", "rid", "other"}

var normalisers = map[string]func(string) (string, error){
	"dns": DNS, "ip": IP, "email": email, "uri": URI, "cn": commonName, "upn": upn, "subject": subjectAttribute,
	"dn": directoryName, "rid": objectID, "other": otherName,
}

// Normal returns the normal form of a value of the given kind, or the reason why no certificate can have it.
func Normal(kind, value string) (string, error) {
	normalise, known := normalisers[kind]
	if !known {
		return "", fmt.Errorf("%.40q is not a kind of name; use one of: %s", kind, strings.Join(Kinds, ", "))
	}
	return normalise(value)
}

// Lengths in octets, from RFC 1035 §2.3.4 and RFC 5321 §4.5.3.1.
const maxLabel, maxHost, maxLocalPart = 63, 253, 64

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}

// LowerASCII lowers A to Z only. Unicode's case mapping would turn the Kelvin sign into the k of another name.
func LowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if r <= unicode.MaxASCII {
			return unicode.ToLower(r)
		}
		return r
	}, s)
}

// DNS normalises a host name, whose first label may be a wildcard.
func DNS(value string) (string, error) {
	rest, wild := strings.CutPrefix(value, "*.")
	name, err := host(rest)
	if wild {
		name = "*." + name
	}
	if err == nil && len(name) > maxHost {
		err = fmt.Errorf("it is longer than %d characters", maxHost)
	}
	if err != nil {
		return "", fmt.Errorf("%.80q is not a valid host name: %w", value, err)
	}
	return name, nil
}

var notInLabel = lazyregexp.New(`[^a-z0-9-]`)

// host checks the preferred name syntax of RFC 1123 §2.1, which RFC 5280 §4.2.1.6 requires.
func host(value string) (string, error) {
	name := LowerASCII(value)
	if !isASCII(name) {
		var err error
		if name, err = idna.Registration.ToASCII(name); err != nil { // this profile maps nothing, so two names never become one
			return "", errors.New("it is not a valid international name (RFC 5891); write it in lower case, or in its xn-- form")
		}
	}
	if len(name) > maxHost {
		return "", fmt.Errorf("it is longer than %d characters", maxHost)
	}
	if strings.HasSuffix(name, ".") {
		return "", errors.New("a name in a certificate does not end with a dot")
	}
	labels := strings.Split(name, ".")
	for _, label := range labels {
		switch bad := notInLabel.FindString(label); {
		case label == "":
			return "", errors.New("it has an empty label")
		case bad == "_":
			return "", errors.New("RFC 5280 does not allow an underscore in it")
		case bad == "*":
			return "", errors.New("a wildcard can only be the whole first label, as in *.example.com")
		case bad != "":
			return "", fmt.Errorf("it has the character %q", bad)
		case len(label) > maxLabel:
			return "", fmt.Errorf("a label is longer than %d characters", maxLabel)
		case label[0] == '-' || label[len(label)-1] == '-':
			return "", errors.New("a label begins or ends with a hyphen")
		}
	}
	if strings.Trim(labels[len(labels)-1], "0123456789") == "" {
		return "", errors.New("it ends with a number; an IP address is a name of the kind ip")
	}
	return name, nil
}

// IP normalises an address.
func IP(value string) (string, error) {
	a, err := netip.ParseAddr(value)
	if err != nil || a.Zone() != "" {
		return "", fmt.Errorf("%.80q is not an IP address", value)
	}
	return a.Unmap().String(), nil
}

// localPart is that of RFC 6531 §3.3: atoms with dots between them, or a quoted string.
var localPart = lazyregexp.New(`^([^ "(),.:;<>@[\\\]]+(\.[^ "(),.:;<>@[\\\]]+)*|"([^"\\]|\\[ -~])+")$`)

func email(value string) (string, error) {
	local, domain, _ := strings.Cut(value, "@")
	domain, err := host(domain)
	switch {
	case strings.Count(value, "@") != 1: // programs disagree about an @ between quotes
		err = errors.New("it must have exactly one @")
	case err != nil:
		err = fmt.Errorf("its domain: %w", err)
	case len(local) > maxLocalPart:
		err = fmt.Errorf("the part before the @ is longer than %d bytes", maxLocalPart)
	case !localPart.MatchString(local):
		err = errors.New("the part before the @ is empty, or has a space, a stray dot or punctuation that needs quotes")
	default:
		err = checkText(local)
	}
	if err != nil {
		return "", fmt.Errorf("%.80q is not an email address: %w", value, err)
	}
	return local + "@" + domain, nil
}

// upn keeps the letter case, which some relying parties compare.
func upn(value string) (string, error) {
	user, suffix, _ := strings.Cut(value, "@")
	err := checkText(value)
	if err == nil && (user == "" || suffix == "" || strings.Contains(suffix, "@")) {
		err = errors.New("it must be USER@DOMAIN")
	}
	if err != nil {
		return "", fmt.Errorf("%.80q is not a user principal name: %w", value, err)
	}
	return value, nil
}

var (
	uriParts   = lazyregexp.New(`^([A-Za-z][A-Za-z0-9+.-]*):(//([^/?#]*))?([^?#]*)(.*)$`) // RFC 3986 appendix B
	notInURI   = lazyregexp.New(`[^A-Za-z0-9._~:/?#[\]@!$&'()*+,;=%-]`)
	badEscape  = lazyregexp.New(`%([^0-9A-Fa-f]|.[^0-9A-Fa-f]|.?$)`)
	dotSegment = lazyregexp.New(`(?i)(^|/|%2f|%5c)(\.|%2e){1,2}($|/|%2f|%5c|;)`)
	spiffeRest = lazyregexp.New(`^//[A-Za-z0-9._-]+(/[A-Za-z0-9._~:@-]+)*$`)
)

// URI normalises an absolute URI. Only the scheme and the host change, to lower case.
func URI(value string) (string, error) {
	normal, err := absoluteURI(value)
	if err != nil {
		return "", fmt.Errorf("%.80q is not a valid URI: %w", value, err)
	}
	return normal, nil
}

func absoluteURI(value string) (string, error) {
	if bad := notInURI.FindString(value); bad != "" {
		return "", fmt.Errorf("the character %q must be percent-encoded (RFC 5280 §7.4)", bad)
	}
	parts := uriParts.FindStringSubmatch(value)
	if parts == nil || parts[2]+parts[4] == "" {
		return "", errors.New("it needs a scheme and something after it, as in spiffe://example.com/shop or urn:example:1")
	}
	scheme, hasAuthority, path, rest := strings.ToLower(parts[1]), parts[2] != "", parts[4], parts[5]
	u, err := url.Parse(value)
	switch {
	case badEscape.MatchString(value):
		return "", errors.New("a % is not followed by two hexadecimal digits")
	case err != nil || strings.Count(rest, "#") > 1:
		return "", errors.New("its host, port or fragment is malformed")
	case dotSegment.MatchString(path): // a reader that resolves it would leave the path that a template allows
		return "", errors.New("its path has a . or .. segment; write the path that it resolves to")
	case scheme == "spiffe" && !spiffeRest.MatchString(parts[2]+path+rest):
		return "", errors.New("a SPIFFE ID has no user, port, query, fragment, percent sign or empty segment")
	case !hasAuthority:
		return scheme + ":" + path + rest, nil
	}
	if _, has := u.User.Password(); has {
		return "", errors.New("it has a password, which the certificate would publish")
	}
	name := u.Hostname()
	if scheme == "spiffe" { // a trust domain may have underscores
		name = strings.ReplaceAll(name, "_", "x")
	}
	if _, notIP := IP(name); notIP != nil {
		if _, err := host(name); err != nil || strings.Contains(parts[3][strings.LastIndex(parts[3], "@")+1:], "%") {
			return "", errors.New("RFC 5280 requires a valid host name or an IP address after the //")
		}
	}
	at := strings.LastIndex(parts[3], "@") + 1
	return scheme + "://" + parts[3][:at] + strings.ToLower(parts[3][at:]) + path + rest, nil
}

func objectID(value string) (string, error) {
	oid, err := x509.ParseOID(value)
	if err != nil {
		return "", fmt.Errorf("%.80q is not an object identifier, such as 1.3.6.1.4.1.32473.1", value)
	}
	return oid.String(), nil
}

// joiners are invisible, but the spelling of Persian, Indic, Southeast Asian and Mongolian words needs them.
const joiners = "\u200b\u200c\u200d\u180e"

// checkText accepts text in any script. It refuses what would make a name read as another one, such as a change of writing direction.
func checkText(value string) error {
	switch {
	case strings.Trim(value, joiners) == "":
		return errors.New("it is empty")
	case !utf8.ValidString(value):
		return errors.New("it is not valid UTF-8")
	case strings.TrimSpace(value) != value:
		return errors.New("it begins or ends with a space")
	}
	for _, r := range value {
		switch {
		case r >= 0x80 && r < 0xa0:
			return fmt.Errorf("it has the control character %U; if openssl made the request, make it again with -utf8", r)
		case !unicode.IsGraphic(r) && !strings.ContainsRune(joiners, r):
			return fmt.Errorf("it has the invisible or unassigned character %U", r)
		}
	}
	return nil
}
