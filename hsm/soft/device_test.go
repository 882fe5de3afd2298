package soft_test

import (
	"bytes"
	"crypto/subtle"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/hsm/softfile"
)

// xorDevice stands in for a device without authentication: with a wrong key, it returns wrong bytes.
type xorDevice struct {
	key       byte
	unsealErr error
}

func (d xorDevice) xor(b []byte) []byte {
	out := bytes.Repeat([]byte{d.key}, len(b))
	subtle.XORBytes(out, out, b)
	return out
}

func (d xorDevice) Seal(secret []byte) ([]byte, string, error) {
	return d.xor(secret), " test\x1b\ndevice", nil
}
func (d xorDevice) Unseal(blob []byte) ([]byte, error) { return d.xor(blob), d.unsealErr }

var deviceA, deviceB = xorDevice{key: 0xa}, xorDevice{key: 0xb}

func sealedBy(device soft.Device) soft.Options {
	opt := cheap()
	opt.Device = device
	return opt
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func keystoreBytes(t *testing.T, path string) []byte {
	t.Helper()
	file, err := os.ReadFile(path)
	wantError(t, err, nil)
	return file
}

// openCopy opens a keystore with the given content, and closes it again.
func openCopy(t *testing.T, file, pin []byte, opt soft.Options) error {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	wantError(t, os.WriteFile(path, file, 0o600), nil)
	token, err := soft.Open(path, pin, opt)
	if err == nil {
		closed(t, token)
	}
	return err
}

func TestASealedKeystoreNeedsThePINAndTheDevice(t *testing.T) {
	token, path := create(t, sealedBy(deviceA))
	const want = "conclave soft token, keystore sealed by test device"
	if model, err := soft.ReadKeystoreModel(path); err != nil || model != want || token.Info().Model != want || token.Info().HardwareSafe {
		t.Errorf("model %q, %v; info %+v", model, err, token.Info())
	}
	next := []byte("the next PIN")
	wantError(t, token.ChangePIN(t.Context(), pin, next), nil)
	file := keystoreBytes(t, path)
	wantError(t, openCopy(t, file, next, sealedBy(deviceA)), nil)
	wantError(t, openCopy(t, file, pin, sealedBy(deviceA)), hsm.ErrPIN)
	for _, device := range []soft.Device{nil, deviceB, xorDevice{unsealErr: errors.Join(fs.ErrNotExist, hsm.ErrPIN)}} {
		err := openCopy(t, file, next, sealedBy(device))
		if !errors.Is(err, softfile.ErrSealingDevice) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, hsm.ErrPIN) {
			t.Errorf("with the device %v: %v", device, err)
		}
	}
}

// The fixture was written by Create with deviceA, and is never regenerated. It pins format 2 and the derivation of its key.
func TestAStoredSealedKeystoreOpens(t *testing.T) {
	file := keystoreBytes(t, "testdata/sealed-format-2.keystore")
	wantError(t, openCopy(t, file, pin, sealedBy(deviceA)), nil)
	const fixedHeader, deviceHeader = 41, 2 + len("test device") + 2 + 32 + 32
	for i := range deviceHeader {
		changed := bytes.Clone(file)
		changed[fixedHeader+i] ^= 1
		if openCopy(t, resum(changed), pin, sealedBy(deviceA)) == nil {
			t.Errorf("the keystore opens with byte %d of the device's header changed", i)
		}
	}
}

func TestSealingInPlaceKeepsTheContents(t *testing.T) {
	token, path := create(t, cheap())
	identity, kept := identityOf(t, token), hsm.Persistence{ClusterID: "c1", Generation: 1, UnsealedAt: 7}
	wantError(t, token.ImportMaster(t.Context(), testMaster(t, 1), &kept), nil)
	slots := token.Leaked()
	wantError(t, token.SealKeystore(t.Context(), pin, deviceA), nil)
	wantError(t, token.SealKeystore(t.Context(), pin, deviceB), nil)
	wantError(t, token.Storage().BeginStorageEpoch(t.Context(), 2), nil) // a later write keeps the seal
	if grown := token.Leaked() - slots; grown != 1 {
		t.Errorf("%d more secrets are in memory, want only the device's", grown)
	}
	closed(t, token)
	wantError(t, openCopy(t, keystoreBytes(t, path), pin, sealedBy(deviceA)), softfile.ErrSealingDevice)
	token, err := soft.Open(path, pin, sealedBy(deviceB))
	wantError(t, err, nil)
	defer closed(t, token)
	if got, err := token.RestoreMaster(t.Context()); err != nil || got != kept || !bytes.Equal(identityOf(t, token), identity) {
		t.Errorf("the master key or the identity changed: %+v, %v", got, err)
	}
}

// A crash leaves the old file with any part of the new one beside it, or the new file.
func TestEveryStateOfAnInterruptedSealingOpens(t *testing.T) {
	for _, previous := range []soft.Device{nil, deviceA} {
		token, path := create(t, sealedBy(previous))
		before := keystoreBytes(t, path)
		wantError(t, token.SealKeystore(t.Context(), pin, deviceB), nil)
		after := keystoreBytes(t, path)
		closed(t, token)
		for _, state := range [][2][]byte{{before, after[:len(after)/2]}, {before, after}, {after, nil}} {
			wantError(t, errors.Join(os.WriteFile(path, state[0], 0o600), os.WriteFile(path+".new", state[1], 0o600)), nil)
			token, err := soft.Open(path, pin, soft.Options{Device: deviceB, PreviousDevice: previous})
			wantError(t, err, nil)
			wantError(t, token.SealKeystore(t.Context(), pin, deviceB), nil)
			closed(t, token)
		}
	}
}

func TestAFailedSealingChangesNothing(t *testing.T) {
	token, path := create(t, cheap())
	before, info := keystoreBytes(t, path), token.Info()
	broken := xorDevice{unsealErr: errors.New("it only encrypts")}
	wantError(t, token.SealKeystore(t.Context(), []byte("a wrong PIN"), broken), hsm.ErrPIN)
	wantError(t, token.SealKeystore(t.Context(), pin, broken), softfile.ErrSealingDevice)
	wantError(t, os.MkdirAll(filepath.Join(path+".new", "obstacle"), 0o700), nil)
	wantError(t, token.SealKeystore(t.Context(), pin, deviceA), fs.ErrExist)
	_, err := token.Storage().StorageEpochs(t.Context())
	if err != nil || token.Info() != info || !bytes.Equal(keystoreBytes(t, path), before) {
		t.Errorf("the token has changed: %+v, %v", token.Info(), err)
	}

	_, err = soft.Create(path+"2", pin, sealedBy(broken))
	wantError(t, err, softfile.ErrSealingDevice)
	_, err = os.Stat(path + "2")
	wantError(t, err, fs.ErrNotExist)
}
