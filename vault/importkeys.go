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
	// importKeyLife is how long an import key stays valid. An hour is enough to carry its public key to the machine that has the key
	// material, and to carry the wrapped material to the officer who imports it.
	importKeyLife = time.Hour
	// shortImportKeyLife is for a program that uses its import keys at once. If it is killed, its next run waits no longer than this for
	// the slots of the unused ones.
	shortImportKeyLife = time.Minute
	// maxImportKeys limits the unused import keys in one token, because each takes memory in the token and seconds of CPU time to generate.
	maxImportKeys = 16
	// spareImportKeys is how many unused import keys are allowed beyond maxImportKeys. Only an identity that has no unused import key on
	// this node gets a spare key, so that one caller cannot block all imports. Each administrator can get one import key even when the
	// spare keys are used up, because they may have to import a stolen key in order to report it.
	spareImportKeys = 48
	// maxOutcomes is how many used import keys a node remembers, together with the results of their imports. Each takes about 5 KiB. The
	// oldest is forgotten first.
	maxOutcomes = 1000
)

// ImportKey is a single-use key pair for importing a key. The client wraps the key material to its public key, and its private key exists
// only in the token of Node. It can import only a key with the given Name and Algorithm. If Algorithm is empty, the import key is called
// open, and can import any key.
type ImportKey struct {
	ID        string        `cbor:"id"` // NODE/UUID
	Node      fsm.NodeID    `cbor:"node"`
	Name      fsm.KeyName   `cbor:"name"`
	Algorithm hsm.Algorithm `cbor:"algorithm"`
	Form      hsm.Form      `cbor:"form"`       // how the material must be wrapped
	PublicKey []byte        `cbor:"public_key"` // DER SubjectPublicKeyInfo
	ExpiresAt time.Time     `cbor:"expires_at"`
	Index     uint64        `cbor:"index"`               // the log index that Node had applied when it made the key
	InDevice  bool          `cbor:"in_device,omitempty"` // the host never sees the material: see hsm.Info.Opaque
	Warning   string        `cbor:"-"`                   // set if the key is in a soft token although the cluster has an HSM
}

// checkMaterial refuses wrapped material whose import is certain to fail, so that the single-use import key is not wasted on it.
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

// heldImport is this node's record of one import key. After the import it also holds the result, until the import key expires. A client
// that lost the reply can thus get it by repeating the request.
type heldImport struct {
	ImportKey
	owner    policy.Principal
	key      hsm.ImportKey
	deadline time.Time // the expiry on the monotonic clock, because the wall clock may be set back
	used     bool      // an import has consumed the key; guarded by importKeys.mu

	mu      sync.Mutex // allows only one import with this key at a time
	request fsm.RequestID
	asked   [sha256.Size]byte // a hash of the request's parameters
	outcome *imported
	failure string // why the import failed, if outcome is nil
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

// markUsed marks an import key as used, which makes room for a new import key. If the node now remembers more than maxOutcomes used
// keys, it forgets the oldest.
func (k *importKeys) markUsed(h *heldImport) {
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

// find returns the import key that a query names. The key must be unexpired and belong to the caller. If it was made for a particular key
// name and algorithm, the query must match them.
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

// newestUnboundKey returns the owner's newest unused import key that is open, which means not tied to a key name and algorithm. It returns
// the zero value if there is none.
func (k *importKeys) newestUnboundKey(_ context.Context, owner fsm.Actor) (newest ImportKey, _ error) {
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
