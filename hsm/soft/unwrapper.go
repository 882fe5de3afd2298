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

// unwrapper has the key schedules of the masters that unwrap a key. Setting them up takes longer than the unwrapping.
type unwrapper struct {
	exportable bool
	kek        cipher.Block
	bind       hash.Hash
}

// spareUnwrapper lends the last one that was used to the next caller. Go's schedules are on the heap, where they can neither be locked
// nor wiped, so the pointer is weak: a collection frees an unwrapper that is not in use, as it does one that nobody kept.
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

// unwrapKey checks everything that can be checked before the blob is touched, then unwraps it. The caller wipes the material, and
// is counted in.
func (s *session) unwrapKey(k hsm.WrappedKey) ([]byte, error) {
	if err := s.info.Wraps(k); err != nil {
		return nil, err
	}
	material, err := s.unwrapWith(s.spare.swap(nil), k)
	if err == nil {
		return material, nil
	}
	// The stored key is blamed only if an intact master with new schedules fails too.
	material, err = s.unwrapWith(nil, k)
	clear(material)
	if err == nil {
		return nil, errDamagedSchedule
	}
	return nil, cmp.Or(s.checkMaster(), err)
}

// unwrapWith makes a new unwrapper if u is nil or has the other wrap key. Only an unwrapper that has worked becomes the spare.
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
