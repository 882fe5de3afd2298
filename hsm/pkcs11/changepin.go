//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"context"
	"crypto/subtle"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// ChangePIN implements hsm.Token by C_SetPIN. old is compared with the PIN that opened the token, so that a wrong one is no try that the device
// counts. A device that comes back is logged in to with the new one.
func (t *Token) ChangePIN(ctx context.Context, old, next []byte) error {
	release, err := t.turns.Administer(ctx)
	if err != nil {
		return err
	}
	defer release()
	there, err := t.pin.Replace(next, func(kept []byte) error {
		if subtle.ConstantTimeCompare(kept, old) != 1 {
			return hsm.ErrPIN
		}
		if t.pinRefused.Load() {
			return errPINChanged
		}
		if bytes.Equal(old, next) {
			return nil
		}
		return t.setPIN(old, next)
	})
	if !there {
		return fmt.Errorf("changing the PIN: %w", t.link.Load().sealed()) // given up for good
	}
	return err
}

func (t *Token) setPIN(old, next []byte) error {
	l, err := t.begin()
	if err != nil {
		return fmt.Errorf("changing the PIN: %w", err)
	}
	defer l.End()
	info, err := t.module.ctx.GetTokenInfo(l.slot)
	if err != nil {
		return fmt.Errorf("changing the PIN: %w", l.fault(check("C_GetTokenInfo", err)))
	}
	if !fits(next, info) {
		return fmt.Errorf("%w: a new PIN of %d bytes, the device accepts %d to %d", hsm.ErrInput, len(next), info.MinPinLen, info.MaxPinLen)
	}
	if err := mayTry(info.Flags, false); err != nil { // the device counts a wrong old PIN like a failed login
		return err
	}
	err = l.administrative(func(w p11.SessionHandle) error { return t.module.setPIN(w, old, next) })
	switch codeOf(err) {
	case p11.CKR_PIN_INVALID, p11.CKR_PIN_LEN_RANGE:
		return fmt.Errorf("%w: the device does not accept the new PIN: %w", hsm.ErrInput, err)
	case p11.CKR_PIN_INCORRECT, p11.CKR_PIN_LOCKED:
		if codeOf(err) == p11.CKR_PIN_INCORRECT {
			t.noteRefusal(info)
		}
		return fmt.Errorf("%w: %w", err, errPINChanged)
	}
	if err != nil {
		return fmt.Errorf("changing the PIN: %w", l.fault(err))
	}
	return nil
}
