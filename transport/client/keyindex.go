package client

import (
	"hash/maphash"
	"sync"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// keyIndexes remembers how much of what a client has seen can matter to an operation with each key. If the leader dies just after a
// write, the other nodes lack that write until there is a new leader. Operations with other keys need not wait for that.
type keyIndexes struct {
	mu    sync.Mutex
	all   uint64                // of the latest reply that may concern any key
	slots map[uint16]keySighted // by a hash of the name; keys that share a slot wait for each other's changes
}

type keySighted struct {
	index   uint64
	name    uint64 // hash of the last key whose version was noted
	version uint32 // its highest
}

const keySlots = 1 << 12

var keySeed = maphash.MakeSeed()

// usedKey returns the key of a key operation.
func usedKey(request any) (name string, uses bool) {
	switch request.(type) {
	case *vaultpb.SignRequest, *vaultpb.MacRequest, *vaultpb.VerifyRequest, *vaultpb.VerifyMacRequest, *vaultpb.EncryptRequest,
		*vaultpb.DecryptRequest, *vaultpb.GenerateDataKeyRequest, *vaultpb.RewrapRequest, *vaultpb.AgreeRequest,
		*vaultpb.EncapsulateRequest, *vaultpb.DecapsulateRequest:
		return request.(named).GetName(), true
	}
	return "", false
}

type named interface{ GetName() string }

// enough is the index that covers all that was seen of a key, and of rights.
func (k *keyIndexes) enough(name string) uint64 {
	slot := uint16(maphash.String(keySeed, name) % keySlots)
	k.mu.Lock()
	defer k.mu.Unlock()
	return max(k.all, k.slots[slot].index)
}

// saw notes the index of a reply. Requests and replies have no common type.
func (k *keyIndexes) saw(request, reply any, index uint64) {
	name, uses := usedKey(request)
	var version uint32
	switch request.(type) {
	case *vaultpb.CreateKeyRequest:
		return // a node asks the leader before it says that there is no such key
	case *vaultpb.RotateKeyRequest, *vaultpb.ChangeKeyRequest, *vaultpb.UpdateKeyRequest, *vaultpb.GetKeyRequest,
		*vaultpb.GetPublicKeyRequest:
		name = request.(named).GetName()
	}
	if used, ok := reply.(interface{ GetVersion() uint32 }); ok && uses {
		if version = used.GetVersion(); version <= 1 { // nothing is older
			return
		}
	}
	hash := maphash.String(keySeed, name)
	k.mu.Lock()
	defer k.mu.Unlock()
	if name == "" {
		k.all = max(k.all, index)
		return
	}
	s := k.slots[uint16(hash%keySlots)]
	if version != 0 && s.name == hash && version <= s.version { // a use shows nothing but its version
		return
	}
	if s.index = max(s.index, index); version != 0 {
		s.name, s.version = hash, version
	}
	if k.slots == nil {
		k.slots = map[uint16]keySighted{}
	}
	k.slots[uint16(hash%keySlots)] = s
}

func (k *keyIndexes) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.all, k.slots = 0, nil
}
