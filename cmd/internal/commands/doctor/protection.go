//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/advice"
)

const (
	protectionName = "key protection"
	sealingAdvice  = "check hsm.soft.sealed_by, then the device (conclave help sealed-keystore)"
	rescueAdvice   = "Check hsm.soft.sealed_by, and that this user can reach the device. If the device has failed, fix or replace it, " +
		"then run: conclave hsm seal --config FILE (conclave help sealed-keystore)"
)

// keyProtection reports the node's protection level. It reads only the keystore's header, so it also works beside a running node.
func (c *checkup) keyProtection() Result {
	if c.cfg.HSM.Type != config.SoftType {
		found := fmt.Sprintf("%s: %s", protection.KeysInDevice, c.cfg.HSM.PKCS11.Module)
		if !c.cfg.Witness && advice.ReadsMaster(c.cfg.SealMode()) {
			return warn(protectionName, found+"; with seal: peers, an attacker who controls this node can still copy every key",
				advice.BoundaryRemedy)
		}
		return good(protectionName, "%s", found)
	}
	model, err := token.Model(c.cfg)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return warn(protectionName, fmt.Sprintf("unknown: %v", err), "run this as the user who runs the server, and see the HSM check")
	case protection.Of(model) == protection.SealedKeystore:
		return c.sealedKeystore(model)
	case c.cfg.HSM.Soft.SealedBy.IsSet():
		return c.pendingSeal(err == nil)
	}
	found := string(protection.PINOnly) + ": a copy of the keystore opens on any machine with the PIN"
	if version, _ := c.read("/sys/class/tpm/tpm0/tpm_version_major"); version == "2" { // a TPM that is not configured is never opened
		return warn(protectionName, found+", and this machine has a TPM 2.0",
			"seal the keystore to the TPM: set hsm.soft.sealed_by.tpm to /dev/tpmrm0 (conclave help sealed-keystore)")
	}
	return good(protectionName, "%s", found)
}

func (c *checkup) sealedKeystore(model string) Result {
	found := string(protection.SealedKeystore) + ": " + model
	settings := c.cfg.HSM.Soft
	if !settings.SealedBy.IsSet() {
		return fail(protectionName, found+", but the configuration names no device, so the node cannot start", sealingAdvice)
	}
	lockable, err := c.checkUnseals(settings.SealedBy)
	switch {
	case lockable && err == nil:
		return warn(protectionName, found+"; "+token.LockableRoot, token.ResealAdvice)
	case lockable:
		return fail(protectionName, err.Error(), "if the node is running, do not stop it. While it runs, "+token.ResealAdvice)
	}
	if settings.PreviouslySealedBy.IsSet() {
		if err == nil {
			return warn(protectionName, found+"; the move to this device is complete", "remove hsm.soft.previously_sealed_by")
		}
		_, previous := c.checkUnseals(settings.PreviouslySealedBy)
		if previous == nil {
			return warn(protectionName, found+"; a move to another device is not finished",
				"run conclave hsm seal, then remove hsm.soft.previously_sealed_by")
		}
		err = fmt.Errorf("sealed_by: %w; previously_sealed_by: %w", err, previous)
	}
	switch {
	case err == nil:
		return good(protectionName, "%s", found)
	case thisHost().lockHolder(datadir.TokenPath(c.cfg.DataDir)+".lock") != 0:
		return fail(protectionName, err.Error(), "do not restart the node, because it may not start again. "+rescueAdvice)
	}
	// The kernel does not show the lock of a node in another container.
	return fail(protectionName, err.Error(), sealingAdvice+"; if the node is still running, do not stop it")
}

func (c *checkup) checkUnseals(device config.SealingDevice) (lockable bool, err error) {
	lockable, err = token.CheckUnseals(c.cfg, device)
	if err != nil && device.PKCS11.PINFile != "" {
		c.devicePINInDoubt = true
	}
	return lockable, err
}

// hsm runs after keyProtection. It does not repeat a login that may have failed there, because devices count wrong PINs.
func (c *checkup) hsm(ctx context.Context) Result {
	if c.devicePINInDoubt {
		return absent(hsmName, "not opened: see the %s check", protectionName)
	}
	path := datadir.TokenPath(c.cfg.DataDir)
	if _, err := os.Stat(path); c.member != nil && c.cfg.HSM.Type == config.SoftType && errors.Is(err, fs.ErrNotExist) {
		return fail(hsmName, "this node belongs to a cluster, but its token "+path+" is missing, so it cannot start", datadir.TokenBack)
	}
	return checkHSM(ctx, c.cfg)
}

// pendingSeal checks a device that is configured, but seals no keystore yet.
func (c *checkup) pendingSeal(keystoreExists bool) Result {
	if err := token.CheckSealingDevice(c.cfg); err != nil {
		return fail(protectionName, err.Error(), sealingAdvice)
	}
	if keystoreExists {
		return warn(protectionName, string(protection.PINOnly)+": the device in hsm.soft.sealed_by works, but does not seal the keystore yet",
			"restart the node with this configuration, then run: conclave hsm seal --config FILE")
	}
	return good(protectionName, "%s: the device works, and will seal the keystore that init or join creates", protection.SealedKeystore)
}

// sealedByTPM reports whether the keystore needs a TPM as well as the PIN, or will when it is created.
// A PKCS #11 device does not count, because a stolen disk may hold all that is needed to reach it over the network.
func (c *checkup) sealedByTPM() bool {
	model, err := token.Model(c.cfg)
	return c.cfg.HSM.Soft.SealedBy.TPM != "" && (errors.Is(err, fs.ErrNotExist) || protection.Of(model) == protection.SealedKeystore)
}
