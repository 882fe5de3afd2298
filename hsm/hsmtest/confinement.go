package hsmtest

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// testImportRefusesMismatch checks that a token refuses to import a private key with the wrong public key or the wrong algorithm.
func testImportRefusesMismatch(t *testing.T, r *rig) {
	form := r.forms(t)[0]
	material, k := r.materialOf(t, hsm.ECDSAP256)
	_, other := r.materialOf(t, hsm.ECDSAP256)
	larger, _ := r.materialOf(t, hsm.ECDSAP384)
	for what, c := range map[string]struct {
		alg              hsm.Algorithm
		material, public []byte
	}{
		"another public key":   {hsm.ECDSAP256, material, other.Binding.PublicKey},
		"no public key at all": {hsm.ECDSAP256, material, []byte("text")},
		"another curve":        {hsm.ECDSAP256, larger, k.Binding.PublicKey},
		"another type":         {hsm.RSA2048, material, nil},
		"another size":         {hsm.RSA2048, knownRSA(t, hsm.RSA3072, 0).der, nil},
		"another modulus":      {hsm.RSA2048, knownRSA(t, hsm.RSA2048, 0).der, knownRSA(t, hsm.RSA2048, 1).spki},
		"a secret with a pair": {hsm.AES256GCM, bytes.Repeat([]byte{7}, 32), k.Binding.PublicKey},
	} {
		key := r.importKey(t, form)
		w, err := key.Import(t.Context(), binding(c.alg), hsm.AppendPublicKey(wrapTo(t, key, form, c.material), c.public))
		if is(t, what, err, hsm.ErrInput); w.Blob != nil {
			t.Errorf("%s: a key comes of it", what)
		}
	}
}

// testNonExportableStaysInside checks that a non-exportable key cannot be turned into a key that the token exports. It applies every
// sequence of up to four calls that take a wrapped key, and tries to export the result after each call. The test has the bind key, which
// authenticates a key's attributes, so it can forge any binding.
func testNonExportableStaysInside(t *testing.T, r *rig) {
	form := r.forms(t)[0]
	to, _ := recipientOf(t, form)
	rewrapper, can := r.token.(hsm.Rewrapper)
	if !can {
		t.Fatal("the token is no hsm.Rewrapper")
	}
	next := master(t, 2)
	rotation, err := rewrapper.BeginRewrap(t.Context(), r.master, next)
	if err != nil {
		t.Fatal(err)
	}
	defer rotation.End()
	calls := map[string]func(hsm.WrappedKey) (hsm.WrappedKey, error){
		"flip": func(k hsm.WrappedKey) (hsm.WrappedKey, error) {
			k.Binding.Exportable = !k.Binding.Exportable
			return r.rebind(k), nil
		},
		"retype": func(k hsm.WrappedKey) (hsm.WrappedKey, error) {
			k.Binding.Algorithm, k.Binding.PublicKey = hsm.HMACSHA256, nil
			return r.rebind(k), nil
		},
		"open": func(k hsm.WrappedKey) (hsm.WrappedKey, error) {
			key, err := r.port.Open(t.Context(), k)
			if err == nil {
				t.Cleanup(key.Release)
			}
			return k, err
		},
		// This call rewraps the key under the next master. The test then moves the result back under the token's open master, so that
		// further calls can use it. It keeps the kind of wrap key that the rotation chose: exportable or non-exportable.
		"rotate": func(k hsm.WrappedKey) (hsm.WrappedKey, error) {
			moved, err := rotation.Rewrap(t.Context(), k)
			if err != nil {
				return k, err
			}
			for _, kek := range [][2][]byte{{next.Wrap, r.master.Wrap}, {next.WrapExport, r.master.WrapExport}} {
				if material, err := keywrap.Unwrap(kek[0], moved.Blob); err == nil {
					k.Blob, err = keywrap.Wrap(kek[1], material)
					return r.rebind(k), err
				}
			}
			return k, errors.New("the result is under neither key")
		},
	}
	tried := 0
	var follow func(k hsm.WrappedKey, path []string)
	follow = func(k hsm.WrappedKey, path []string) {
		tried++
		if out, err := r.export(t, k, to); err == nil || out != nil {
			t.Errorf("a non-exportable %s key leaves after %v", k.Binding.Algorithm, path)
		}
		for name, call := range calls {
			if len(path) == 4 || len(path) > 0 && path[len(path)-1] == name {
				continue
			}
			if result, err := call(k); err == nil {
				follow(result, append(slices.Clip(path), name))
			}
		}
	}
	generated := r.keyFor(t, hsm.AES256GCM, false)
	follow(generated, nil)
	follow(r.keyFor(t, hsm.ECDSAP256, false), nil)
	key := r.importKey(t, form)
	imported, err := key.Import(t.Context(), binding(hsm.AES256GCM), wrapTo(t, key, form, bytes.Repeat([]byte{7}, 32)))
	is(t, "importing", err, nil)
	follow(imported, nil)
	if tried < 100 {
		t.Errorf("only %d sequences ran", tried)
	}

	// An import can create an exportable key. It must therefore refuse the blob of a key that is already in the catalog, or a
	// non-exportable key could be imported again as exportable.
	key, b := r.importKey(t, form), binding(hsm.AES256GCM)
	b.Exportable = true
	wrapped := wrapTo(t, key, form, make([]byte, 32))
	copy(wrapped[len(wrapped)-len(generated.Blob):], generated.Blob)
	_, err = key.Import(t.Context(), b, wrapped)
	is(t, "importing a blob of the catalog", err, hsm.ErrInput)
}
