//go:build cgo && unix

package pkcs11

import (
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// pinFlags are the flags by which a token reports wrong PINs.
const pinFlags = p11.CKF_USER_PIN_COUNT_LOW | p11.CKF_USER_PIN_FINAL_TRY | p11.CKF_SO_PIN_COUNT_LOW | p11.CKF_SO_PIN_FINAL_TRY

// errPINChanged is the answer to every use of an open token's PIN after the device has refused it.
var errPINChanged = fmt.Errorf("%w: it was changed by another program; restart the node with the current PIN", hsm.ErrPIN)

// tokenName identifies a token to Attempts. Some modules give all tokens the same serial number.
func tokenName(token p11.TokenInfo) string {
	return trim(token.Label) + "\x00" + trim(token.SerialNumber)
}

// firstLogin logs in with a PIN that the token has not accepted from this caller yet, unless opt.Attempts forbids the attempt.
func (m *module) firstLogin(opt Options, s *starting, slot slotOf, session p11.SessionHandle, user uint, pin []byte) error {
	login := func() (Verdict, error) {
		if err := s.proceed(); err != nil { // checked this late because Attempts may have waited for another process
			return NotChecked, err
		}
		return m.loginWithVerdict(slot, session, user, pin)
	}
	if opt.Attempts != nil {
		return opt.Attempts.Try(tokenName(slot.token), login)
	}
	_, err := login()
	return err
}

// loginWithVerdict logs in, and returns what the outcome means for the device's count of wrong PINs. It is the only caller of C_Login.
func (m *module) loginWithVerdict(slot slotOf, session p11.SessionHandle, user uint, pin []byte) (Verdict, error) {
	err := m.login(session, user, pin)
	if err == nil {
		return Accepted, nil
	}
	flags := slot.token.Flags
	if now, infoErr := m.ctx.GetTokenInfo(slot.id); infoErr == nil {
		flags = now.Flags
	}
	explained := pinError(err, flags)
	switch code := codeOf(err); {
	case flags&^slot.token.Flags&pinFlags != 0: // the device has counted a wrong PIN, whatever code it returned
		if !errors.Is(explained, hsm.ErrPIN) {
			explained = fmt.Errorf("%w: %w%s", hsm.ErrPIN, err, pinWarning(flags))
		}
		return Refused, explained
	case code == p11.CKR_PIN_LOCKED: // the PIN may be right: a TPM's lockout has other causes too, and ends by itself
		return Unclear, explained
	case errors.Is(explained, hsm.ErrPIN):
		return Refused, explained
	case isTransient(err), errors.Is(explained, ErrInUse), code == p11.CKR_USER_PIN_NOT_INITIALIZED:
		return NotChecked, explained
	}
	return Unclear, explained
}

// loginAgain logs in to a device that has come back, with the PIN that opened the token.
func (t *Token) loginAgain(slot slotOf, session p11.SessionHandle, pin []byte) error {
	if t.pinRefused.Load() {
		return errPINChanged
	}
	verdict, err := t.module.loginWithVerdict(slot, session, p11.CKU_USER, pin)
	if verdict == Refused {
		t.noteRefusal(slot.token)
	}
	return err
}

// noteRefusal keeps this process and the next from retrying the PIN that opened the token, because retries could lock the token.
func (t *Token) noteRefusal(token p11.TokenInfo) {
	t.pinRefused.Store(true)
	if t.opt.Attempts != nil {
		t.opt.Attempts.Refused(tokenName(token))
	}
}
