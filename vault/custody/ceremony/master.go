package ceremony

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// The three derived keys of a master are encrypted in two places, and the custodians' secret in none: the former master under the new one while keys are
// rewrapped, and a node's master on its own disk for a restart.

// keySize is that of AES-256, and of each key of a master.
const keySize = 32

// keysOf returns the three keys in one piece. The caller wipes it.
func keysOf(m *hsm.Master) []byte { return slices.Concat(m.Wrap, m.WrapExport, m.Bind) }

// masterOf takes over what keysOf made.
func masterOf(keys []byte, clusterID string, generation uint32) (*hsm.Master, error) {
	if len(keys) != 3*keySize {
		clear(keys)
		return nil, ErrOpen
	}
	return &hsm.Master{ClusterID: clusterID, Generation: generation, Wrap: keys[:keySize], WrapExport: keys[keySize : 2*keySize], Bind: keys[2*keySize:]}, nil
}

func gcm(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// derived is a key that follows from a master's three and not from the secret, so that a node that has restarted without custodians can go on rewrapping.
func derived(m *hsm.Master, use string) ([]byte, error) {
	keys := keysOf(m)
	defer clear(keys)
	key, err := hkdf.Key(sha256.New, keys, nil, string(newFrame("conclave/v1/ceremony/"+use).text(m.ClusterID).number(int(m.Generation))), keySize)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return key, nil
}

func formerKey(m *hsm.Master) (cipher.AEAD, error) {
	key, err := derived(m, "former")
	if err != nil {
		return nil, err
	}
	defer clear(key)
	return gcm(key)
}

// Rewrapper is the key that signs what was rewrapped under a master (fsm.Rotation.Rewrapper). It opens nothing. ErrSeal.
func Rewrapper(m *hsm.Master) (ed25519.PrivateKey, error) {
	seed, err := derived(m, "rewrapper")
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	return ed25519.NewKeyFromSeed(seed), nil
}

// SealFormer encrypts a master under the next generation (fsm.Rotation.Former). ErrSeal.
func SealFormer(next, former *hsm.Master) ([]byte, error) {
	aead, err := formerKey(next)
	if err != nil {
		return nil, err
	}
	keys := keysOf(former)
	defer clear(keys)
	return aead.Seal(nil, nil, keys, nil), nil
}

// OpenFormer returns the generation before m. ErrOpen. The caller wipes it.
func OpenFormer(m *hsm.Master, sealed []byte) (*hsm.Master, error) {
	aead, err := formerKey(m)
	if err != nil {
		return nil, err
	}
	keys, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, ErrOpen
	}
	return masterOf(keys, m.ClusterID, m.Generation-1)
}

// RestartKey opens a node's RestartFile. It lives in memory only; whoever has it calls Wipe.
type RestartKey struct {
	hsm.Redacted
	value *[]byte // a pointer, so that fmt does not reach it where Format is not asked
}

// NewRestartKey draws one.
func NewRestartKey() RestartKey {
	value := make([]byte, keySize)
	_, _ = rand.Read(value) // never fails (crypto/rand)
	return RestartKey{value: &value}
}

// Wipe overwrites every copy of the key.
func (k RestartKey) Wipe() {
	if k.value != nil {
		clear(*k.value)
	}
}

func restartInfo(clusterID string, to fsm.NodeID) Info {
	return Info{ClusterID: clusterID, Node: to, Purpose: PurposeRestartKey}
}

// SealTo encrypts the key to a member's recorded exchange key. It travels in no other form. ErrSeal.
func (k RestartKey) SealTo(clusterID string, n fsm.Node, postQuantum bool) ([]byte, error) {
	key, err := NodeKey(n.RosterNode(), n.Hybrid, postQuantum)
	if err != nil {
		return nil, err
	}
	return SealToNode(key, restartInfo(clusterID, n.ID), *k.value)
}

// OpenRestartKey is the reverse, on that member. ErrOpen.
func OpenRestartKey(key ecdh.KeyExchanger, clusterID string, n fsm.NodeID, sealed []byte) (RestartKey, error) {
	value, err := OpenAtNode(key, restartInfo(clusterID, n), sealed)
	if err != nil || len(value) != keySize {
		clear(value)
		return RestartKey{}, ErrOpen
	}
	return RestartKey{value: &value}, nil
}

// RestartFile is a master on a node's disk: encrypted to the node's own HSM, and that under a restart key. Disk and PIN open nothing without the key, and the
// nodes that keep the key open nothing without the HSM.
type RestartFile struct {
	Made       uint64 // see fsm.RestartKey
	Generation uint32
	// PostQuantum says that the master is, and so which key of the node opens the file: see Exchange.
	PostQuantum bool
	sealed      []byte
}

const (
	restartMagic = "conclave restart 1\n"
	// restartSize is that of every file: magic, Made, Generation, then nonce, the keys sealed to the HSM, and tag.
	restartSize = len(restartMagic) + 8 + 4 + 12 + 3*keySize + sealedOverhead + aeadTagSize
	// The file of a post-quantum master has the same fields.
	hybridRestartMagic = "conclave restart 2\n"
	hybridRestartSize  = restartSize - sealedOverhead + hybridOverhead
)

func (f RestartFile) layout() (magic string, size int) {
	if f.PostQuantum {
		return hybridRestartMagic, hybridRestartSize
	}
	return restartMagic, restartSize
}

func (f RestartFile) header() []byte {
	magic, _ := f.layout()
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte(magic), f.Made), f.Generation)
}

// Encode returns the file's bytes.
func (f RestartFile) Encode() []byte { return append(f.header(), f.sealed...) }

// DecodeRestartFile reads them. ErrOpen.
func DecodeRestartFile(b []byte) (RestartFile, error) {
	f := RestartFile{PostQuantum: len(b) == hybridRestartSize}
	magic, size := f.layout()
	if len(b) != size || string(b[:len(magic)]) != magic {
		return RestartFile{}, ErrOpen
	}
	b = b[len(magic):]
	f.Made, f.Generation, f.sealed = binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:]), b[12:]
	return f, nil
}

// NewRestartFile encrypts a master for a node. ErrSeal.
func NewRestartFile(m *hsm.Master, n fsm.Node, key RestartKey, made uint64, postQuantum bool) (RestartFile, error) {
	to, err := NodeKey(n.RosterNode(), n.Hybrid, postQuantum)
	if err != nil {
		return RestartFile{}, err
	}
	keys := keysOf(m)
	defer clear(keys)
	inner, err := SealToNode(to, Info{ClusterID: m.ClusterID, Node: n.ID, Purpose: PurposeRestart}, keys)
	if err != nil {
		return RestartFile{}, err
	}
	return RestartFile{Made: made, Generation: m.Generation, PostQuantum: postQuantum}.holding(inner, key)
}

func (f RestartFile) holding(inner []byte, key RestartKey) (RestartFile, error) {
	aead, err := gcm(*key.value)
	if err != nil {
		return RestartFile{}, err
	}
	f.sealed = aead.Seal(nil, nil, inner, f.header())
	return f, nil
}

func (f RestartFile) inner(key RestartKey) ([]byte, error) {
	aead, err := gcm(*key.value)
	if err != nil {
		return nil, err
	}
	inner, err := aead.Open(nil, nil, f.sealed, f.header())
	if err != nil {
		return nil, ErrOpen
	}
	return inner, nil
}

// Rekey returns the same master under another restart key. It takes no HSM, and the master is never in clear. ErrOpen.
func (f RestartFile) Rekey(from, to RestartKey, made uint64) (RestartFile, error) {
	inner, err := f.inner(from)
	if err != nil {
		return RestartFile{}, err
	}
	defer clear(inner)
	f.Made = made
	return f.holding(inner, to)
}

// Open returns the master. ErrOpen. The caller wipes it.
func (f RestartFile) Open(key RestartKey, exchange ecdh.KeyExchanger, clusterID string, n fsm.NodeID) (*hsm.Master, error) {
	inner, err := f.inner(key)
	if err != nil {
		return nil, err
	}
	defer clear(inner)
	keys, err := OpenAtNode(exchange, Info{ClusterID: clusterID, Node: n, Purpose: PurposeRestart}, inner)
	if err != nil {
		return nil, err
	}
	return masterOf(keys, clusterID, f.Generation)
}
