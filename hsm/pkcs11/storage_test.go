//go:build cgo && unix

package pkcs11_test

import (
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

func TestARollOutlivesTheProcess(t *testing.T) {
	opt := initialized(t)
	token, err := pkcs11.Create(opt, pin)
	if err != nil {
		t.Fatal(err)
	}
	if err := token.Close(); err != nil {
		t.Fatal(err)
	}
	hsmtest.RunStorage(t, func() (hsm.Token, error) { return pkcs11.Open(opt, pin) })
}

// TestBackInTheMiddleOfARoll: a device that was lost with two storage keys is known again.
func TestBackInTheMiddleOfARoll(t *testing.T) {
	d := newDevice(t)
	is(t, "beginning", d.Storage().BeginStorageEpoch(t.Context(), 2), nil)
	is(t, "losing it", d.LoseSessions(), nil)
	is(t, "without sessions", identitySigns(d.Token), hsm.ErrLost)
	is(t, "ending without the device", d.Storage().EndStorageEpoch(t.Context(), 1), hsm.ErrLost)
	d.clock.tick(t, try1)
	eventually(t, "the token comes back", func() bool { return !d.isLost() })
	is(t, "ending", d.Storage().EndStorageEpoch(t.Context(), 1), nil)
}
