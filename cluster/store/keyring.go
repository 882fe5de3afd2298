package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/rejoin"
)

// Device keeps a node's storage key, which wraps data keys and never leaves it. The key has an epoch. The device holds one epoch, or two during a roll (hsm.Storage).
type Device interface {
	StorageEpochs(ctx context.Context) ([]uint32, error)
	BeginStorageEpoch(ctx context.Context, epoch uint32) error
	EndStorageEpoch(ctx context.Context, epoch uint32) error
	WrapDataKey(ctx context.Context, epoch uint32, key []byte) ([]byte, error)
	UnwrapDataKey(ctx context.Context, epoch uint32, wrapped []byte) ([]byte, error)
}

// ErrToken reports an intact record that this node's token does not open. That is no damage: the right token would open it, so nothing may be discarded.
var ErrToken = errors.New("store: this node's token does not open its data")

// tokenHelp says what to do about ErrToken.
const tokenHelp = "Nothing was changed. Start the node with its own, latest token. If that is lost, " + rejoin.Advice

// A sealed record is: u8 version ‖ u32 epoch ‖ the wrapped data key ‖ u32 CRC-32C of those ‖ what datakey makes of the plaintext. Each record carries its wrapped key, so
// there is no file of keys that could be lost, or be older than the records. The CRC tells a damaged header from one of another token.
const (
	keyringVersion = 2
	wrappedSize    = 12 + datakey.Size + 16
	keyHeaderSize  = 1 + 4 + wrappedSize + 4
)

type keyHeader [keyHeaderSize]byte

func (h *keyHeader) epoch() uint32   { return binary.BigEndian.Uint32(h[1:]) }
func (h *keyHeader) wrapped() []byte { return h[5:][:wrappedSize] }
func (h *keyHeader) sum() []byte {
	return binary.BigEndian.AppendUint32(nil, crc32.Checksum(h[:keyHeaderSize-4], castagnoli))
}

// dataKey is the key of one process in one epoch.
type dataKey struct {
	header keyHeader
	*datakey.Key
}

// Keyring is the Sealer of a node. Each process makes a random data key, and has the device wrap it. The keys of earlier processes are unwrapped when their records are first
// read, and a starting node reads all records. So only the start and a roll need the device.
type Keyring struct {
	device  Device
	unwrap  func(*keyHeader) (*datakey.Key, error)
	current atomic.Pointer[dataKey]

	mu   sync.RWMutex
	keys map[keyHeader]*datakey.Key
}

// OpenKeyring makes this process's data key, under the newest epoch of the device.
func OpenKeyring(ctx context.Context, device Device) (*Keyring, error) {
	k := &Keyring{device: device, keys: map[keyHeader]*datakey.Key{}}
	reading := context.WithoutCancel(ctx) // raft's stores are read without a context
	k.unwrap = func(h *keyHeader) (*datakey.Key, error) { return unwrap(reading, device, h) }
	held, err := epochs(ctx, device)
	if err != nil {
		return nil, err
	}
	if err := k.sealUnder(ctx, slices.Max(held)); err != nil {
		return nil, err
	}
	return k, nil
}

func epochs(ctx context.Context, device Device) ([]uint32, error) {
	held, err := device.StorageEpochs(ctx)
	if err == nil && len(held) == 0 {
		err = errors.New("it has none")
	}
	if err != nil {
		return nil, fmt.Errorf("asking the token for its storage key: %w", err)
	}
	return held, nil
}

// sealUnder makes a data key for all that is written from now on.
func (k *Keyring) sealUnder(ctx context.Context, epoch uint32) error {
	var secret [datakey.Size]byte
	defer clear(secret[:])
	_, _ = rand.Read(secret[:]) // it never fails
	wrapped, err := k.device.WrapDataKey(ctx, epoch, secret[:])
	if err != nil {
		return fmt.Errorf("wrapping a data key: %w", err)
	}
	// A device that cannot undo it must be found now: at the next start everything written since would be lost.
	back, err := k.device.UnwrapDataKey(ctx, epoch, wrapped)
	defer clear(back)
	if err != nil {
		return fmt.Errorf("checking a wrapped data key: %w", err)
	}
	if len(wrapped) != wrappedSize || subtle.ConstantTimeCompare(back, secret[:]) != 1 {
		return errors.New("the token cannot unwrap the data key that it has wrapped; check the device: conclave doctor")
	}
	d := &dataKey{header: keyHeader{keyringVersion}, Key: datakey.New(secret)}
	binary.BigEndian.PutUint32(d.header[1:], epoch)
	copy(d.header.wrapped(), wrapped)
	copy(d.header[keyHeaderSize-4:], d.header.sum())
	k.keep(d.header, d.Key)
	k.current.Store(d)
	return nil
}

func (k *Keyring) keep(h keyHeader, key *datakey.Key) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys[h] = key
}

// unwrap asks the device for the data key of an earlier process.
func unwrap(ctx context.Context, device Device, h *keyHeader) (*datakey.Key, error) {
	intact := bytes.Equal(h.sum(), h[keyHeaderSize-4:])
	if intact && h[0] > keyringVersion { // not ErrDamaged, which would have the file discarded
		return nil, fmt.Errorf("store: the record has format %d, and this release reads up to %d; a newer release of Conclave wrote it: "+
			"upgrade this node (conclave help upgrade)", h[0], keyringVersion)
	}
	if !intact || h[0] != keyringVersion {
		return nil, fmt.Errorf("%w: its header does not verify", ErrDamaged)
	}
	held, err := epochs(ctx, device)
	switch {
	case err != nil:
		return nil, err
	case h.epoch() < held[0]: // the token is right, and the file was put back: its content has been erased for good
		return nil, fmt.Errorf("%w: it is encrypted under storage epoch %d, which the token has destroyed since; the file is an old copy",
			ErrDamaged, h.epoch())
	case !slices.Contains(held, h.epoch()):
		return nil, fmt.Errorf("%w: the data is encrypted under storage epoch %d, and the token has only epoch %d, so it is an old copy "+
			"or another node's. %s", ErrToken, h.epoch(), slices.Max(held), tokenHelp)
	}
	secret, err := device.UnwrapDataKey(ctx, h.epoch(), h.wrapped())
	defer clear(secret)
	if err == nil && len(secret) != datakey.Size {
		err = fmt.Errorf("a data key of %d bytes", len(secret))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: storage epoch %d: %w. %s", ErrToken, h.epoch(), err, tokenHelp)
	}
	return datakey.New([datakey.Size]byte(secret)), nil
}

// Overhead implements Sealer.
func (*Keyring) Overhead() int { return keyHeaderSize + datakey.Overhead }

// Seal implements Sealer.
func (k *Keyring) Seal(r Record, plaintext []byte) ([]byte, error) {
	d := k.current.Load()
	out := append(make([]byte, 0, len(plaintext)+k.Overhead()), d.header[:]...)
	return d.Seal(out, plaintext, r.identity(keyringVersion)), nil
}

// Open implements Sealer. ErrToken, or the device's error, for a record that may be intact.
func (k *Keyring) Open(r Record, sealed []byte) ([]byte, error) {
	if len(sealed) < k.Overhead() {
		return nil, fmt.Errorf("%w: %d bytes are too short for a seal", ErrDamaged, len(sealed))
	}
	h := (*keyHeader)(sealed)
	k.mu.RLock()
	key := k.keys[*h]
	k.mu.RUnlock()
	if key == nil {
		var err error
		if key, err = k.unwrap(h); err != nil {
			return nil, err
		}
		k.keep(*h, key)
	}
	plaintext, err := key.Open([]byte{}, sealed[keyHeaderSize:], r.identity(keyringVersion))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return plaintext, nil
}

// Epoch is the one under which records are sealed now.
func (k *Keyring) Epoch() uint32 { return k.current.Load().header.epoch() }

// Stale reports whether a record is sealed under an earlier epoch.
func (k *Keyring) Stale(sealed []byte) bool {
	return len(sealed) < keyHeaderSize || (*keyHeader)(sealed).epoch() != k.Epoch()
}

// Advance has records sealed under the next epoch from now on. If a roll was interrupted the device has that epoch already: then fresh is false, because records
// may have been written under it before this call.
func (k *Keyring) Advance(ctx context.Context) (fresh bool, err error) {
	held, err := epochs(ctx, k.device)
	if err != nil {
		return false, err
	}
	if !slices.Contains(held, k.Epoch()) {
		return false, fmt.Errorf("%w: this process encrypts under storage epoch %d, and the token now has %v. Give the node its own, "+
			"latest token back before it restarts", ErrToken, k.Epoch(), held)
	}
	next := slices.Max(held)
	if fresh = len(held) == 1; fresh {
		next++
		if err := k.device.BeginStorageEpoch(ctx, next); err != nil {
			return false, fmt.Errorf("making the storage key of epoch %d: %w", next, err)
		}
	}
	if next == k.Epoch() {
		return false, nil
	}
	return fresh, k.sealUnder(ctx, next)
}

// Retire destroys the epoch before the present one in the device. The caller has made sure that no record needs it.
func (k *Keyring) Retire(ctx context.Context) error {
	if err := k.device.EndStorageEpoch(ctx, k.Epoch()-1); err != nil {
		return fmt.Errorf("destroying the storage key of epoch %d: %w", k.Epoch()-1, err)
	}
	return nil
}

// Forget drops the data keys of retired epochs from memory. It comes a while after Retire, because a read that began before may still need one.
func (k *Keyring) Forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.keys, func(h keyHeader, _ *datakey.Key) bool { return h.epoch() < k.Epoch() })
}
