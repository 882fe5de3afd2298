package fsm

import (
	"reflect"
	"strings"
	"testing"
)

// TestEveryStoredFieldHasItsNumber: a field without one would be left out of the log, or stand in it by its name.
func TestEveryStoredFieldHasItsNumber(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array:
			walk(typ.Elem())
		case reflect.Map, reflect.Interface, reflect.Float32, reflect.Float64:
			t.Errorf("%s has no one form", typ)
		case reflect.Struct:
			if seen[typ] {
				return
			}
			seen[typ] = true
			numbers := map[string]bool{}
			for f := range typ.Fields() {
				number, rest, _ := strings.Cut(f.Tag.Get("cbor"), ",")
				if !f.IsExported() || number == "" || strings.Trim(number, "0123456789") != "" || !strings.HasPrefix(rest, "keyasint") || numbers[number] {
					t.Errorf("%s.%s needs a number of its own: `cbor:\"N,keyasint,omitempty\"`", typ, f.Name)
				}
				numbers[number] = true
				walk(f.Type)
			}
		}
	}
	for command := range numbers {
		walk(command)
	}
	for _, row := range []any{header{}, Node{}, JoinToken{}, Certificate{}, ForeignAuthority{}, Roster{}, Ceremony{}, Class{}, Key{}, Use{}, PendingBarrier{}, request{}, envelope{}} {
		walk(reflect.TypeOf(row))
	}
	if len(seen) < 60 {
		t.Errorf("only %d types were looked at", len(seen))
	}
}

// TestACommandWithAKeyIsAboutIt: vault/policy decides by key() who may change it, and that nobody changes the cluster's own. A command without it would be free for all keys.
func TestACommandWithAKeyIsAboutIt(t *testing.T) {
	// Nodes alone may give them, about the cluster's own keys.
	others := map[reflect.Type]bool{reflect.TypeFor[ReplaceAuthority](): true}
	// These name a folder, which their method concerns gives to vault/policy.
	others[reflect.TypeFor[RetireVersions]()], others[reflect.TypeFor[CancelRetirement]()] = true, true
	var named func(reflect.Type) bool
	named = func(typ reflect.Type) bool {
		switch typ.Kind() {
		case reflect.Slice, reflect.Array, reflect.Pointer:
			return named(typ.Elem())
		}
		if typ.Kind() != reflect.Struct {
			return typ == reflect.TypeFor[KeyName]() || typ == reflect.TypeFor[KeyID]()
		}
		for f := range typ.Fields() {
			if named(f.Type) {
				return true
			}
		}
		return false
	}
	about := 0
	for command := range numbers {
		if DeedOf(reflect.Zero(command).Interface().(Command)).Who >= Members { // nodes report
			continue
		}
		switch _, has := reflect.Zero(command).Interface().(interface{ key() KeyName }); {
		case has:
			about++
		case named(command) && !others[command]:
			t.Errorf("%s names a key and has no method key()", command)
		}
	}
	if about < 10 {
		t.Errorf("only %d commands are about a key", about)
	}
}
