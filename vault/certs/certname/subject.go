package certname

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Attribute is one part of a distinguished name. Type is a short name, such as O, or an object identifier.
type Attribute struct{ Type, Value string }

// Types of attributes that have rules of their own.
const (
	CommonName   = "CN"
	EmailAddress = "emailAddress"
)

func (a Attribute) String() string { return a.Type + "=" + a.Value }

// Name is the attribute as a name in a subject.
func (a Attribute) Name() string {
	if a.Type == CommonName {
		return "cn:" + a.Value
	}
	return "subject:" + a.String()
}

type attributeType struct {
	name, alias, oid string
	tag              int // of the string type; 0: PrintableString if the value fits it, else UTF8String
	longest          int // in characters, from RFC 5280 appendix A and X.520; 0: no bound
}

// attributeTypes are in the order in which they stand in a subject. Types that are not listed follow them.
var attributeTypes = []attributeType{
	{"DC", "domainComponent", "0.9.2342.19200300.100.1.25", asn1.TagIA5String, maxLabel},
	{"C", "countryName", "2.5.4.6", asn1.TagPrintableString, 2},
	{"ST", "S", "2.5.4.8", 0, 128},
	{"L", "localityName", "2.5.4.7", 0, 128},
	{"street", "streetAddress", "2.5.4.9", 0, 128},
	{"postalCode", "", "2.5.4.17", 0, 40},
	{"O", "organizationName", "2.5.4.10", 0, 64},
	{"organizationIdentifier", "", "2.5.4.97", 0, 0},
	{"businessCategory", "", "2.5.4.15", 0, 128},
	{"OU", "organizationalUnitName", "2.5.4.11", 0, 64},
	{"title", "T", "2.5.4.12", 0, 64},
	{"SN", "surname", "2.5.4.4", 0, 0},
	{"GN", "givenName", "2.5.4.42", 0, 0},
	{"initials", "", "2.5.4.43", 0, 0},
	{"generationQualifier", "", "2.5.4.44", 0, 0},
	{"pseudonym", "", "2.5.4.65", 0, 128},
	{CommonName, "commonName", "2.5.4.3", 0, 64},
	{"UID", "userId", "0.9.2342.19200300.100.1.1", 0, 256},
	{"serialNumber", "", "2.5.4.5", asn1.TagPrintableString, 64},
	{"dnQualifier", "", "2.5.4.46", asn1.TagPrintableString, 0},
	{"description", "", "2.5.4.13", 0, 1024},
	{"unstructuredName", "", "1.2.840.113549.1.9.2", 0, 255},
	{EmailAddress, "E", "1.2.840.113549.1.9.1", asn1.TagIA5String, 255},
}

// typeOf finds a type by its name in any letter case, or by its object identifier. rank is its place in a subject.
func typeOf(name string) (_ attributeType, rank int, _ error) {
	if oid, err := objectID(name); err == nil {
		name = oid
	}
	for n, t := range attributeTypes {
		if name != "" && (strings.EqualFold(name, t.name) || strings.EqualFold(name, t.alias) || name == t.oid) {
			return t, n, nil
		}
	}
	if _, err := parseOID(name); err != nil {
		return attributeType{}, 0, fmt.Errorf("%.40q is not a subject attribute; use CN, O, OU, C, ST, L, DC, UID, serialNumber, another "+
			"name from conclave help protocols, or an object identifier", name)
	}
	return attributeType{name: name, oid: name}, len(attributeTypes), nil
}

func parseOID(text string) (oid asn1.ObjectIdentifier, err error) {
	if _, err := objectID(text); err != nil {
		return nil, err
	}
	for arc := range strings.SplitSeq(text, ".") {
		n, err := strconv.ParseInt(arc, 10, 32) // crypto/x509 cannot read a subject with a larger one
		if err != nil {
			return nil, err
		}
		oid = append(oid, int(n))
	}
	return oid, nil
}

var (
	country   = lazyregexp.New(`^[A-Z]{2}$`)
	printable = lazyregexp.New(`^[A-Za-z0-9 '()+,./:=?-]*$`) // X.680's PrintableString
)

// Normal returns the attribute with the usual name of its type, or the reason why no certificate can have it.
func (a Attribute) Normal() (Attribute, error) {
	t, _, err := typeOf(a.Type)
	if err != nil {
		return a, err
	}
	switch length := utf8.RuneCountInString(a.Value); {
	case t.name == "C" && !country.MatchString(a.Value):
		return a, fmt.Errorf("%.80q is not a country code; write two capital letters, such as DE", a.Value)
	case checkText(a.Value) != nil:
		err = checkText(a.Value)
	case t.longest > 0 && length > t.longest:
		err = fmt.Errorf("it has %d characters, and X.509 allows %d", length, t.longest)
	case t.tag == asn1.TagPrintableString && !printable.MatchString(a.Value):
		err = errors.New("X.509 allows only ASCII letters, digits, spaces and '()+,-./:=? in it")
	case t.tag == asn1.TagIA5String && !isASCII(a.Value):
		err = errors.New("X.509 allows only ASCII in it")
	}
	if err != nil {
		return a, fmt.Errorf("%.80q is not a valid name for %s: %w", a.Value, t.name, err)
	}
	return Attribute{t.name, a.Value}, nil
}

func commonName(value string) (string, error) {
	a, err := Attribute{CommonName, value}.Normal()
	return a.Value, err
}

// ParseAttribute reads TYPE=VALUE, and checks nothing.
func ParseAttribute(text string) Attribute {
	name, value, _ := strings.Cut(text, "=")
	return Attribute{name, value}
}

func subjectAttribute(value string) (string, error) {
	a, err := ParseAttribute(value).Normal()
	switch {
	case err != nil:
		return "", err
	case a.Type == CommonName:
		return "", errors.New("write a common name as cn:NAME")
	case a.Type == EmailAddress:
		return "", errors.New("write an email address as email:ADDRESS")
	}
	return a.String(), nil
}

// InUsualOrder sorts attributes from the domain and the country down to the common name. Those of one type keep their order.
func InUsualOrder(all []Attribute) []Attribute {
	return slices.SortedStableFunc(slices.Values(all), func(a, b Attribute) int {
		_, first, _ := typeOf(a.Type) // Encode refuses an unknown type
		_, second, _ := typeOf(b.Type)
		return first - second
	})
}

// Encode returns a distinguished name in DER, with one attribute in each relative name.
func Encode(all []Attribute) ([]byte, error) {
	name := pkix.RDNSequence{}
	for _, a := range all {
		t, _, err := typeOf(a.Type)
		if err != nil {
			return nil, err
		}
		oid, err := parseOID(t.oid)
		if err != nil {
			return nil, err
		}
		if t.tag == 0 {
			if t.tag = asn1.TagUTF8String; printable.MatchString(a.Value) {
				t.tag = asn1.TagPrintableString
			}
		}
		name = append(name, pkix.RelativeDistinguishedNameSET{{Type: oid, Value: asn1.RawValue{Tag: t.tag, Bytes: []byte(a.Value)}}})
	}
	return asn1.Marshal(name)
}

// relativeSET ends in SET because encoding/asn1 chooses the tag by the type's name.
type relativeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// Decode returns the relative names of a distinguished name, in the order of its DER. A value that is not text is # and its DER in
// hexadecimal, as in RFC 4514.
func Decode(der []byte) (all [][]Attribute, err error) {
	var name []relativeSET
	if rest, err := asn1.Unmarshal(der, &name); err != nil || len(rest) > 0 {
		return nil, errors.New("a distinguished name is malformed")
	}
	for _, relative := range name {
		var attributes []Attribute
		for _, a := range relative {
			t, _, err := typeOf(a.Type.String())
			if err != nil {
				return nil, err
			}
			text, is := textOf(a.Value)
			if !is {
				text = "#" + hex.EncodeToString(a.Value.FullBytes)
			}
			attributes = append(attributes, Attribute{t.name, text})
		}
		all = append(all, attributes)
	}
	return all, nil
}

const tagUniversalString = 28

// textOf decodes every string type that names use.
func textOf(v asn1.RawValue) (text string, is bool) {
	if v.Class == asn1.ClassUniversal && v.Tag == tagUniversalString && len(v.Bytes)%4 == 0 { // encoding/asn1 lacks it
		var runes []rune
		for unit := range slices.Chunk(v.Bytes, 4) {
			runes = append(runes, rune(binary.BigEndian.Uint32(unit)))
		}
		return string(runes), !slices.ContainsFunc(runes, func(r rune) bool { return !utf8.ValidRune(r) })
	}
	_, err := asn1.Unmarshal(v.FullBytes, &text)
	return text, err == nil
}

// escapes are in hexadecimal, so a comma in the text of a name always ends an attribute.
var escapes = strings.NewReplacer(`\`, `\5C`, `,`, `\2C`, `+`, `\2B`)

// Format writes a distinguished name as RFC 4514 does, with the last attribute first.
func Format(all []Attribute) string {
	var parts []string
	for _, a := range slices.Backward(all) {
		parts = append(parts, a.Type+"="+escapes.Replace(a.Value))
	}
	return strings.Join(parts, ",")
}

// Subject writes a certificate's subject for people. crypto/x509 would join repeated attributes, and write those that it does not know,
// such as DC, in hexadecimal.
func Subject(c *x509.Certificate) string {
	name, err := Decode(c.RawSubject)
	if err != nil || len(c.Subject.ToRDNSequence()) == len(c.Subject.Names) {
		return c.Subject.String()
	}
	return Format(slices.Concat(name...))
}

var (
	escape      = lazyregexp.New(`\\([0-9A-Fa-f]{2}|.)`)
	dnAttribute = lazyregexp.New(`^ *((?:[^\\,]|\\.)+)(?:,(.+))?$`)
)

// parseDN reads what Format writes, and the other escapes of RFC 4514.
func parseDN(text string) (all []Attribute, err error) {
	for rest := text; rest != "" || all == nil; {
		parts := dnAttribute.FindStringSubmatch(rest)
		if parts == nil {
			return nil, fmt.Errorf("%.80q is not a distinguished name, such as CN=Ada,O=Example", text)
		}
		a := ParseAttribute(parts[1])
		a.Value = escape.ReplaceAllStringFunc(a.Value, func(escaped string) string {
			if octet, err := hex.DecodeString(escaped[1:]); err == nil {
				return string(octet)
			}
			return escaped[1:]
		})
		if a, err = a.Normal(); err != nil {
			return nil, err
		}
		all, rest = append(all, a), parts[2]
	}
	slices.Reverse(all)
	return all, nil
}

func directoryName(value string) (string, error) {
	all, err := parseDN(value)
	return Format(all), err
}
