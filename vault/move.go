package vault

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Trial asks an unproved version of a moved key for its answer to fsm.MoveSample: a ciphertext, a signature or a MAC.
type Trial struct {
	Name    fsm.KeyName
	Version fsm.Version
	Answer  []byte     // the source's; empty: it has none
	Scheme  hsm.Scheme // of signatures
}

// trials has the operation as which a trial is recorded, and the trial itself, for each family of keys that can be moved. A trial returns
// the version's own answer. It returns hsm.ErrVerify beside that answer if the source's answer is wrong or missing.
var trials = map[hsm.Family]struct {
	op  fsm.Action
	try func(Trial, context.Context, *Crypto, guard.Key, guard.Selected) ([]byte, error)
}{
	hsm.FamilyCipher:  {fsm.OpEncrypt, Trial.tryCipher},
	hsm.FamilyMAC:     {fsm.OpMAC, Trial.tryMAC},
	hsm.FamilySign:    {fsm.OpSign, Trial.trySignature},
	hsm.FamilyDecrypt: {fsm.OpDecrypt, Trial.tryDecryption},
}

// maxAnswer is above the size of any signature, and bounds what a trial gives to the HSM.
const maxAnswer = 8 << 10

// TryVersion returns the version's answer, and whether it accepts the source's. It is one use of the version. An error says nothing
// about the version, so the caller may try again.
func (cr *Crypto) TryVersion(ctx context.Context, c policy.Principal, t Trial) (answer Output, accepted bool, err error) {
	k, _, err := cr.plane.Key(ctx, c, t.Name)
	if err != nil {
		return Output{}, false, err
	}
	if len(t.Answer) > maxAnswer {
		return Output{}, false, fmt.Errorf("%w: an answer has at most %d bytes", control.ErrInvalid, maxAnswer)
	}
	t.Version = cmp.Or(t.Version, k.Primary)
	trial, movable := trials[hsm.Algorithm(k.Algorithm).Family()]
	if !movable {
		return Output{}, false, fmt.Errorf("%w: a key for %s has no answer to a sample", guard.ErrWrongKey, k.Algorithm)
	}
	req := guard.Request{
		Caller: c, Op: trial.op, PartOf: fsm.ActionProve, Name: t.Name, Version: t.Version, Bytes: uint64(len(fsm.MoveSample)),
		Reason: "proof of a moved version", // tells an auditor why a version was used before its activation
	}
	s, err := cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
		answer.Bytes, err = trial.try(t, ctx, cr, k, s)
		if accepted = err == nil; errors.Is(err, hsm.ErrVerify) && answer.Bytes != nil {
			return nil
		}
		return err
	})
	answer, err = finish(answer, s, err)
	return answer, accepted && err == nil, err
}

// checkSample turns the result of a decryption into the verdict on the source's answer.
func checkSample(plaintext []byte, err error) error {
	defer clear(plaintext)
	if errors.Is(err, hsm.ErrInput) || (err == nil && !bytes.Equal(plaintext, []byte(fsm.MoveSample))) {
		return hsm.ErrVerify
	}
	return err
}

func (t Trial) tryCipher(ctx context.Context, cr *Crypto, k guard.Key, s guard.Selected) ([]byte, error) {
	sample := Plaintext{Bytes: []byte(fsm.MoveSample), Bare: &Bare{}}
	if s.Key.Derivation != fsm.DerivationNone {
		sample.Context = Context{derivationContext: base64.StdEncoding.EncodeToString(sample.Bytes)}
		own, err := cr.encryptDerived(ctx, k, s, sample)
		if err != nil {
			return nil, err
		}
		return own, checkSample(cr.decryptDerived(ctx, k, s, Ciphertext{Bytes: t.Answer, Context: sample.Context, Version: t.Version}))
	}
	if cr.gcm.LongNonce && len(t.Answer) > 0 { // this HSM reads Vault's ciphertexts, but cannot write them
		return []byte{}, checkSample(k.Decrypt(ctx, t.Answer, nil))
	}
	if _, err := cr.usesLongNonce(sample); err != nil {
		return nil, err
	}
	own, err := k.Encrypt(ctx, sample.Bytes, nil)
	if err != nil {
		return nil, err
	}
	return own, checkSample(k.Decrypt(ctx, t.Answer, nil))
}

func (t Trial) tryMAC(ctx context.Context, _ *Crypto, k guard.Key, _ guard.Selected) ([]byte, error) {
	own, err := k.MAC(ctx, []byte(fsm.MoveSample))
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(own, t.Answer) { // the caller gets both values, so the time of the comparison reveals nothing
		return own, hsm.ErrVerify
	}
	return own, nil
}

func (t Trial) trySignature(ctx context.Context, _ *Crypto, k guard.Key, s guard.Selected) ([]byte, error) {
	alg, in := hsm.Algorithm(s.Key.Algorithm), hsm.SignInput{Scheme: t.Scheme, Message: []byte(fsm.MoveSample)}
	if err := in.Validate(alg); err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	own, err := k.Sign(ctx, in)
	if err != nil {
		return nil, err
	}
	return own, hsm.Verify(alg, in, s.Version.PublicKey, t.Answer)
}

// tryDecryption decrypts its own ciphertext first, because making that one does not involve the private key.
func (t Trial) tryDecryption(ctx context.Context, _ *Crypto, k guard.Key, s guard.Selected) ([]byte, error) {
	own, err := hsm.EncryptOAEP(hsm.Algorithm(s.Key.Algorithm), s.Version.PublicKey, []byte(fsm.MoveSample))
	if err == nil {
		err = checkSample(k.Decrypt(ctx, own, nil))
	}
	if err != nil {
		return nil, err
	}
	return own, checkSample(k.Decrypt(ctx, t.Answer, nil))
}

// Advance takes a step of a key's move: fsm.RecordProof, fsm.CompleteMove or fsm.AllowRotation. It returns the key after the step.
func (ks *Keys) Advance(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, step fsm.Command) (
	fsm.Key, uint64, error,
) {
	r, err := ks.plane.Order(ctx, c, id, step)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return ks.written(ctx, name, r)
}
