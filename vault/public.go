package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Decryption keys (RSA-OAEP) take the ciphertexts that any program makes with the public half: there is no header in them, so they
// name no version, and no place for a context.

// decrypts reports whether the named key is a decryption key.
func (cr *Crypto) decrypts(ctx context.Context, req guard.Request) (bool, error) {
	k, err := cr.record(ctx, req)
	return err == nil && hsm.Algorithm(k.Algorithm).Family() == hsm.FamilyDecrypt, err
}

// record finds a key for what never changes about it, such as its algorithm, so this node's state may answer. A key that is not here
// is waited for as by any use of it, and a caller without rights gets the usual refusal.
func (cr *Crypto) record(ctx context.Context, req guard.Request) (*fsm.Key, error) {
	k := cr.plane.State().KeyRecord(req.Name)
	if k == nil {
		_, err := cr.guard.Inspect(ctx, req)
		if k = cr.plane.State().KeyRecord(req.Name); k == nil {
			return nil, cmp.Or(err, guard.ErrNotFound)
		}
	}
	return k, nil
}

// encryptPublic encrypts with the public half.
func (cr *Crypto) encryptPublic(ctx context.Context, c policy.Principal, name fsm.KeyName, in Plaintext) (Output, error) {
	s, err := cr.inspectPublic(ctx, guard.Request{Caller: c, Op: fsm.OpEncryptPublic, Name: name, Version: in.Version})
	if err != nil {
		return Output{}, err
	}
	if err := noContext(s, in.Context, in.Bare); err != nil {
		return Output{}, err
	}
	out, err := hsm.EncryptOAEP(hsm.Algorithm(s.Key.Algorithm), s.Version.PublicKey, in.Bytes)
	if err := cr.plane.CheckKey(name); err != nil { // nobody could decrypt what a damaged public key has encrypted
		return Output{}, err
	}
	if err != nil {
		return Output{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	cr.guard.CountPublic(ctx, c, fsm.OpEncryptPublic, s)
	return finish(Output{Bytes: out}, s, nil)
}

func noContext(s guard.Selected, bound Context, bare *Bare) error {
	if len(bound) != 0 || bare != nil && len(bare.AssociatedData) != 0 {
		return fmt.Errorf("%w: ciphertexts of %s cannot carry a context or associated data; give it when you encrypt with the data key", control.ErrInvalid, s.Key.Algorithm)
	}
	return nil
}

// decryptPrivate decrypts with the requested version, or tries every usable one from the newest. A bound on that search would let a
// scheduled rotation make stored data unreadable. "Does not verify" is one answer for all causes: more would be Manger's oracle.
func (cr *Crypto) decryptPrivate(ctx context.Context, c policy.Principal, name fsm.KeyName, in Ciphertext) (Output, error) {
	var plaintext []byte
	failed := map[fsm.Version]bool{} // eachVersion comes again after catching up, for what is new then
	req := guard.Request{Caller: c, Op: fsm.OpDecrypt, Name: name, Version: in.Version, Reason: in.Reason, Bytes: uint64(len(in.Bytes)), Input: in.input()}
	req.Trial = true
	out, ok, err := cr.eachVersion(ctx, req, 0, func(req guard.Request) (guard.Selected, error) {
		if failed[req.Version] {
			return guard.Selected{}, errTriedBefore
		}
		var opened []byte
		s, err := cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
			if err := noContext(s, in.Context, in.Bare); err != nil {
				return err
			}
			opened, err = k.Decrypt(ctx, in.Bytes, nil)
			return err
		})
		if errors.Is(err, hsm.ErrVerify) {
			failed[req.Version] = true
		}
		if err != nil {
			clear(opened)
			return s, err
		}
		plaintext = opened
		return s, nil
	})
	switch {
	case err != nil:
		return Output{}, err
	case !ok:
		untried := ""
		if out.Warning != "" {
			untried = "; " + out.Warning
		}
		return Output{}, fmt.Errorf("%w: it was changed, or made with another key, or without SHA-256 for OAEP and for MGF1 "+
			"(openssl needs rsa_oaep_md:sha256 and rsa_mgf1_md:sha256)%s", control.ErrNotVerified, untried)
	}
	out.Bytes = plaintext
	return out, nil
}

// notVerified gives a device's one word for it the words of this package.
func notVerified(err error) error {
	if errors.Is(err, hsm.ErrVerify) {
		return fmt.Errorf("%w: it was changed, or made with another key or context", control.ErrNotVerified)
	}
	return err
}

// maxPeerKey bounds a peer's public key, in bytes of DER: those of the two curves have 91 and 44.
const maxPeerKey = 4096

// Agree computes the shared secret with a peer's public key, DER SubjectPublicKeyInfo on the key's own curve: Z of SP 800-56A
// §5.7.1.2, raw, because which key derivation follows is the protocol's (as KMIP's and the cloud services' calls of that name do).
// Refused are points off the curve, of small order and with an all-zero result (RFC 7748 §6.1), and the key's own public half.
// Reason is for an exception, as with a decryption.
func (cr *Crypto) Agree(
	ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, peer []byte, reason string,
) (Output, error) {
	if len(peer) > maxPeerKey {
		return Output{}, fmt.Errorf("%w: the peer's public key has %d bytes; the limit is %d", control.ErrInvalid, len(peer), maxPeerKey)
	}
	var out Output
	req := guard.Request{
		Caller: c, Op: fsm.OpDerive, Name: name, Version: n, Reason: reason, Bytes: uint64(len(peer)), Input: &guard.Input{Data: peer},
	}
	s, err := cr.guard.Use(ctx, req,
		func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
			if _, err := hsm.ParsePublicKey(hsm.Algorithm(s.Key.Algorithm), peer); err != nil {
				return fmt.Errorf("%w: the peer's public key: %w", control.ErrInvalid, err)
			}
			out.Bytes, err = k.Agree(ctx, peer)
			return err
		})
	return finish(out, s, err)
}

// Encapsulated is a shared key of 32 bytes, in clear for the caller and encapsulated for the key's holder.
type Encapsulated struct {
	SharedKey []byte
	Output
}

// Encapsulate makes a shared key with the public half of an active version (0: the primary one), as anybody could who has it (FIPS 203 ML-KEM.Encaps). The
// ciphertext is the standard's and names neither key nor version: whoever stores it stores the version beside it.
func (cr *Crypto) Encapsulate(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version) (Encapsulated, error) {
	s, err := cr.inspectPublic(ctx, guard.Request{Caller: c, Op: fsm.OpEncapsulate, Name: name, Version: n})
	if err != nil {
		return Encapsulated{}, err
	}
	shared, ciphertext, err := hsm.Encapsulate(hsm.Algorithm(s.Key.Algorithm), s.Version.PublicKey)
	if err = cmp.Or(cr.plane.CheckKey(name), err); err != nil {
		return Encapsulated{}, err
	}
	cr.guard.CountPublic(ctx, c, fsm.OpEncapsulate, s)
	out, err := finish(Output{Bytes: ciphertext}, s, nil)
	return Encapsulated{SharedKey: shared, Output: out}, err
}

// Decapsulate returns the shared key that a ciphertext leads to. A ciphertext that was changed, or is of another version, leads to
// another key and to no error (implicit rejection, FIPS 203 §6.3). So the version is demanded: "the primary one" would be another one after
// each rotation, and for a moment another one on each node, and nobody would be told. Reason is for classes that ask for one.
func (cr *Crypto) Decapsulate(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, ciphertext []byte, reason string) (Output, error) {
	if err := limited(ciphertext, "ciphertext"); err != nil {
		return Output{}, err
	}
	if n == 0 {
		return Output{}, fmt.Errorf("%w: give the version of the public key that was used to encapsulate: the ciphertext does not name it", control.ErrInvalid)
	}
	var out Output
	s, err := cr.guard.Use(ctx, guard.Request{Caller: c, Op: fsm.OpDecapsulate, Name: name, Version: n, Reason: reason, Bytes: uint64(len(ciphertext)), Input: &guard.Input{Data: ciphertext}},
		func(ctx context.Context, k guard.Key, _ guard.Selected) (err error) {
			out.Bytes, err = k.Decapsulate(ctx, ciphertext)
			return err
		})
	return finish(out, s, err)
}
