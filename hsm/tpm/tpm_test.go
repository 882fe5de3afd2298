//go:build linux

package tpm_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpm2/transport/linuxudstpm"

	"github.com/conclave-vault/conclave/hsm/tpm"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
	"github.com/conclave-vault/conclave/internal/testgate"
)

var secret = []byte("thirty-two bytes of a keystore's")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, dir string) (device tpm.Device, stop func()) {
	t.Helper()
	testgate.NeedProgram(t, "swtpm")
	stop, err := swtpm.Start(t.Context(), dir)
	must(t, err)
	t.Cleanup(stop)
	return tpm.Device{Path: swtpm.Socket(dir)}, stop
}

// administered starts a TPM, and also returns another program's connection to it.
func administered(t *testing.T) (tpm.Device, transport.TPM) {
	t.Helper()
	t.Chdir(t.TempDir()) // keeps the socket's path short
	device, _ := start(t, ".")
	other, err := linuxudstpm.Open(device.Path)
	must(t, err)
	return device, other
}

func seal(t *testing.T, device tpm.Device) []byte {
	t.Helper()
	blob, name, err := device.Seal(secret)
	if err != nil || name != "TPM 2.0 (IBM SW TPM)" {
		t.Fatalf("sealed by %q: %v", name, err)
	}
	return blob
}

func wantUnseals(t *testing.T, device tpm.Device, blob []byte) {
	t.Helper()
	if got, err := device.Unseal(blob); err != nil || !bytes.Equal(got, secret) {
		t.Fatalf("unsealed %q, %v", got, err)
	}
}

func TestPowerCutsCauseNoLockout(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("long,", 30))
	device, stop := start(t, dir)
	blob := seal(t, device)
	for range 5 { // swtpm locks after three
		stop()
		device, stop = start(t, dir)
		wantUnseals(t, device, blob)
	}
}

func TestAnotherOrAClearedTPMIsRefused(t *testing.T) {
	device, admin := administered(t)
	another, _ := start(t, t.TempDir())
	blob := seal(t, device)
	_, err := tpm2.Clear{AuthHandle: tpm2.TPMRHLockout}.Execute(admin)
	must(t, err)
	for _, d := range []tpm.Device{device, another} {
		if _, err := d.Unseal(blob); !errors.Is(err, tpm.ErrOtherTPM) {
			t.Errorf("%s: %v", d.Path, err)
		}
	}
	const tagAndRootName = 4 + 2 + 34
	copy(blob, seal(t, another)[:tagAndRootName])
	if _, err := another.Unseal(blob); !errors.Is(err, tpm2.TPMRCIntegrity) {
		t.Errorf("the TPM itself does not refuse another TPM's object: %v", err)
	}
}

func TestDamagedBlobsAreRefusedWithoutLeakingSlots(t *testing.T) {
	device, admin := administered(t)
	blob := seal(t, device)
	for i := 0; i < len(blob); i += 5 {
		changed := bytes.Clone(blob)
		changed[i] ^= 1
		for _, damaged := range [][]byte{changed, blob[:i]} {
			if _, err := device.Unseal(damaged); err == nil {
				t.Errorf("a blob that is damaged at byte %d was unsealed", i)
			}
		}
	}
	wantUnseals(t, device, blob)
	fillSlots(t, admin)
}

// fillSlots occupies all three object slots of swtpm, and fails if one is taken.
func fillSlots(t *testing.T, admin transport.TPM) {
	t.Helper()
	for range 3 {
		_, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(admin)
		must(t, err)
	}
}

func TestSlotsOfAKilledProcessAreReclaimed(t *testing.T) {
	device, admin := administered(t)
	blob := seal(t, device)
	fillSlots(t, admin)
	wantUnseals(t, device, blob)
	for range 3 {
		_, _, err := tpm2.HMACSession(admin, tpm2.TPMAlgSHA256, 16)
		must(t, err)
	}
	wantUnseals(t, device, blob)
}

func TestAnOwnerPasswordNeedsThePersistentRootKey(t *testing.T) {
	device, admin := administered(t)
	password := []byte("owner")
	_, err := tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: tpm2.TPM2BAuth{Buffer: password}}.Execute(admin)
	must(t, err)
	if _, _, err := device.Seal(secret); err == nil || !strings.Contains(err.Error(), "0x81000001") {
		t.Errorf("without a persistent key: %v", err)
	}
	owner := tpm2.AuthHandle{Handle: tpm2.TPMRHOwner, Auth: tpm2.PasswordAuth(password)}
	root, err := tpm2.CreatePrimary{PrimaryHandle: owner, InPublic: tpm2.New2B(tpm2.RSASRKTemplate)}.Execute(admin)
	must(t, err)
	_, err = tpm2.EvictControl{
		Auth: owner, ObjectHandle: tpm2.NamedHandle{Handle: root.ObjectHandle, Name: root.Name}, PersistentHandle: 0x81000001,
	}.Execute(admin)
	must(t, err)
	wantUnseals(t, device, seal(t, device))
}

func TestTheSecretIsEncryptedOnTheBus(t *testing.T) {
	device, _ := administered(t)
	relayed := tpm.Device{Path: "relay.sock"}
	listener, err := net.Listen("unix", relayed.Path)
	must(t, err)
	upstream, err := net.Dial("unix", device.Path)
	must(t, err)
	var traffic bytes.Buffer
	forward := func(to io.Writer, from io.Reader) bool {
		message := make([]byte, 4096)
		n, err := from.Read(message)
		if err == nil {
			_, err = io.MultiWriter(&traffic, to).Write(message[:n])
		}
		return err == nil
	}
	var relay sync.WaitGroup
	relay.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			for forward(upstream, conn) {
				forward(conn, upstream)
			}
			_ = conn.Close()
		}
	})
	blob := seal(t, relayed)
	wantUnseals(t, relayed, blob)
	must(t, errors.Join(listener.Close(), upstream.Close()))
	relay.Wait()
	if bytes.Count(traffic.Bytes(), blob[len(blob)-32:]) != 2 || bytes.Contains(traffic.Bytes(), secret) {
		t.Error("the traffic must contain the sealed object twice, and never the secret")
	}
}

func TestOnlyDevicesAndSocketsAreOpened(t *testing.T) {
	device := tpm.Device{Path: filepath.Join(t.TempDir(), "file")}
	if err := device.Ping(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing path: %v", err)
	}
	must(t, os.WriteFile(device.Path, nil, 0o600))
	if err := device.Ping(); err == nil || !strings.Contains(err.Error(), "neither a character device") {
		t.Errorf("a regular file: %v", err)
	}
}
