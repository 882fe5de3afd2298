package fsm

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Words says a command to those who are to approve it: each field that is set, as "name: value". It reads the struct itself, so no field can be left out.
// It is for people and no part of the state.
func Words(c Command) []string {
	if r, is := c.(RecordCertificate); is && r.Certificate.NotBefore == 0 { // see requested; the time before it is issued is no part of its life
		r.Certificate.NotAfter = r.Certificate.NotAfter.Add(-warrant.Backdate)
		c = r
	}
	if own, has := c.(interface{ words() []string }); has {
		return own.words()
	}
	var all []string
	words(&all, "", reflect.ValueOf(c))
	return all
}

var wordBegins = regexp.MustCompile(`([a-z])([A-Z])`)

func fieldWord(f reflect.StructField) string {
	return strings.ToLower(wordBegins.ReplaceAllString(f.Name, "${1}_${2}"))
}

func words(all *[]string, name string, v reflect.Value) {
	if v.IsZero() {
		return
	}
	if v.Kind() == reflect.Pointer {
		if v = v.Elem(); v.IsZero() { // it is set to nothing
			*all = append(*all, name+": none")
			return
		}
	}
	if text, whole := wordFor(v); whole {
		*all = append(*all, name+": "+text)
		return
	}
	if v.Kind() == reflect.Slice {
		for i := range v.Len() {
			words(all, name, v.Index(i))
		}
		return
	}
	for i := range v.NumField() {
		field, inner := v.Type().Field(i), name
		if !field.Anonymous || field.Type.Kind() != reflect.Struct {
			inner = strings.TrimPrefix(name+"."+fieldWord(field), ".")
		}
		words(all, inner, v.Field(i))
	}
}

// wordFor is the text of a value that is said as a whole.
func wordFor(v reflect.Value) (string, bool) {
	switch value := v.Interface().(type) {
	case Time:
		if life := value.Sub(0); life <= 2*MaxCertificateLife { // see RecordCertificate.requested
			return life.String() + " after it is issued", true
		}
		return value.String(), true
	case Label:
		return fmt.Sprintf("%s=%q", value.Name, value.Value), true
	case Rule:
		return value.String(), true
	case interface{ word() string }:
		return value.word(), true
	case Approval:
		return value.Operation + ": " + value.Quota(), true
	case [32]byte:
		return fmt.Sprintf("%x", value), true
	case []byte:
		if len(value) > 64 {
			return fmt.Sprintf("%d bytes with SHA-256 %x", len(value), sha256.Sum256(value)), true
		}
		return fmt.Sprintf("%x", value), true
	}
	return fmt.Sprint(v.Interface()), v.Kind() != reflect.Struct && v.Kind() != reflect.Slice
}
