package token

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/fips"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/hsm/tpm"
)

// LockableRoot describes a keystore that an earlier release sealed under a TPM root key without noDA, and ResealAdvice is the remedy.
const (
	LockableRoot = "the keystore is sealed under a TPM root key without noDA, so a few power cuts can cause a temporary lockout, " +
		"during which the node cannot start"
	ResealAdvice = "create a root key with noDA, then run: conclave hsm seal (conclave help sealed-keystore)"
)

// tpmFindings is what unsealing learns about a TPM. hsm/soft passes on a device's errors only as text.
type tpmFindings struct{ lockable, lockedOut bool }

// sealingDevice returns the device that a setting names, or nil. seen may be nil.
func (o opener) sealingDevice(d config.SealingDevice, seen *tpmFindings) soft.Device {
	switch {
	case !d.IsSet():
		return nil
	case d.TPM != "" && seen == nil:
		return tpm.Device{Path: d.TPM}
	case d.TPM != "":
		return tpm.Device{Path: d.TPM, Lockable: func(lockedOut bool) { *seen = tpmFindings{lockable: true, lockedOut: lockedOut} }}
	}
	return sealingKey{opener: o, key: d.PKCS11}
}

// sealingKey is a key on a PKCS #11 token. Each use reads the device's PIN again.
type sealingKey struct {
	opener opener
	key    config.SealingKey
}

func (d sealingKey) sealer() pkcs11.Sealer {
	k := d.key
	sealer := pkcs11.Sealer{
		Options: pkcs11.Options{Module: k.Module, Label: k.Token, Serial: k.Serial, Environment: k.Environment, Careful: d.opener.careful},
		Key:     k.Key, Parameters: k.Parameters,
	}
	if source := (config.PIN{File: k.PINFile}); k.PINFile != "" {
		guard := attempts{opener: d.opener, module: k.Module, role: userPIN, file: examine(source)}
		if k.PINFile != d.opener.cfg.HSM.Soft.SealedBy.PKCS11.PINFile {
			guard.role = formerPIN
		}
		sealer.Options.Attempts, sealer.PIN = guard, source.Read
	}
	return sealer
}

func (d sealingKey) Seal(secret []byte) ([]byte, string, error) {
	blob, name, err := d.sealer().Seal(secret)
	return blob, name, d.explain(err)
}

func (d sealingKey) Unseal(blob []byte) ([]byte, error) {
	secret, err := d.sealer().Unseal(blob)
	return secret, d.explain(err)
}

// explain names the file of a refused PIN, because the keystore has a PIN file too.
func (d sealingKey) explain(err error) error {
	if errors.Is(err, hsm.ErrPIN) {
		return fmt.Errorf("%w; the device's PIN is read from %s", err, d.key.PINFile)
	}
	return err
}

func (o opener) softOptions(seen *tpmFindings) soft.Options {
	s := o.cfg.HSM.Soft
	return soft.Options{
		Argon2: s.Argon2.Cost(), Device: o.sealingDevice(s.SealedBy, seen), PreviousDevice: o.sealingDevice(s.PreviouslySealedBy, seen),
	}
}

func (o opener) openSoft(pin []byte) (Token, error) {
	var seen tpmFindings
	t, err := soft.Open(softPath(o.cfg), pin, o.softOptions(&seen))
	switch {
	case err == nil && seen.lockable:
		o.log.Warn(LockableRoot + "; " + ResealAdvice)
	case err != nil && seen.lockedOut:
		err = fmt.Errorf("%w. Once the node runs, %s", err, ResealAdvice)
	case errors.Is(err, softfile.ErrSealingDevice):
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

// CheckUnseals verifies that a device can unseal the node's keystore. It also works while the node runs. lockable is true if the keystore
// has a LockableRoot on that device, also beside an error.
func CheckUnseals(cfg config.Config, device config.SealingDevice) (lockable bool, err error) {
	var seen tpmFindings
	err = soft.CheckDevice(softPath(cfg), looking(cfg).sealingDevice(device, &seen))
	return seen.lockable, err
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
	return embedded.SealKeystore(ctx, pin, newOpener(cfg, slog.New(slog.DiscardHandler)).sealingDevice(cfg.HSM.Soft.SealedBy, nil))
}

// Model returns the model of the node's embedded token. It reads only the keystore's header, so it also works beside a running node.
func Model(cfg config.Config) (string, error) { return soft.ReadKeystoreModel(softPath(cfg)) }
