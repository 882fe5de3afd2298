package soft

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"hash"
	"sync"
	"weak"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// unwrapper holds the AES and HMAC state that is needed to unwrap a stored key. That state is derived from the master key. It is worth
// reusing, because setting it up takes longer than the unwrapping itself.
type unwrapper struct {
	exportable bool
	kek        cipher.Block
	bind       hash.Hash
}

// spareUnwrapper caches the most recently used unwrapper for the next caller. An unwrapper contains key schedules, which Go keeps on the
// heap, where they can be neither locked nor wiped. The cache therefore holds only a weak pointer, so that the garbage collector frees an
// idle unwrapper as soon as it would without the cache.
type spareUnwrapper struct {
	mu   sync.Mutex
	last weak.Pointer[unwrapper]
}

func (s *spareUnwrapper) swap(u *unwrapper) *unwrapper {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.last.Value()
	s.last = weak.Make(u)
	return last
}

// unwrapKey returns the key material inside a wrapped key. It makes every check that does not need the blob before it unwraps the blob. The
// caller must have registered its operation with the session by calling Begin, and must wipe the material.
func (s *session) unwrapKey(k hsm.WrappedKey) ([]byte, error) {
	if err := s.info.Wraps(k); err != nil {
		return nil, err
	}
	material, err := s.unwrapWith(s.spare.swap(nil), k)
	if err == nil {
		return material, nil
	}
	// The failure may come from damaged memory and not from the stored key, so try again without the cached key schedules. The stored key
	// is blamed only if this attempt fails too and the master key is intact.
	material, err = s.unwrapWith(nil, k)
	clear(material)
	if err == nil {
		return nil, errDamagedSchedule
	}
	return nil, cmp.Or(s.checkMaster(), err)
}

// unwrapWith unwraps k with the unwrapper u. Exportable and non-exportable keys are wrapped under different keys, so unwrapWith makes a new
// unwrapper if u is for the other kind, or is nil. It caches the unwrapper for the next caller only if the unwrapping succeeds.
func (s *session) unwrapWith(u *unwrapper, k hsm.WrappedKey) ([]byte, error) {
	if exportable := k.Binding.Exportable; u == nil || u.exportable != exportable {
		kek, err := aes.NewCipher(s.kek(exportable))
		if err != nil {
			return nil, errBlob
		}
		u = &unwrapper{exportable, kek, hmac.New(sha256.New, s.bind)}
	}
	u.bind.Reset()
	if err := hsm.CheckBindingWith(u.bind, k); err != nil {
		return nil, err
	}
	material, err := keywrap.UnwrapWith(u.kek, k.Blob)
	if err != nil {
		return nil, errBlob
	}
	s.spare.swap(u)
	return material, nil
}

var errDamagedSchedule = fmt.Errorf("%w: a cached copy of the master key had changed in memory, and was dropped", hsm.ErrIntegrity)

var errBlob = fmt.Errorf("%w: its blob cannot be unwrapped", hsm.ErrWrappedKey)
