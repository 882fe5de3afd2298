//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
)

// Users discard data that "does not verify", and operators restore a key that "is damaged", so neither may be said because a device failed.
// An input is blamed only for a wrong value, or for a code that speaks of the input. But modules also refuse inputs with general codes
// (SoftHSM 2.6.1 answers a wrong tag with CKR_GENERAL_ERROR), and an overloaded device uses those codes too. An inquiry tells which.

// ckrAEADDecryptFailed is of PKCS#11 3.0.
const ckrAEADDecryptFailed = 0x42

// dataCodes are those of C_Decrypt that speak of the data and of nothing else.
var dataCodes = map[p11.Error]bool{
	p11.CKR_DATA_INVALID: true, p11.CKR_DATA_LEN_RANGE: true, p11.CKR_ENCRYPTED_DATA_INVALID: true, p11.CKR_ENCRYPTED_DATA_LEN_RANGE: true,
	ckrAEADDecryptFailed: true,
}

// wrappedCodes are those of C_UnwrapKey that speak of the wrapped key.
var wrappedCodes = map[p11.Error]bool{
	p11.CKR_WRAPPED_KEY_INVALID: true, p11.CKR_WRAPPED_KEY_LEN_RANGE: true,
	p11.CKR_DATA_INVALID: true, p11.CKR_DATA_LEN_RANGE: true, p11.CKR_ENCRYPTED_DATA_INVALID: true, p11.CKR_ENCRYPTED_DATA_LEN_RANGE: true,
}

// speaksOf reports whether err is an answer to the call itself; a failed C_DecryptInit has not seen any data.
func speaksOf(err error, call string) bool {
	answer, ok := errors.AsType[*callError](err)
	return ok && answer.call == call
}

func rejectsData(err error) bool { return speaksOf(err, "C_Decrypt") && dataCodes[codeOf(err)] }

func rejectsWrappedKey(err error) bool {
	return speaksOf(err, "C_UnwrapKey") && wrappedCodes[codeOf(err)]
}

// refusesTag reports whether err is how this device answers a wrong tag.
func (l *link) refusesTag(err error) bool {
	return rejectsData(err) || speaksOf(err, "C_Decrypt") && codeOf(err) == l.wrongTag
}

// isInconclusive reports whether err is nil, or says nothing about an input, a key or a master.
func isInconclusive(err error) bool {
	return err == nil || isTransient(err) || classOf(err) == active || classOf(err) == limit ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, hsm.ErrHandle) || errors.Is(err, hsm.ErrSealed) || errors.Is(err, hsm.ErrClosed)
}

// inquiryRounds is how often an input must fail, and a good one pass, before the input is blamed for a general code. They take turns in
// a random order. Whichever calls a busy device turns away, it hits exactly those of the input once in C(24,12) = 2.7 million inquiries at
// most. A fixed order would fall into step with a rate limiter.
const inquiryRounds = 12

// inquiry finds out whether the device refuses an input, or fails.
type inquiry struct {
	try   func() error // does the work with the input
	known func() error // does the same work with an input that is known to be good
	// mayRefuse reports whether an error can be a refusal of the input. nil: each can that is not inconclusive.
	mayRefuse func(error) bool
	// proves reports whether an error speaks of the input alone. nil: none does.
	proves func(error) bool
}

// judge takes the outcome of the first try. If the input is not refused, the error is the device's, or nil because a later try succeeded.
func (q inquiry) judge(err error) (refused bool, _ error) {
	if isInconclusive(err) {
		return false, err
	}
	turns := append([]int{0}, rand.Perm(2*inquiryRounds)...) // most failures are over at once, so the input goes first
	for _, turn := range turns {
		if turn >= inquiryRounds {
			if sick := q.known(); sick != nil {
				return false, failsOnGoodInput(sick, err)
			}
			continue
		}
		if err = q.try(); isInconclusive(err) || q.mayRefuse != nil && !q.mayRefuse(err) {
			return false, err
		}
		if q.proves != nil && q.proves(err) {
			break
		}
	}
	return true, err
}

// failsOnGoodInput returns the error of a device that answered sick to a good input. It wraps no error that blames an input.
func failsOnGoodInput(sick, before error) error {
	answer, answered := errors.AsType[*callError](sick)
	switch {
	case classOf(sick) == dropped: // it may be only the good input's object, and a check must not seal the token
		return fmt.Errorf("%w: %s", hsm.ErrHandle, sick.Error())
	case answered:
		return fmt.Errorf("%s; a good input fails too: %w", before.Error(), answer)
	case isInconclusive(sick):
		return sick
	}
	return fmt.Errorf("%w: its result for a good input is wrong: %s", hsm.ErrIntegrity, sick.Error())
}

// decryptAndJudge is link.decrypt for a ciphertext that may be forged: hsm.ErrVerify, or the device's error. It trusts the codes that
// speak of data, because a wrong tag has no cause that an answer or its time could tell.
func (l *link) decryptAndJudge(w p11.SessionHandle, key p11.ObjectHandle, sealed, aad []byte, nonce, tag int) ([]byte, error) {
	open := func(sealed []byte, nonce int) (plaintext []byte, err error) {
		err = l.token.module.repeatWhile(func(err error) bool { return isBusy(err) && !l.refusesTag(err) }, func() (err error) {
			plaintext, err = l.decryptOnce(w, key, sealed, aad, nonce, tag)
			return err
		})
		return plaintext, err
	}
	plaintext, err := open(sealed, nonce)
	if err == nil {
		return plaintext, nil
	}
	if rejectsData(err) {
		return nil, hsm.ErrVerify
	}
	var good []byte // of the same size, because a device may turn large calls away first
	refused, err := inquiry{
		try: func() (err error) {
			plaintext, err = open(sealed, nonce)
			return err
		},
		known: func() (err error) {
			if good == nil {
				if good, err = l.encrypt(w, key, make([]byte, len(sealed)-nonce-tag), aad, tag); err != nil {
					return err
				}
			}
			_, err = open(good, l.iv.size)
			return err
		},
		mayRefuse: l.refusesTag, proves: rejectsData,
	}.judge(err)
	if refused {
		return nil, hsm.ErrVerify
	}
	return plaintext, err
}

// judgeOAEP trusts no code: a device may have one for each way in which a padding can be wrong, and what follows from a code takes time. Every
// failure takes the same steps, so that none can be told from another (Manger's attack).
func (c *workingCopy) judgeOAEP(w p11.SessionHandle, err error, again func() error) error {
	refused, err := inquiry{
		try: again, known: func() error { return c.token.module.oaepWorks(w, c.algorithm, c.object, c.public) },
		mayRefuse: func(err error) bool { return speaksOf(err, "C_Decrypt") },
	}.judge(err)
	if refused {
		return hsm.ErrVerify
	}
	return err
}

var errWrongAnswer = errors.New("the device decrypts to something else")

func (m *module) oaepWorks(w p11.SessionHandle, a *algorithm, key p11.ObjectHandle, public []byte) error {
	message := []byte("conclave/v1/possession")
	spki, err := hsm.MarshalPublicKey(a.id, public)
	if err != nil {
		return err
	}
	sealed, err := hsm.EncryptOAEP(a.id, spki, message)
	if err != nil {
		return err
	}
	got, err := a.decrypt(m, w, key, sealed)
	if err == nil && !bytes.Equal(got, message) {
		err = errWrongAnswer
	}
	return err
}

// judgeBlob takes a step of opening a bound blob, unwrapping it or examining its copy, and says what a failure means: hsm.ErrWrappedKey, or the
// device's error. The binding MAC was right, so a thief's blob does not come this far; a device that fails does: whatever does not speak of the
// wrapped key alone is believed only if a key that is known to be good passes. The cause goes to the log.
func (s *session) judgeBlob(ctx context.Context, a *algorithm, step func() error) error {
	known := func() error {
		if err := s.tryCanary(ctx, s.wrap, s.canary); err != nil {
			return err
		}
		return s.checkKnown(ctx, a)
	}
	refused, err := inquiry{try: step, known: known, proves: rejectsWrappedKey}.judge(step())
	if !refused {
		return err
	}
	s.token.log.Debug("an unwrapped key is not what its binding says", "algorithm", a.id, "err", err)
	return hsm.ErrMaterial
}

// judgeWrapKey runs the known-answer test of a wrap key. It returns errAnswer, or the device's error.
func (s *session) judgeWrapKey(ctx context.Context, test func() error) error {
	refused, err := inquiry{
		try: test, known: func() error { return s.tryNewWrapKey(ctx) },
		mayRefuse: func(err error) bool { return speaksOf(err, "C_UnwrapKey") || s.link.refusesTag(err) },
		proves:    func(err error) bool { return rejectsWrappedKey(err) || rejectsData(err) },
	}.judge(test())
	if refused {
		return fmt.Errorf("%w: %w", errAnswer, err)
	}
	return err
}

// checkKnown unwraps a key that is known to be good, under a key that is no master, and examines it as one that is opened.
func (s *session) checkKnown(ctx context.Context, a *algorithm) error {
	der, spki, err := soft.Sample(a.id)
	if err != nil {
		return err
	}
	return s.link.pool.with(ctx, func(w p11.SessionHandle) error {
		return s.link.withForeign(w, a, der, func(object p11.ObjectHandle) error {
			return s.link.examine(w, a, object, spki, true)
		})
	})
}

// failed marks what the device answered for no fault of the caller, and no loss: another node may do better.
func failed(err error) error {
	if codeOf(err) == p11.CKR_OK {
		return err
	}
	for _, said := range []error{hsm.ErrWrappedKey, hsm.ErrTokenDamaged, hsm.ErrHandle, hsm.ErrVerify, hsm.ErrDevice, ErrModule} {
		if errors.Is(err, said) {
			return err
		}
	}
	if mayPass(err) {
		return fmt.Errorf("%w: %w", hsm.ErrBusy, err)
	}
	return fmt.Errorf("%w: %w", hsm.ErrDevice, err)
}

// damagedUnlessFailed blames the token for what is wrong with one of its objects, unless the device failed to read the object.
func damagedUnlessFailed(what string, err error) error {
	if isInconclusive(err) || mayPass(err) {
		return fmt.Errorf("%s: %w", what, err)
	}
	return fmt.Errorf("%w: %s: %w", hsm.ErrTokenDamaged, what, err)
}
