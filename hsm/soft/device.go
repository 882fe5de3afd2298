package soft

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/crypto/cryptobyte"

	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/hsm/softfile"
)

// Device encrypts a keystore's secret under a key that cannot leave the device. hsm/tpm and hsm/pkcs11 implement it.
// A token calls it only in Create, Open and SealKeystore.
type Device interface {
	// Seal encrypts a 32-byte secret. It also returns a name that describes the device to users.
	Seal(secret []byte) (blob []byte, name string, err error)
	// Unseal reverses Seal. It need not authenticate the blob, which may come from another device. The caller wipes the result.
	Unseal(blob []byte) ([]byte, error)
}

// These are the size limits of a deviceSeal, in bytes. A blob from a TPM has about 300 bytes, and a blob from an RSA-4096 key about 530.
const (
	maxDeviceName = 80
	maxDeviceBlob = 2048
	maxDeviceSeal = 2 + maxDeviceName + 2 + maxDeviceBlob + sha256.Size
)

// deviceSeal is the part of a keystore's header that ties the keystore to a device.
type deviceSeal struct {
	name  string
	blob  []byte // the keystore's secret, encrypted by the device
	check []byte // a value derived from the secret, so that a wrong device is not reported as a wrong PIN
}

func (d *deviceSeal) appendTo(b []byte) []byte {
	return append(appendField(appendField(b, []byte(d.name)), d.blob), d.check...)
}

func (d *deviceSeal) read(s *cryptobyte.String) bool {
	var name []byte
	ok := readField(s, &name, maxDeviceName) && readField(s, &d.blob, maxDeviceBlob) && s.ReadBytes(&d.check, sha256.Size)
	d.name = string(name)
	return ok && d.name == deviceName(d.name)
}

// deviceName makes the name that a device's vendor supplies safe to print. The result is one short line of ASCII, and is never empty.
func deviceName(text string) string {
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }), " ")
	if text == "" {
		return "a device"
	}
	return strings.TrimSpace(text[:min(len(text), maxDeviceName)])
}

// deriveFromSecret derives 32 bytes for the given purpose from the secret that a device protects. The secret is uniformly random, so a
// single HMAC is enough.
func deriveFromSecret(secret []byte, purpose string, input []byte) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("conclave/v1/keystore/" + purpose + "\x00"))
	mac.Write(input)
	return mac.Sum(nil)
}

// newDeviceSeal generates a secret, has the device seal it, and verifies that the device returns it. The caller wipes the secret.
func newDeviceSeal(device Device, random io.Reader) (*deviceSeal, []byte, error) {
	secret := make([]byte, keySize)
	defer clear(secret)
	if _, err := io.ReadFull(random, secret); err != nil {
		return nil, nil, fmt.Errorf("generating the keystore's secret: %w", err)
	}
	blob, name, err := device.Seal(secret)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %v", softfile.ErrSealingDevice, err)
	}
	if len(blob) > maxDeviceBlob {
		return nil, nil, fmt.Errorf("%w: it returned %d bytes, and the limit is %d", softfile.ErrSealingDevice, len(blob), maxDeviceBlob)
	}
	seal := &deviceSeal{name: deviceName(name), blob: blob, check: deriveFromSecret(secret, "check", nil)}
	returned, err := seal.unsealWith(device)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: it cannot unseal what it has just sealed: %v", softfile.ErrSealingDevice, err)
	}
	return seal, returned, nil
}

func (d *deviceSeal) unsealWith(device Device) ([]byte, error) {
	secret, err := device.Unseal(d.blob)
	if err != nil {
		return nil, err
	}
	if len(secret) != keySize || !hmac.Equal(deriveFromSecret(secret, "check", nil), d.check) {
		clear(secret)
		return nil, errors.New("the device holds a different key")
	}
	return secret, nil
}

// unseal tries the devices in order, and returns the keystore's secret from the first device that can decrypt it. It skips nil devices. The
// caller must wipe the secret.
func (d *deviceSeal) unseal(devices ...Device) ([]byte, error) {
	var failures []string
	for _, device := range devices {
		if device == nil {
			continue
		}
		secret, err := d.unsealWith(device)
		if err == nil {
			return secret, nil
		}
		failures = append(failures, err.Error())
	}
	if failures == nil {
		failures = []string{"no device is configured"}
	}
	return nil, fmt.Errorf("%w: the keystore is sealed by %s: %s", softfile.ErrSealingDevice, d.name, strings.Join(failures, "; "))
}

// SealKeystore rewrites the keystore so that opening it needs both the PIN and the given device. That device replaces any device that
// sealed the keystore before. The token stays usable during the call. The file is replaced atomically, so a crash leaves either the old or
// the new keystore. If the error is hsm.ErrPIN or ErrSealingDevice, nothing has changed.
func (t *Token) SealKeystore(ctx context.Context, pin []byte, device Device) error {
	// Changing the PIN to itself verifies it. Only a caller who knows the PIN may cause a login to the device.
	if err := t.ChangePIN(ctx, pin, pin); err != nil {
		return err
	}
	_, err := erased(func() (none struct{}, err error) {
		// The device is called before Administer takes the token's administrative lock, so that a slow device cannot delay Token.Seal.
		seal, secret, err := newDeviceSeal(device, t.random)
		if err != nil {
			return none, err
		}
		defer clear(secret)
		release, err := t.turns.Administer(ctx)
		if err != nil {
			return none, err
		}
		defer release()
		if err := t.checkPIN(pin); err != nil { // the PIN may have changed meanwhile
			return none, err
		}
		return none, t.rekey(pin, seal, secret)
	})
	return err
}

// ReadKeystoreModel returns the hsm.Info.Model of the keystore at path. It reads the header without the PIN or the keystore's lock. Without
// the PIN it cannot authenticate the file.
func ReadKeystoreModel(path string) (string, error) {
	file, err := readKeystore(path)
	if err != nil {
		return "", err
	}
	head, _, err := parseKeystore(file)
	if err != nil {
		return "", err
	}
	return head.model(), nil
}

// CheckDevice returns ErrSealingDevice unless device can unseal the keystore at path. Like Model, it reads only the header.
func CheckDevice(path string, device Device) error {
	file, err := readKeystore(path)
	if err != nil {
		return err
	}
	head, _, err := parseKeystore(file)
	if err != nil {
		return err
	}
	if head.device == nil {
		return fmt.Errorf("%w: the keystore is not sealed", softfile.ErrSealingDevice)
	}
	_, err = erased(func() (none struct{}, err error) {
		secret, err := head.device.unseal(device)
		clear(secret)
		return none, err
	})
	return err
}

func (h header) model() string {
	if h.device == nil {
		return protection.SoftModel("")
	}
	return protection.SoftModel(h.device.name)
}
