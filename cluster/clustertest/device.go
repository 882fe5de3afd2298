package clustertest

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Device is a store.Device in memory.
type Device struct {
	// Before is called before each operation, with its name; an error is the operation's. Set it before the device is used.
	Before func(operation string) error

	mu   sync.Mutex
	keys map[uint32]cipher.AEAD
}

// NewDevice has epoch 1.
func NewDevice() *Device { return &Device{keys: map[uint32]cipher.AEAD{1: newStorageKey()}} }

func newStorageKey() cipher.AEAD {
	key := make([]byte, 32)
	_, _ = rand.Read(key)                          // it never fails
	block, _ := aes.NewCipher(key)                 // nor this, with such a key
	aead, _ := cipher.NewGCMWithRandomNonce(block) // nor this, with AES
	return aead
}

// Copy is the device as it is now.
func (d *Device) Copy() *Device {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Device{keys: maps.Clone(d.keys)}
}

func (d *Device) do(operation string, f func() error) error {
	if d.Before != nil {
		if err := d.Before(operation); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return f()
}

// StorageEpochs implements store.Device.
func (d *Device) StorageEpochs(context.Context) (held []uint32, err error) {
	err = d.do("list", func() error { held = slices.Sorted(maps.Keys(d.keys)); return nil })
	return held, err
}

// BeginStorageEpoch implements store.Device.
func (d *Device) BeginStorageEpoch(_ context.Context, epoch uint32) error {
	return d.do("begin", func() error {
		if len(d.keys) != 1 || d.keys[epoch-1] == nil {
			return fmt.Errorf("clustertest: epoch %d cannot begin", epoch)
		}
		d.keys[epoch] = newStorageKey()
		return nil
	})
}

// EndStorageEpoch implements store.Device.
func (d *Device) EndStorageEpoch(_ context.Context, epoch uint32) error {
	return d.do("end", func() error {
		if d.keys[epoch+1] == nil {
			return fmt.Errorf("clustertest: epoch %d cannot end", epoch)
		}
		delete(d.keys, epoch)
		return nil
	})
}

// WrapDataKey implements store.Device.
func (d *Device) WrapDataKey(_ context.Context, epoch uint32, key []byte) (wrapped []byte, err error) {
	err = d.use("wrap", epoch, func(aead cipher.AEAD) error { wrapped = aead.Seal(nil, nil, key, nil); return nil })
	return wrapped, err
}

// UnwrapDataKey implements store.Device.
func (d *Device) UnwrapDataKey(_ context.Context, epoch uint32, wrapped []byte) (key []byte, err error) {
	err = d.use("unwrap", epoch, func(aead cipher.AEAD) (err error) { key, err = aead.Open(nil, nil, wrapped, nil); return err })
	return key, err
}

func (d *Device) use(operation string, epoch uint32, f func(cipher.AEAD) error) error {
	return d.do(operation, func() error {
		if d.keys[epoch] == nil {
			return fmt.Errorf("clustertest: there is no epoch %d", epoch)
		}
		return f(d.keys[epoch])
	})
}
