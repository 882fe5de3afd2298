//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// The token's seed is an HMAC key. nodeKeySearches does not list it, because a token is complete without a seed. The seed's CKA_ID records
// whether the seed is original, which means that it was made before the token sealed any log. A single call thus both creates the key and
// records that fact.
const (
	labelSeed    = "conclave-seed"
	seedOriginal = "original"
	seedAdded    = "added"
)

// MakeSeed implements hsm.Token.
func (t *Token) MakeSeed(original bool) error {
	// Making the seed cannot be cancelled, just as the creation of the node's keys cannot.
	release, err := t.turns.Administer(context.Background())
	if err != nil {
		return err
	}
	defer release()
	return t.always("making the seed", func(l *link, w p11.SessionHandle) error {
		if _, err := t.module.findSeed(w); !errors.Is(err, hsm.ErrNoSeed) {
			return err
		}
		_, err := (&keyMaker{link: l, session: w, stored: true}).makeSeedKey(original)
		return err
	})
}

// FromSeed implements hsm.Token.
func (t *Token) FromSeed(label string) (derived []byte, err error) {
	err = t.withSeed(func(w p11.SessionHandle, seed p11.ObjectHandle) (err error) {
		derived, err = t.module.hmac(w, p11.CKM_SHA256_HMAC, seed, []byte(label), macSize)
		return err
	})
	return derived, err
}

// SeedIsOriginal implements hsm.Token.
func (t *Token) SeedIsOriginal() (original bool, err error) {
	err = t.withSeed(func(w p11.SessionHandle, seed p11.ObjectHandle) error {
		id, err := t.module.attribute(w, seed, p11.CKA_ID)
		original = string(id) == seedOriginal
		return err
	})
	return original, err
}

// withSeed finds the seed on the device, and passes its handle to use. The handle is not cached, because it would become invalid if the
// device were lost. The seed is rarely used, so the repeated search costs little.
func (t *Token) withSeed(use func(p11.SessionHandle, p11.ObjectHandle) error) error {
	// Wait for any running MakeSeed, because a module may return an object from a search while the object is still being written.
	release, err := t.turns.Administer(context.Background())
	if err != nil {
		return err
	}
	defer release()
	return t.always("using the seed", func(_ *link, w p11.SessionHandle) error {
		seed, err := t.module.findSeed(w)
		if err != nil {
			return err
		}
		return use(w, seed)
	})
}

// findSeed returns the seed's handle. It returns hsm.ErrNoSeed if the token has no seed, and hsm.ErrTokenDamaged if it has several.
func (m *module) findSeed(w p11.SessionHandle) (p11.ObjectHandle, error) {
	found, err := m.search(w, template{attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_TOKEN, true), attr(p11.CKA_LABEL, labelSeed)})
	switch {
	case err != nil:
		return 0, err
	case len(found) == 0:
		return 0, hsm.ErrNoSeed
	case len(found) > 1:
		return 0, fmt.Errorf("%w: %d objects have the label %s", hsm.ErrTokenDamaged, len(found), labelSeed)
	}
	return found[0], m.isRestricted(w, found[0])
}

// makeSeedKey generates the seed on the device. If the device cannot generate HMAC keys, makeSeedKey imports random bytes as the seed, in
// the same way as the master's HMAC key (the bind key) is imported.
func (k *keyMaker) makeSeedKey(original bool) (p11.ObjectHandle, error) {
	id := seedAdded
	if original {
		id = seedOriginal
	}
	more := usage(p11.CKA_SIGN).with(attr(p11.CKA_ID, id))
	o, err := k.makeSecret(labelSeed, p11.CKK_GENERIC_SECRET, p11.CKM_GENERIC_SECRET_KEY_GEN, p11.CKM_SHA256_HMAC, more)
	if codeOf(err) != p11.CKR_MECHANISM_INVALID {
		return o, err
	}
	value := make([]byte, keySize)
	defer clear(value)
	if err := k.token.module.random(k.session, value); err != nil {
		return 0, err
	}
	t := masterTemplate(labelSeed, []byte(id), k.stored, p11.CKK_GENERIC_SECRET).with(usage(p11.CKA_SIGN)...)
	if o, err = k.importSecret(k.session, t.with(mechanisms(p11.CKM_SHA256_HMAC)), value); err != nil {
		return 0, fmt.Errorf("importing %s: %w", labelSeed, err)
	}
	k.made = append(k.made, o)
	return o, nil
}

// rehearseSeed checks that the device protects a seed, keeps its CKA_ID, and derives the same bytes from it twice.
func (k *keyMaker) rehearseSeed() error {
	m := k.token.module
	seed, err := k.makeSeedKey(true)
	if err != nil {
		return err
	}
	if err := m.isRestricted(k.session, seed); err != nil {
		return err
	}
	id, err1 := m.attribute(k.session, seed, p11.CKA_ID)
	first, err2 := m.hmac(k.session, p11.CKM_SHA256_HMAC, seed, []byte(labelSeed), macSize)
	second, err3 := m.hmac(k.session, p11.CKM_SHA256_HMAC, seed, []byte(labelSeed), macSize)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if string(id) != seedOriginal || !bytes.Equal(first, second) {
		return errWrongAnswer
	}
	return nil
}
