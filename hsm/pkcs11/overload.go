//go:build cgo && unix

package pkcs11

import (
	"sync/atomic"
	"time"

	p11 "github.com/miekg/pkcs11"
)

// A throttled device turns calls away with CKR_FUNCTION_FAILED, as AWS CloudHSM does. PKCS #11 allows the same call to succeed afterwards,
// so each call is repeated by itself. Repeating whole operations would not do: the start of a node takes over a thousand calls.
// C_Login is never repeated, because the device may have counted it as a wrong PIN.

const (
	// busyTries leaves six calls in a million unanswered on a device that turns away 30 %.
	busyTries = 10
	// The pauses double from the first to the longest, and come to 24 ms. The caller keeps its session meanwhile, so a device that turns
	// everything away gets fewer calls than usual.
	firstBusyPause, longestBusyPause = 250 * time.Microsecond, 4 * time.Millisecond
)

// overload repeats the calls that a module turns away.
type overload struct {
	abandoned atomic.Uint64 // calls that were turned away at every try
}

// isBusy also accepts the binding's own errors.
func isBusy(err error) bool { return err != nil && classOf(check("", err)) == busy }

// repeat runs call again while the device is busy. call must leave nothing behind when it fails.
func (o *overload) repeat(call func() error) error { return o.repeatWhile(isBusy, call) }

func (o *overload) repeatWhile(turnedAway func(error) bool, call func() error) error {
	for try, pause := 1, firstBusyPause; ; try, pause = try+1, min(2*pause, longestBusyPause) {
		err := call()
		if err == nil || !turnedAway(err) {
			return err
		}
		if try == busyTries {
			o.abandoned.Add(1)
			return err
		}
		time.Sleep(pause)
	}
}

// repeated is overload.repeat for a call with a result.
func repeated[T any](o *overload, call func() (T, error)) (result T, err error) {
	err = o.repeat(func() (err error) {
		result, err = call()
		return err
	})
	return result, err
}

// binding is the binding's context, whose calls are repeated while the device is busy.
type binding struct {
	*p11.Ctx
	load *overload
}

func (b binding) GetSlotList(present bool) ([]uint, error) {
	return repeated(b.load, func() ([]uint, error) { return b.Ctx.GetSlotList(present) })
}

func (b binding) GetSlotInfo(slot uint) (p11.SlotInfo, error) {
	return repeated(b.load, func() (p11.SlotInfo, error) { return b.Ctx.GetSlotInfo(slot) })
}

func (b binding) GetTokenInfo(slot uint) (p11.TokenInfo, error) {
	return repeated(b.load, func() (p11.TokenInfo, error) { return b.Ctx.GetTokenInfo(slot) })
}

func (b binding) GetMechanismInfo(slot uint, m []*p11.Mechanism) (p11.MechanismInfo, error) {
	return repeated(b.load, func() (p11.MechanismInfo, error) { return b.Ctx.GetMechanismInfo(slot, m) })
}

func (b binding) OpenSession(slot, flags uint) (p11.SessionHandle, error) {
	return repeated(b.load, func() (p11.SessionHandle, error) { return b.Ctx.OpenSession(slot, flags) })
}

func (b binding) CloseSession(s p11.SessionHandle) error {
	return b.load.repeat(func() error { return b.Ctx.CloseSession(s) })
}

func (b binding) CloseAllSessions(slot uint) error {
	return b.load.repeat(func() error { return b.Ctx.CloseAllSessions(slot) })
}

func (b binding) GetSessionInfo(s p11.SessionHandle) (p11.SessionInfo, error) {
	return repeated(b.load, func() (p11.SessionInfo, error) { return b.Ctx.GetSessionInfo(s) })
}

func (b binding) CreateObject(s p11.SessionHandle, t template) (p11.ObjectHandle, error) {
	return repeated(b.load, func() (p11.ObjectHandle, error) { return b.Ctx.CreateObject(s, t) })
}

func (b binding) CopyObject(s p11.SessionHandle, o p11.ObjectHandle, t template) (p11.ObjectHandle, error) {
	return repeated(b.load, func() (p11.ObjectHandle, error) { return b.Ctx.CopyObject(s, o, t) })
}

func (b binding) DestroyObject(s p11.SessionHandle, o p11.ObjectHandle) error {
	return b.load.repeat(func() error { return b.Ctx.DestroyObject(s, o) })
}

func (b binding) GetAttributeValue(s p11.SessionHandle, o p11.ObjectHandle, t template) ([]*p11.Attribute, error) {
	return repeated(b.load, func() ([]*p11.Attribute, error) { return b.Ctx.GetAttributeValue(s, o, t) })
}

func (b binding) SetAttributeValue(s p11.SessionHandle, o p11.ObjectHandle, t template) error {
	return b.load.repeat(func() error { return b.Ctx.SetAttributeValue(s, o, t) })
}

func (b binding) FindObjectsInit(s p11.SessionHandle, t template) error {
	return b.load.repeat(func() error { return b.Ctx.FindObjectsInit(s, t) })
}

func (b binding) FindObjects(s p11.SessionHandle, most int) (found []p11.ObjectHandle, more bool, err error) {
	err = b.load.repeat(func() (err error) {
		found, more, err = b.Ctx.FindObjects(s, most)
		return err
	})
	return found, more, err
}

func (b binding) FindObjectsFinal(s p11.SessionHandle) error {
	return b.load.repeat(func() error { return b.Ctx.FindObjectsFinal(s) })
}

func (b binding) EncryptInit(s p11.SessionHandle, m []*p11.Mechanism, key p11.ObjectHandle) error {
	return b.load.repeat(func() error { return b.Ctx.EncryptInit(s, m, key) })
}

func (b binding) DecryptInit(s p11.SessionHandle, m []*p11.Mechanism, key p11.ObjectHandle) error {
	return b.load.repeat(func() error { return b.Ctx.DecryptInit(s, m, key) })
}

func (b binding) GenerateKey(s p11.SessionHandle, m []*p11.Mechanism, t template) (p11.ObjectHandle, error) {
	return repeated(b.load, func() (p11.ObjectHandle, error) { return b.Ctx.GenerateKey(s, m, t) })
}

func (b binding) GenerateKeyPair(
	s p11.SessionHandle, m []*p11.Mechanism, public, private template,
) (pub, priv p11.ObjectHandle, err error) {
	err = b.load.repeat(func() (err error) {
		pub, priv, err = b.Ctx.GenerateKeyPair(s, m, public, private)
		return err
	})
	return pub, priv, err
}

func (b binding) WrapKey(s p11.SessionHandle, m []*p11.Mechanism, kek, key p11.ObjectHandle) ([]byte, error) {
	return repeated(b.load, func() ([]byte, error) { return b.Ctx.WrapKey(s, m, kek, key) })
}

func (b binding) UnwrapKey(
	s p11.SessionHandle, m []*p11.Mechanism, kek p11.ObjectHandle, wrapped []byte, t template,
) (p11.ObjectHandle, error) {
	return repeated(b.load, func() (p11.ObjectHandle, error) { return b.Ctx.UnwrapKey(s, m, kek, wrapped, t) })
}

func (b binding) DeriveKey(s p11.SessionHandle, m []*p11.Mechanism, base p11.ObjectHandle, t template) (p11.ObjectHandle, error) {
	return repeated(b.load, func() (p11.ObjectHandle, error) { return b.Ctx.DeriveKey(s, m, base, t) })
}
