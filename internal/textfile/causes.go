package textfile

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// JSONError rewrites an error of encoding/json so that it names the field and no Go type. It quotes no value,
// because the text may hold a secret. Other errors, and nil, are returned unchanged.
func JSONError(err error) error {
	var mismatch *json.UnmarshalTypeError
	var syntax *json.SyntaxError
	switch {
	case errors.As(err, &mismatch):
		form := map[reflect.Kind]string{
			reflect.Bool: "true or false", reflect.String: "a text in quotes", reflect.Slice: "a list",
			reflect.Map: "an object", reflect.Struct: "an object",
		}[mismatch.Type.Kind()]
		if mismatch.Type.AssignableTo(reflect.TypeFor[[]byte]()) {
			form = "base64 in quotes"
		}
		return fmt.Errorf("%.80s must be %s", cmp.Or(mismatch.Field, "the value"), cmp.Or(form, "a whole number within its range"))
	case errors.As(err, &syntax):
		return fmt.Errorf("it is not valid JSON near byte %d", syntax.Offset)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("it is empty or cut off")
	}
	return err
}

// DERError replaces an error of encoding/asn1, which prints tags and Go structs. Other errors, and nil, are returned unchanged.
func DERError(err error) error {
	if isASN1(err) {
		return errors.New("its encoding is damaged, or it is something else")
	}
	return err
}

// RequestError is DERError for an error of x509.ParseCertificateRequest. It also explains a name that is not ASCII.
func RequestError(err error) error {
	if err != nil && strings.HasPrefix(err.Error(), "x509: SAN ") && strings.HasSuffix(err.Error(), " is malformed") {
		return fmt.Errorf("%w: RFC 5280 allows only ASCII there. Write a host name in its xn-- form, percent-encode a URI, and put an "+
			"international email address into an otherName of the type SmtpUTF8Mailbox", err)
	}
	return DERError(err)
}

// Request returns the DER of the one certificate request in a file, PEM or DER. It does not check the signature.
func Request(file []byte) ([]byte, error) {
	blocks, err := PEM(file)
	switch {
	case err != nil:
		return nil, err
	case len(blocks) == 1 && strings.HasSuffix(blocks[0].Type, "CERTIFICATE REQUEST"):
		return blocks[0].Bytes, nil
	case len(blocks) > 1:
		wipe(blocks)
		return nil, fmt.Errorf("give one request, and no more: the text has %d PEM blocks", len(blocks))
	case isRequest(file):
		return file, nil
	}
	wipe(blocks)
	return nil, Missing("certificate request", file, " in PEM or DER")
}

// isRequest is also true for a request with an unsupported key, so that the error can name that cause.
func isRequest(der []byte) bool {
	_, err := x509.ParseCertificateRequest(der)
	return !isASN1(err)
}

func isASN1(err error) bool {
	return errors.As(err, new(asn1.StructuralError)) || errors.As(err, new(asn1.SyntaxError))
}

// isSequence reports whether der is exactly one ASN.1 sequence.
func isSequence(der []byte) bool {
	var v asn1.RawValue
	rest, err := asn1.Unmarshal(der, &v)
	return err == nil && len(rest) == 0 && v.Tag == asn1.TagSequence
}
