package vault

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// importKeyLife is how long an import key waits for its material. That is long enough to carry a file to the
	// machine that has the material, and then to the officer who imports it.
	importKeyLife = time.Hour
	// maxImportKeys bounds the unused import keys in one token, because each costs memory there and seconds of CPU time.
	maxImportKeys = 16
	// spareImportKeys is how many more import keys may wait, each for an identity that has no other on this node, so
	// that one caller cannot keep everybody from importing. Each administrator can have one import key even beyond
	// that, because they may have to import a stolen key in order to report it.
	spareImportKeys = 48
	// maxOutcomes bounds the used import keys that are remembered, at about 5 KiB each. The oldest is forgotten first.
	maxOutcomes = 1000
)

// ImportKey is the key to which a client wraps material. Its private key is only in the token of Node, and serves
// one import of Name with Algorithm. An open import key has no Algorithm, and accepts any key.
type ImportKey struct {
	ID        string        `cbor:"id"` // NODE/UUID
	Node      fsm.NodeID    `cbor:"node"`
	Name      fsm.KeyName   `cbor:"name"`
	Algorithm hsm.Algorithm `cbor:"algorithm"`
	Form      hsm.Form      `cbor:"form"`       // of wrapping
	PublicKey []byte        `cbor:"public_key"` // DER SubjectPublicKeyInfo
	ExpiresAt time.Time     `cbor:"expires_at"`
	Index     uint64        `cbor:"index"`               // of that node's state when it was made
	InDevice  bool          `cbor:"in_device,omitempty"` // see hsm.Info.Opaque
	Warning   string        `cbor:"-"`                   // set if a soft token holds it although the cluster has a device
}

// checkMaterial refuses material whose import is certain to fail, before the import key is spent on it.
func (k ImportKey) checkMaterial(q importQuery) error {
	if q.Form != "" && q.Form != k.Form {
		return fmt.Errorf("%w: the import key takes the form %s, but the material is wrapped as %s; wrap it again with that hash "+
			"(hash_function in Vault's API), or use conclave key import", control.ErrInvalid, k.Form.Name(), q.Form.Name())
	}
	if k.InDevice {
		return hsm.NeedsPublicKey(q.Algorithm, q.Wrapped)
	}
	return nil
}

// importKeys holds this node's import keys. They are only in memory, so they are lost when the node is restarted or sealed.
type importKeys struct {
	mu   sync.Mutex
	held map[string]*heldImport
}

// heldImport is an import key on this node, before and after its import. The outcome is kept until the import key
// expires, so that a client who lost the answer gets it by repeating the request.
type heldImport struct {
	ImportKey
	owner    policy.Principal
	key      hsm.ImportKey
	deadline time.Time // by the monotonic clock: the wall clock may be set back
	used     bool      // guarded by importKeys.mu; it no longer waits for material

	mu      sync.Mutex // one import at a time
	request fsm.RequestID
	asked   [sha256.Size]byte // what that request was for
	outcome *imported
	failure string // why there is no outcome
}

func (k *importKeys) checkRoom(owner fsm.Actor) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.checkRoomLocked(owner)
}

func (k *importKeys) checkRoomLocked(owner fsm.Actor) error {
	waiting, has := 0, false
	for _, h := range k.held {
		if !h.used {
			waiting++
			has = has || h.owner.ID == owner
		}
	}
	if has && waiting >= maxImportKeys || waiting >= maxImportKeys+spareImportKeys && owner.Role() != fsm.RoleAdministrator {
		return fmt.Errorf("%w: this node has %d unused ones, which is the limit; use them, or wait until they expire (%s after they were made)",
			control.ErrImportKeys, waiting, importKeyLife)
	}
	return nil
}

// spend marks an import key as used, which makes room for a new import key. Beyond maxOutcomes it forgets the oldest used key.
func (k *importKeys) spend(h *heldImport) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h.used = true
	used, oldest := 0, h
	for _, other := range k.held {
		if other.used {
			used++
			if other.deadline.Before(oldest.deadline) {
				oldest = other
			}
		}
	}
	if used > maxOutcomes {
		delete(k.held, oldest.ID)
	}
}

func (k *importKeys) put(h *heldImport) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.checkRoomLocked(h.owner.ID); err != nil {
		return err
	}
	if k.held == nil {
		k.held = map[string]*heldImport{}
	}
	k.held[h.ID] = h
	return nil
}

// find returns the import key that a query names, if it was made for that caller and, unless it is open, for that name and algorithm.
func (k *importKeys) find(q importQuery, now time.Time) (*heldImport, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h, found := k.held[q.ImportKey]
	switch {
	case !found || !now.Before(h.deadline) || h.owner.ID != q.Caller.ID:
		return nil, fmt.Errorf("%w: you have no import key %.100q on this node. An import key works once, expires after %s, and is lost "+
			"when the node is sealed or restarted; make a new one with: conclave key import-key create",
			guard.ErrNotFound, q.ImportKey, importKeyLife)
	case h.Algorithm != "" && (h.Name != q.Name || h.Algorithm != q.Algorithm):
		return nil, fmt.Errorf("%w: this import key is only for key %s with algorithm %s", control.ErrInvalid, h.Name, h.Algorithm)
	}
	return h, nil
}

// newestOpen returns the owner's newest open import key that still waits for material, or the zero value.
func (k *importKeys) newestOpen(_ context.Context, owner fsm.Actor) (newest ImportKey, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, h := range k.held {
		if h.Algorithm == "" && h.owner.ID == owner && !h.used && time.Now().Before(h.deadline) && h.ExpiresAt.After(newest.ExpiresAt) {
			newest = h.ImportKey
		}
	}
	return newest, nil
}

// drop removes and destroys the import keys for which gone returns true.
func (k *importKeys) drop(gone func(*heldImport) bool) {
	k.mu.Lock()
	var dropped []*heldImport
	for id, h := range k.held {
		if gone(h) {
			delete(k.held, id)
			dropped = append(dropped, h)
		}
	}
	k.mu.Unlock()
	for _, h := range dropped {
		h.key.Destroy()
	}
}

// forgetImportKeys destroys the expired import keys, or all import keys if the node is sealed.
func (ks *Keys) forgetImportKeys() {
	sealed, now := !ks.seal.Holds(), time.Now()
	ks.imports.drop(func(h *heldImport) bool { return sealed || !now.Before(h.deadline) })
}
