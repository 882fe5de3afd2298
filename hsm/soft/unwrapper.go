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

// unwrapper holds the key schedules of the master keys that unwrap a key. Setting up the schedules takes longer than the unwrapping.
type unwrapper struct {
	exportable bool
	kek        cipher.Block
	bind       hash.Hash
}

// spareUnwrapper keeps the most recently used unwrapper for the next caller. Go's key schedules are on the heap, where they can be neither
// locked nor wiped. The pointer is therefore weak: the garbage collector frees an idle unwrapper as if it had not been kept.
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

// unwrapKey checks everything that can be checked before the blob is touched, and then unwraps the blob. The caller must have registered
// its operation with the session (Begin), and must wipe the material.
func (s *session) unwrapKey(k hsm.WrappedKey) ([]byte, error) {
	if err := s.info.Wraps(k); err != nil {
		return nil, err
	}
	material, err := s.unwrapWith(s.spare.swap(nil), k)
	if err == nil {
		return material, nil
	}
	// The cached schedules or the master may be damaged in memory. The stored key is blamed only if new schedules fail
	// too, and the master is intact.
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
