//go:build linux

package tpm_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport/linuxudstpm"

	"github.com/conclave-vault/conclave/hsm/tpm"
	"github.com/conclave-vault/conclave/hsm/tpm/tpmtest"
)

func TestARootKeyThatPowerCutsLock(t *testing.T) {
	t.Chdir(t.TempDir())
	device, stop := start(t, ".")
	owned := tpmtest.Owned(device.Path)
	must(t, owned.TakeOwnership())
	if _, _, err := device.Seal(secret); !errors.Is(err, tpm.ErrLockable) || !strings.Contains(err.Error(), "0x81000002") {
		t.Fatalf("sealing under a key without noDA: %v", err)
	}
	old, _, err := owned.Seal(secret)
	must(t, err)
	var warned, lockedOut bool
	device.Lockable = func(locked bool) { warned, lockedOut = true, locked }
	if wantUnseals(t, device, old); !warned || lockedOut {
		t.Errorf("an earlier release's blob: warned %t, locked out %t", warned, lockedOut)
	}

	must(t, owned.AddRoot(0x81000002, true))
	resealed := seal(t, device)
	for range 4 { // swtpm locks after three
		stop()
		_, stop = start(t, ".")
		_, err = device.Unseal(old)
	}
	if !errors.Is(err, tpm.ErrLockout) || !lockedOut || !strings.Contains(err.Error(), "one failure every 16m40s") {
		t.Errorf("after power cuts: locked out %t, %v", lockedOut, err)
	}
	warned = false
	if wantUnseals(t, device, resealed); warned {
		t.Error("a root key with noDA is reported as lockable")
	}

	admin, err := linuxudstpm.Open(device.Path)
	must(t, err)
	const dictionaryAttackLockReset = "\x80\x02\x00\x00\x00\x1b\x00\x00\x01\x39\x40\x00\x00\x0a" + // go-tpm lacks the command
		"\x00\x00\x00\x09\x40\x00\x00\x09\x00\x00\x00\x00\x00"
	reply, err := admin.Send([]byte(dictionaryAttackLockReset))
	if must(t, err); tpm2.TPMRC(reply[9]) != tpm2.TPMRCSuccess {
		t.Fatalf("ending the lockout: %x", reply)
	}
	wantUnseals(t, device, old)
}
