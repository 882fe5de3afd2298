package certname

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Tags of GeneralName, RFC 5280 §4.2.1.6.
const (
	tagOther = iota
	tagEmail
	tagDNS
	tagX400
	tagDirectory
	tagEDIParty
	tagURI
	tagIP
	tagRegisteredID
)

// Types of otherName that are a kind of their own.
const (
	oidUPN         = "1.3.6.1.4.1.311.20.2.3"
	oidUTF8Mailbox = "1.3.6.1.5.5.7.8.9"
)

var oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}

var errMalformed = errors.New("an alternative name is malformed")

// General returns a GeneralName as KIND:VALUE, which is not yet normal. The kinds x400 and edi have no value, and are never issued.
func General(v asn1.RawValue) (string, error) {
	if v.Class != asn1.ClassContextSpecific {
		return "", errMalformed
	}
	switch v.Tag {
	case tagOther:
		return readOther(v.Bytes)
	case tagEmail:
		return "email:" + string(v.Bytes), nil
	case tagDNS:
		return "dns:" + string(v.Bytes), nil
	case tagX400:
		return "x400:", nil
	case tagDirectory:
		name, err := Decode(v.Bytes)
		return "dn:" + Format(slices.Concat(name...)), err
	case tagEDIParty:
		return "edi:", nil
	case tagURI:
		return "uri:" + string(v.Bytes), nil
	case tagIP:
		if a, is := netip.AddrFromSlice(v.Bytes); is {
			return "ip:" + a.Unmap().String(), nil
		}
	case tagRegisteredID:
		if oid := new(x509.OID); oid.UnmarshalBinary(v.Bytes) == nil {
			return "rid:" + oid.String(), nil
		}
	}
	return "", errMalformed
}

func readOther(der []byte) (string, error) {
	var id, explicit, value asn1.RawValue
	var oid x509.OID
	rest, err := asn1.Unmarshal(der, &id)
	if err != nil || id.Tag != asn1.TagOID || oid.UnmarshalBinary(id.Bytes) != nil ||
		!whole(rest, &explicit) || !whole(explicit.Bytes, &value) {
		return "", errMalformed
	}
	text, isText := textOf(value)
	switch own := Other(oid.String(), text); {
	case isText && !strings.HasPrefix(own, "other:"), isText && value.Tag == asn1.TagUTF8String:
		return own, nil
	case isText && value.Tag == asn1.TagIA5String:
		return "other:" + oid.String() + ";IA5:" + text, nil
	}
	return "other:" + oid.String() + ";DER:" + hex.EncodeToString(value.FullBytes), nil
}

// whole reports whether der is exactly one value.
func whole(der []byte, into *asn1.RawValue) bool {
	rest, err := asn1.Unmarshal(der, into)
	return err == nil && len(rest) == 0
}

// Other returns the name for an otherName with a UTF-8 value.
func Other(oid, text string) string {
	switch oid {
	case oidUPN:
		return "upn:" + text
	case oidUTF8Mailbox:
		return "email:" + text
	}
	return "other:" + oid + ";UTF8:" + text
}

// parseOther reads OID;TYPE:VALUE. It returns the value in DER, and the normal form.
func parseOther(text string) (oid string, der []byte, normal string, err error) {
	oid, rest, _ := strings.Cut(text, ";")
	form, value, _ := strings.Cut(rest, ":")
	if oid, err = objectID(oid); err != nil {
		return "", nil, "", err
	}
	switch form = strings.ReplaceAll(strings.ToUpper(form), "-", ""); {
	case oid == oidUPN || oid == oidUTF8Mailbox: // their own patterns and constraints must apply
		err = errors.New("a name of this type must be text, and is written as upn:NAME or email:ADDRESS")
	case form == "DER":
		if der, err = hex.DecodeString(value); err != nil || !whole(der, new(asn1.RawValue)) {
			err = errors.New("the value is not DER in hexadecimal")
		}
		value = strings.ToLower(value)
	case form != "UTF8" && form != "IA5":
		err = errors.New("write OID;UTF8:TEXT, OID;IA5:TEXT or OID;DER:HEX")
	default:
		if err = checkText(value); err == nil {
			der, err = asn1.MarshalWithParams(value, strings.ToLower(form))
		}
	}
	if err != nil {
		return "", nil, "", fmt.Errorf("%.80q is not a valid otherName: %w", text, err)
	}
	return oid, der, oid + ";" + form + ":" + value, nil
}

func otherName(value string) (string, error) {
	_, _, normal, err := parseOther(value)
	return normal, err
}

// Alternatives returns the entries of each subjectAltName among the extensions.
func Alternatives(extensions []pkix.Extension) (all []asn1.RawValue, err error) {
	for _, e := range extensions {
		if !e.Id.Equal(oidSubjectAltName) {
			continue
		}
		var entries []asn1.RawValue
		if rest, err := asn1.Unmarshal(e.Value, &entries); err != nil || len(rest) > 0 {
			return nil, errMalformed
		}
		all = append(all, entries...)
	}
	return all, nil
}

// alternativeKinds are in the order in which they stand in the extension.
var alternativeKinds = []string{"dns", "email", "ip", "uri", "upn", "other", "dn", "rid"}

// Extension returns the subjectAltName for those normal names that are not part of the subject; none if there are no such names.
// RFC 5280 §4.2.1.6 makes it critical if the subject is empty.
func Extension(names []string, emptySubject bool) ([]pkix.Extension, error) {
	var entries []asn1.RawValue
	for _, kind := range alternativeKinds {
		for _, name := range names {
			if value, is := strings.CutPrefix(name, kind+":"); is {
				entry, err := encodeGeneral(kind, value)
				if err != nil {
					return nil, err
				}
				entries = append(entries, entry)
			}
		}
	}
	if len(entries) == 0 {
		return nil, nil
	}
	der, err := asn1.Marshal(entries)
	return []pkix.Extension{{Id: oidSubjectAltName, Critical: emptySubject, Value: der}}, err
}

func tagged(tag int, content []byte) asn1.RawValue {
	return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, IsCompound: tag == tagOther || tag == tagDirectory, Bytes: content}
}

func encodeGeneral(kind, value string) (asn1.RawValue, error) {
	switch {
	case kind == "dns":
		return tagged(tagDNS, []byte(value)), nil
	case kind == "uri":
		return tagged(tagURI, []byte(value)), nil
	case kind == "email" && isASCII(value):
		return tagged(tagEmail, []byte(value)), nil
	case kind == "email" || kind == "upn":
		der, err := asn1.MarshalWithParams(value, "utf8")
		return encodeOther(map[string]string{"email": oidUTF8Mailbox, "upn": oidUPN}[kind], der, err)
	case kind == "other":
		oid, der, _, err := parseOther(value)
		return encodeOther(oid, der, err)
	case kind == "ip":
		a, err := netip.ParseAddr(value)
		return tagged(tagIP, a.AsSlice()), err
	case kind == "dn":
		attributes, err := parseDN(value)
		der, unencoded := Encode(attributes)
		return tagged(tagDirectory, der), errors.Join(err, unencoded)
	}
	content, err := oidContent(value)
	return tagged(tagRegisteredID, content), err
}

func oidContent(text string) ([]byte, error) {
	oid, err := x509.ParseOID(text)
	if err != nil {
		return nil, err
	}
	return oid.MarshalBinary()
}

// encodeOther passes on failed, the error of encoding the value.
func encodeOther(oid string, value []byte, failed error) (asn1.RawValue, error) {
	content, badOID := oidContent(oid)
	id, badID := asn1.Marshal(asn1.RawValue{Tag: asn1.TagOID, Bytes: content})
	explicit, badValue := asn1.Marshal(asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: value})
	return tagged(tagOther, append(id, explicit...)), errors.Join(failed, badOID, badID, badValue)
}
