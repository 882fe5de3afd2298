//go:build cgo && unix

package pkcs11_test

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

func TestTheSeedOutlivesTheProcess(t *testing.T) {
	opt := initialized(t)
	token, err := pkcs11.Create(opt, pin)
	if err != nil {
		t.Fatal(err)
	}
	is(t, "closing", token.Close(), nil)
	hsmtest.RunSeed(t, func() (hsm.Token, error) { return pkcs11.Open(opt, pin) })
}

func TestADeviceThatGeneratesNoHMACKeysGetsASeed(t *testing.T) {
	token, opt := createOn(t, withManners(t, "NO_HMAC_KEYGEN"))
	found, err := token.Rehearse(t.Context(), false)
	is(t, "the rehearsal", errors.Join(err, found.Err()), nil)
	_, err = token.FromSeed("a")
	is(t, "after the rehearsal", err, hsm.ErrNoSeed)
	is(t, "making the seed", token.MakeSeed(true), nil)
	is(t, "closing", token.Close(), nil)
	token, err = pkcs11.Open(opt, pin)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, token)
	if original, err := token.SeedIsOriginal(); err != nil || !original {
		t.Errorf("original: %v, %v", original, err)
	}
	_, err = token.FromSeed("a")
	is(t, "deriving", err, nil)
}
