//go:build cgo && unix

package pkcs11

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// storage implements hsm.Storage.
type storage struct {
	hsm.Redacted
	token *Token
}

// Storage implements hsm.Token.
func (t *Token) Storage() hsm.Storage { return storage{token: t} }

// storageKeys are the objects of the storage key, by epoch. They are looked for at each use, which is rare, so no handle outlives a lost device.
type storageKeys map[uint32]p11.ObjectHandle

func (k storageKeys) epochs() hsm.StorageEpochs { return slices.Sorted(maps.Keys(k)) }

// findStorageKeys: hsm.ErrTokenDamaged unless there is one, or two of consecutive epochs, and none can be read.
func (m *module) findStorageKeys(w p11.SessionHandle) (storageKeys, error) {
	objects, err := m.search(w, nodeKeySearches()["storage"])
	if err != nil {
		return nil, fmt.Errorf("looking for the storage key: %w", err)
	}
	keys := storageKeys{}
	for _, o := range objects {
		id, err := m.attribute(w, o, p11.CKA_ID)
		if err == nil {
			err = m.isRestricted(w, o)
		}
		if err != nil {
			return nil, fmt.Errorf("the node's storage key: %w", err)
		}
		if len(id) == 4 {
			keys[binary.BigEndian.Uint32(id)] = o
		}
	}
	if held := keys.epochs(); len(held) != len(objects) || len(held) == 0 || held[len(held)-1]-held[0] > 1 {
		return nil, fmt.Errorf("%w: %d objects for the node's storage key, of the epochs %v", hsm.ErrTokenDamaged, len(objects), held)
	}
	return keys, nil
}

func (s storage) withKeys(ctx context.Context, use func(p11.SessionHandle, storageKeys) error) error {
	release, err := s.token.turns.Administer(ctx)
	if err != nil {
		return err
	}
	defer release()
	return s.token.administrative(func(w p11.SessionHandle) error {
		keys, err := s.token.module.findStorageKeys(w)
		if err != nil {
			return err
		}
		// The link cannot be replaced while this call is counted in.
		return s.token.link.Load().retryWithEviction(w, func(w p11.SessionHandle) error { return use(w, keys) })
	})
}

// StorageEpochs implements hsm.Storage.
func (s storage) StorageEpochs(ctx context.Context) (held []uint32, err error) {
	err = s.withKeys(ctx, func(_ p11.SessionHandle, keys storageKeys) error {
		held = keys.epochs()
		return nil
	})
	return held, err
}

// BeginStorageEpoch implements hsm.Storage: the device generates the key.
func (s storage) BeginStorageEpoch(ctx context.Context, epoch uint32) error {
	return s.withKeys(ctx, func(w p11.SessionHandle, keys storageKeys) error {
		if err := keys.epochs().MayBegin(epoch); err != nil {
			return err
		}
		_, err := (&keyMaker{link: s.token.link.Load(), session: w, stored: true}).makeStorageKey(epoch)
		return err
	})
}

// EndStorageEpoch implements hsm.Storage.
func (s storage) EndStorageEpoch(ctx context.Context, epoch uint32) error {
	return s.withKeys(ctx, func(w p11.SessionHandle, keys storageKeys) error {
		if err := keys.epochs().MayEnd(epoch); err != nil {
			return err
		}
		if o, there := keys[epoch]; there {
			return s.token.remove(w, labelStorage, o)
		}
		return nil
	})
}

// WrapDataKey implements hsm.Storage. The nonce is drawn from the device (SP 800-38D §8.2.2).
func (s storage) WrapDataKey(ctx context.Context, epoch uint32, key []byte) (wrapped []byte, err error) {
	if len(key) != hsm.DataKeySize {
		return nil, fmt.Errorf("%w: a data key of %d bytes", hsm.ErrInput, len(key))
	}
	err = s.withKeys(ctx, func(w p11.SessionHandle, keys storageKeys) error {
		if err := keys.epochs().Has(epoch); err != nil {
			return err
		}
		wrapped, err = s.token.link.Load().wrapDataKey(w, keys[epoch], epoch, key)
		return err
	})
	return wrapped, err
}

// UnwrapDataKey implements hsm.Storage.
func (s storage) UnwrapDataKey(ctx context.Context, epoch uint32, wrapped []byte) (key []byte, err error) {
	err = s.withKeys(ctx, func(w p11.SessionHandle, keys storageKeys) error {
		if err := keys.epochs().Has(epoch); err != nil {
			return err
		}
		key, err = s.token.link.Load().unwrapDataKey(w, keys[epoch], epoch, wrapped)
		return err
	})
	return key, err
}

// dataKeyTag is the length of the tag that fits beside a nonce in a wrapped data key: 16 bytes, or 12 beside a long nonce.
// SP 800-38D §5.2.1.2 allows both without further conditions.
func dataKeyTag(nonce int) int { return hsm.WrappedDataKeySize - hsm.DataKeySize - nonce }

func (l *link) wrapDataKey(w p11.SessionHandle, kek p11.ObjectHandle, epoch uint32, key []byte) ([]byte, error) {
	return l.encrypt(w, kek, key, hsm.DataKeyLabel(epoch), dataKeyTag(l.iv.size))
}

// unwrapDataKey tries both nonce sizes, because the node's disk must still open after new firmware or a new policy changes the size.
func (l *link) unwrapDataKey(w p11.SessionHandle, kek p11.ObjectHandle, epoch uint32, wrapped []byte) (key []byte, err error) {
	if len(wrapped) != hsm.WrappedDataKeySize {
		return nil, hsm.ErrVerify
	}
	open := func(nonce int) ([]byte, error) {
		return l.decryptAndJudge(w, kek, wrapped, hsm.DataKeyLabel(epoch), nonce, dataKeyTag(nonce))
	}
	if key, err = open(l.iv.size); !errors.Is(err, hsm.ErrVerify) {
		return key, err
	}
	other := nonceSize + hsm.LongNonceSize - l.iv.size
	if other == hsm.LongNonceSize && l.noLongNonce != nil {
		return nil, hsm.ErrVerify
	}
	if key, err = open(other); isInconclusive(err) || mayPass(err) {
		return key, err
	}
	return nil, hsm.ErrVerify // the device may also refuse the other form's parameters
}
