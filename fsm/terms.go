package fsm

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Term is one fact about a command, as shown to its approvers. Terms are not part of the state.
type Term struct {
	Name  string
	Value Value
}

// Value is the value of a Term. It is either a field of a command, or has one of the types below. Its type alone decides how it is shown:
// an Address, a Decimal or a duration may be formatted for people, and a string is shown unchanged.
type Value = any

// A Value that is not simply a field of a command has one of these types.
type (
	// Phrase is a sequence of values that are written without separators.
	Phrase []Value
	// Quotation is a value in quotation marks.
	Quotation struct{ Of Value }
	// Unset is the word for a value that is not set, such as "none".
	Unset string
	// Lifetime is how long a certificate is valid after it is issued.
	Lifetime time.Duration
)

// TermsOf describes a command for its approvers, with one term for each field that is set. It finds the fields by reflection, so that none
// can be left out. A command can replace this default by having a terms method.
func TermsOf(c Command) []Term {
	// In a request for approval, NotBefore is zero and NotAfter holds the certificate's lifetime: see RecordCertificate.requested. That
	// value includes the time by which certificates are backdated, which must not be shown as part of the lifetime.
	if r, is := c.(RecordCertificate); is && r.Certificate.NotBefore == 0 {
		r.Certificate.NotAfter = r.Certificate.NotAfter.Add(-warrant.Backdate)
		c = r
	}
	if own, has := c.(interface{ terms() []Term }); has {
		return own.terms()
	}
	return appendTerms(nil, "", reflect.ValueOf(c))
}

// appendIfSet adds a term unless its value is zero.
func appendIfSet(all []Term, name string, v Value) []Term {
	if reflect.ValueOf(v).IsZero() {
		return all
	}
	return append(all, Term{name, v})
}

func appendTerms(all []Term, name string, v reflect.Value) []Term {
	if v.IsZero() {
		return all
	}
	if v = reflect.Indirect(v); v.IsZero() {
		return append(all, Term{name, Unset("none")})
	}
	if value, whole := singleTermValue(v); whole {
		return append(all, Term{name, value})
	}
	if v.Kind() == reflect.Slice {
		for _, item := range v.Seq2() {
			all = appendTerms(all, name, item)
		}
		return all
	}
	for i := range v.NumField() {
		field, inner := v.Type().Field(i), name
		if !field.Anonymous || field.Type.Kind() != reflect.Struct {
			inner = strings.TrimPrefix(name+"."+snakeCaseName(field), ".")
		}
		all = appendTerms(all, inner, typedField(v, i))
	}
	return all
}

// singleTermValue returns the value to show for a field, and reports whether that value is one term. If it is not, the caller splits the
// field into its parts.
func singleTermValue(v reflect.Value) (Value, bool) {
	switch value := v.Interface().(type) {
	case Time:
		// A time this close to zero is really a certificate's lifetime: see RecordCertificate.requested.
		if life := value.Sub(0); life <= 2*MaxCertificateLife {
			return Lifetime(life), true
		}
	case interface{ phrase() Phrase }:
		return value.phrase(), true
	case Label, Rule, Approval, []byte:
		return value, true
	}
	return v.Interface(), v.Kind() != reflect.Struct && v.Kind() != reflect.Slice
}

var wordBegins = regexp.MustCompile(`([a-z])([A-Z])`)

func snakeCaseName(f reflect.StructField) string {
	return strings.ToLower(wordBegins.ReplaceAllString(f.Name, "${1}_${2}"))
}

// Words formats each term of a command as "name: value". The API returns these lines, so their text must not change.
func Words(c Command) (all []string) {
	for _, t := range TermsOf(c) {
		all = append(all, t.Name+": "+FormatValue(t.Value))
	}
	return all
}

// FormatValue formats one value as text, in the form that it has in the lines of Words.
func FormatValue(value Value) string {
	switch v := value.(type) {
	case Phrase:
		var text strings.Builder
		for _, part := range v {
			text.WriteString(FormatValue(part))
		}
		return text.String()
	case Quotation:
		return quote(FormatValue(v.Of))
	case Lifetime:
		return time.Duration(v).String() + " after it is issued"
	case Label:
		return v.Name + "=" + quote(v.Value)
	case Approval:
		return v.Operation + ": " + v.Quota()
	case interface{ word() string }:
		return v.word()
	case [32]byte:
		return fmt.Sprintf("%x", v)
	case []byte:
		if len(v) > 64 {
			return fmt.Sprintf("%d bytes with SHA-256 %x", len(v), sha256.Sum256(v))
		}
		return fmt.Sprintf("%x", v)
	}
	return fmt.Sprint(value)
}

// JoinValues puts a separator between values.
func JoinValues[T Value](values []T, separator string) (p Phrase) {
	for _, v := range values {
		p = append(p, separator, v)
	}
	return p[min(1, len(p)):]
}
