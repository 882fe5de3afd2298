package warrant_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"io"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

var good = warrant.Warrant{
	Issuer: "spiffe://c1/administrator/alice", Request: "019b2f5e-0000-7000-8000-000000000001", Role: "user", Name: "bob", Key: [32]byte{1}, Life: time.Hour,
}

func keys(t *testing.T) map[string]crypto.Signer {
	t.Helper()
	all := map[string]crypto.Signer{}
	for name, curve := range map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384()} {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		all[name] = key
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	all["Ed25519"] = key
	return all
}

// TestASignatureIsOfOneGrant: with every kind of key, and for no other value of any field.
func TestASignatureIsOfOneGrant(t *testing.T) {
	others := map[string]func(*warrant.Warrant){
		"issuer": func(g *warrant.Warrant) { g.Issuer += "x" }, "request": func(g *warrant.Warrant) { g.Request += "x" }, "role": func(g *warrant.Warrant) { g.Role = "administrator" },
		"name": func(g *warrant.Warrant) { g.Name = "eve" }, "key": func(g *warrant.Warrant) { g.Key[31] ^= 1 }, "life": func(g *warrant.Warrant) { g.Life += time.Second },
		"border between fields": func(g *warrant.Warrant) { g.Role, g.Name = "userb", "ob" },
	}
	for kind, key := range keys(t) {
		for range 20 { // numbers with leading zeros come among them
			s, err := good.Sign(key)
			if err != nil || !s.Signs(good) {
				t.Fatalf("%s: %v", kind, err)
			}
		}
		s, _ := good.Sign(key)
		for what, change := range others {
			other := good
			change(&other)
			if s.Signs(other) {
				t.Errorf("%s: it signs another %s too", kind, what)
			}
			if other.Serial() == good.Serial() {
				t.Errorf("another %s has the same serial number", what)
			}
		}
		for what, spoiled := range map[string]warrant.Signature{
			"none": {}, "no value": {Key: s.Key}, "no key": {Value: s.Value}, "a short key": {Key: s.Key[:len(s.Key)-1], Value: s.Value}, "a long key": {Key: append(slices.Clone(s.Key), 0), Value: s.Value},
			"a short value": {Key: s.Key, Value: s.Value[1:]}, "a long value": {Key: s.Key, Value: append(slices.Clone(s.Value), 0)}, "zeros": {Key: s.Key, Value: make([]byte, len(s.Value))},
		} {
			if spoiled.Signs(good) {
				t.Errorf("%s: %s is a signature", kind, what)
			}
		}
	}
}

// refusing is a device that says no.
type refusing struct{ crypto.Signer }

var errDevice = errors.New("the device wants a PIN")

func (refusing) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) { return nil, errDevice }

func TestAKeyThatCannotSignSaysWhy(t *testing.T) {
	if _, err := good.Sign(refusing{keys(t)["P-256"]}); !errors.Is(err, warrant.ErrKey) || !errors.Is(err, errDevice) {
		t.Errorf("a device that refuses: %v", err)
	}
	long, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	for what, key := range map[string]crypto.PrivateKey{"none": nil, "RSA": long} {
		if _, err := good.Sign(key); !errors.Is(err, warrant.ErrKey) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestEveryFieldIsSigned: one that is not could be changed after the issuer has signed.
func TestEveryFieldIsSigned(t *testing.T) {
	for f := range reflect.TypeFor[warrant.Warrant]().Fields() {
		var one warrant.Warrant
		switch v := reflect.ValueOf(&one).Elem().FieldByIndex(f.Index); v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Int64:
			v.SetInt(int64(time.Hour))
		case reflect.Pointer: // the terms of a token; a test of fsm goes through their fields
			v.Set(reflect.New(f.Type.Elem()))
		case reflect.Array:
			v.Index(0).SetUint(1)
		default:
			t.Fatalf("%s is a %s: say here what to put there", f.Name, v.Kind())
		}
		if one.Serial() == (warrant.Warrant{}).Serial() {
			t.Errorf("%s is not signed", f.Name)
		}
	}
}
