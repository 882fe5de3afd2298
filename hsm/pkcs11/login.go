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

// errPINChanged is returned once the device has refused the PIN that opened the token. Every later operation that needs the PIN gets this
// error.
var errPINChanged = fmt.Errorf("%w: it was changed by another program; restart the node with the current PIN", hsm.ErrPIN)

// tokenName returns the name under which Attempts records a token's logins. The name includes the label, because some modules give all
// their tokens the same serial number.
func tokenName(token p11.TokenInfo) string {
	return trim(token.Label) + "\x00" + trim(token.SerialNumber)
}

// firstLogin logs in with a PIN that is not yet known to be right. If opt.Attempts is set, it may forbid the login, to keep the token from
// being locked.
func (m *module) firstLogin(opt Options, s *starting, slot slotOf, session p11.SessionHandle, user uint, pin []byte) error {
	login := func() (Verdict, error) {
		// Check just before the login that the caller is still waiting, because Attempts may have been delayed by another process.
		if err := s.proceed(); err != nil {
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

// loginWithVerdict logs in, and returns a Verdict that says whether the device has counted a wrong PIN. Every call of C_Login goes through
// this function.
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
	case flags&^slot.token.Flags&pinFlags != 0:
		// The token has newly set a flag for wrong PINs, so it has counted this login, whatever error code it returned.
		if !errors.Is(explained, hsm.ErrPIN) {
			explained = fmt.Errorf("%w: %w%s", hsm.ErrPIN, err, pinWarning(flags))
		}
		return Refused, explained
	case code == p11.CKR_PIN_LOCKED:
		// The PIN may still be right. A TPM also locks itself for other reasons, and unlocks after a while.
		return Unclear, explained
	case errors.Is(explained, hsm.ErrPIN):
		return Refused, explained
	case isTransient(err), errors.Is(explained, ErrInUse), code == p11.CKR_USER_PIN_NOT_INITIALIZED:
		return NotChecked, explained
	}
	return Unclear, explained
}

// loginAgain logs in to a device that was lost and is reachable again. It uses the PIN that opened the token.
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

// noteRefusal records that the device has refused the PIN that opened the token. Neither this process nor a restarted process then tries
// that PIN again, because retries could lock the token.
func (t *Token) noteRefusal(token p11.TokenInfo) {
	t.pinRefused.Store(true)
	if t.opt.Attempts != nil {
		t.opt.Attempts.Refused(tokenName(token))
	}
}
