package textfile

import (
	"cmp"
	"encoding/asn1"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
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

func isASN1(err error) bool {
	return errors.As(err, new(asn1.StructuralError)) || errors.As(err, new(asn1.SyntaxError))
}

// isSequence reports whether der is exactly one ASN.1 sequence.
func isSequence(der []byte) bool {
	var v asn1.RawValue
	rest, err := asn1.Unmarshal(der, &v)
	return err == nil && len(rest) == 0 && v.Tag == asn1.TagSequence
}
