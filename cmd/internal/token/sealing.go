package token

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/fips"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/hsm/tpm"
)

// sealingDevice returns the device that a setting names, or nil. For careful, see pkcs11.Options.
func sealingDevice(d config.SealingDevice, careful bool) soft.Device {
	if !d.IsSet() {
		return nil
	}
	if d.TPM != "" {
		return tpm.Device{Path: d.TPM}
	}
	k := d.PKCS11
	sealer := pkcs11.Sealer{
		Options: pkcs11.Options{Module: k.Module, Label: k.Token, Serial: k.Serial, Environment: k.Environment, Careful: careful},
		Key:     k.Key, Parameters: k.Parameters,
	}
	if k.PINFile == "" {
		return sealer
	}
	sealer.PIN = config.PIN{File: k.PINFile}.Read
	return deviceWithPIN{device: sealer, pinFile: k.PINFile}
}

// deviceWithPIN names the file of a refused PIN, because the keystore has a PIN file too.
type deviceWithPIN struct {
	device  soft.Device
	pinFile string
}

func (d deviceWithPIN) Seal(secret []byte) ([]byte, string, error) {
	blob, name, err := d.device.Seal(secret)
	return blob, name, d.explain(err)
}

func (d deviceWithPIN) Unseal(blob []byte) ([]byte, error) {
	secret, err := d.device.Unseal(blob)
	return secret, d.explain(err)
}

func (d deviceWithPIN) explain(err error) error {
	if errors.Is(err, hsm.ErrPIN) {
		return fmt.Errorf("%w; the device's PIN is read from %s", err, d.pinFile)
	}
	return err
}

func softOptions(cfg config.Config, careful bool) soft.Options {
	s := cfg.HSM.Soft
	return soft.Options{
		Argon2: s.Argon2.Cost(), Device: sealingDevice(s.SealedBy, careful), PreviousDevice: sealingDevice(s.PreviouslySealedBy, careful),
	}
}

func openSoft(cfg config.Config, pin []byte, careful bool) (Token, error) {
	t, err := soft.Open(softPath(cfg), pin, softOptions(cfg, careful))
	if errors.Is(err, softfile.ErrSealingDevice) {
		err = fmt.Errorf("%w. Check the settings in hsm.soft.sealed_by, then the device. "+
			"If its key is lost, you must replace the node (conclave help sealed-keystore)", err)
	}
	return found(t, err)
}

// CheckSealingDevice verifies that the device in hsm.soft.sealed_by can seal a keystore. It does not touch the node's own keystore.
func CheckSealingDevice(cfg config.Config) error {
	t, err := passing(cfg)
	if err != nil {
		return err
	}
	return t.Close()
}

// CheckUnseals verifies that a device can unseal the node's keystore. It also works while the node runs.
func CheckUnseals(cfg config.Config, device config.SealingDevice) error {
	return soft.CheckDevice(softPath(cfg), sealingDevice(device, true))
}

// SealKeystore seals the keystore of an open token to the device in hsm.soft.sealed_by.
func SealKeystore(ctx context.Context, cfg config.Config, t Token, pin []byte) error {
	if gate, ok := t.(*fips.Gated); ok {
		t = gate.Backend
	}
	embedded, ok := t.(*soft.Token)
	if !ok || !cfg.HSM.Soft.SealedBy.IsSet() {
		return fmt.Errorf("%w: sealing a keystore needs hsm.type soft and hsm.soft.sealed_by", hsm.ErrInput)
	}
	return embedded.SealKeystore(ctx, pin, sealingDevice(cfg.HSM.Soft.SealedBy, false))
}

// Model returns the model of the node's embedded token. It reads only the keystore's header, so it also works beside a running node.
func Model(cfg config.Config) (string, error) { return soft.Model(softPath(cfg)) }
