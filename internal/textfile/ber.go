package textfile

import (
	"bytes"
	"encoding/asn1"
	"math/big"
	"slices"
)

// Identifier octets of ASN.1.
const (
	tagInteger, tagBitString, tagOID   = asn1.TagInteger, asn1.TagBitString, asn1.TagOID
	tagSequence, tagSet, tagAttributes = constructed | asn1.TagSequence, constructed | asn1.TagSet, 0x80 | constructed

	constructed = 0x20
)

// maxBERDepth is well above the depth of a certificate request, and bounds the recursion.
const maxBERDepth = 24

// element is a value in BER (X.690). It serves only to explain why a strict parser has refused a file: nothing is accepted by it.
type element struct {
	tag              byte
	encoded, content []byte
	parts            []element
	lengthFault      string // what DER forbids in its own length; empty if nothing
}

// readBER reads the first element of the data. ok is false if that is cut off, or is not BER.
func readBER(data []byte) (e element, rest []byte, ok bool) { return readNested(data, maxBERDepth) }

func readNested(data []byte, depth int) (e element, rest []byte, ok bool) {
	const longTag, indefinite = 0x1f, 0x80
	if len(data) < 2 || depth == 0 || data[0]&longTag == longTag {
		return e, nil, false
	}
	e.tag, rest = data[0], data[2:]
	if data[1] == indefinite {
		e.lengthFault = "an indefinite length"
		for !bytes.HasPrefix(rest, []byte{0, 0}) {
			var part element
			if part, rest, ok = readNested(rest, depth-1); !ok {
				return e, nil, false
			}
			e.parts = append(e.parts, part)
		}
		e.encoded = data[:len(data)-len(rest)+2]
		return e, rest[2:], e.tag&constructed != 0
	}
	length := int64(data[1])
	if data[1] > indefinite {
		size := int(data[1] - indefinite)
		if size > min(len(rest), 4) {
			return e, nil, false
		}
		length = 0
		for _, digit := range rest[:size] {
			length = length<<8 | int64(digit)
		}
		if rest[0] == 0 || length < indefinite {
			e.lengthFault = "a length that is not in its shortest form"
		}
		rest = rest[size:]
	}
	if length > int64(len(rest)) {
		return e, nil, false
	}
	e.content, rest = rest[:length], rest[length:]
	e.encoded = data[:len(data)-len(rest)]
	for inner := e.content; e.tag&constructed != 0 && len(inner) > 0; {
		var part element
		if part, inner, ok = readNested(inner, depth-1); !ok {
			return e, nil, false
		}
		e.parts = append(e.parts, part)
	}
	return e, rest, true
}

// begins reports whether the element's first parts have these tags.
func (e element) begins(tags ...byte) bool {
	hasTag := func(part element, tag byte) bool { return part.tag == tag }
	return len(e.parts) >= len(tags) && slices.EqualFunc(e.parts[:len(tags)], tags, hasTag)
}

// fault describes the first thing that DER forbids in the element or its parts, or returns "".
func (e element) fault() string {
	if e.lengthFault != "" {
		return e.lengthFault
	}
	for _, part := range e.parts {
		if fault := part.fault(); fault != "" {
			return fault
		}
	}
	switch e.tag {
	case asn1.TagBoolean:
		return faultAs[bool](e, "a BOOLEAN that is neither 0x00 nor 0xFF")
	case asn1.TagInteger:
		return faultAs[*big.Int](e, "an INTEGER that is empty or not in its shortest form")
	case asn1.TagBitString:
		return faultAs[asn1.BitString](e, "a BIT STRING with wrong padding")
	case asn1.TagOID:
		return faultAs[asn1.ObjectIdentifier](e, "an object identifier that is too large or not in its shortest form")
	case asn1.TagPrintableString:
		return faultAs[string](e, "a PrintableString with a character, such as _ or @, that needs a UTF8String")
	case asn1.TagIA5String, asn1.TagNumericString, asn1.TagUTF8String, asn1.TagBMPString:
		return faultAs[string](e, "a character that its string type does not allow")
	case constructed | asn1.TagOctetString, constructed | asn1.TagBitString:
		return "a string in several pieces"
	}
	return ""
}

// faultAs returns the fault if encoding/asn1 does not read the element as a T.
func faultAs[T bool | *big.Int | asn1.BitString | asn1.ObjectIdentifier | string](e element, fault string) string {
	if _, err := asn1.Unmarshal(e.encoded, new(T)); err != nil {
		return fault
	}
	return ""
}
