package soft_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/soft"
)

func TestTheSeedOutlivesTheProcess(t *testing.T) {
	token, path := create(t, cheap())
	closed(t, token)
	hsmtest.RunSeed(t, func() (hsm.Token, error) { return soft.Open(path, pin, soft.Options{}) })
}

// Release 0.3 reads formats 1 and 2, and calls any higher one newer.
func TestOnlyASeedRaisesTheFormat(t *testing.T) {
	for before, opt := range map[uint16]soft.Options{1: cheap(), 2: sealedBy(deviceA)} {
		token, path := create(t, opt)
		hasFormat := func(want uint16) {
			t.Helper()
			if got := binary.BigEndian.Uint16(keystoreBytes(t, path)[8:]); got != want {
				t.Errorf("format %d, want %d", got, want)
			}
		}
		wantError(t, token.Storage().BeginStorageEpoch(t.Context(), 2), nil)
		hasFormat(before)
		wantError(t, token.MakeSeed(false), nil)
		hasFormat(before + 2)
		next := []byte("the next PIN")
		wantError(t, token.ChangePIN(t.Context(), pin, next), nil)
		hasFormat(before + 2)
		wantError(t, openCopy(t, keystoreBytes(t, path), next, opt), nil)
	}
}

// The fixtures hold a seed of 32 bytes 0x5e, which is original in format 3. They are never regenerated.
func TestStoredSeedsOpen(t *testing.T) {
	mac := hmac.New(sha256.New, bytes.Repeat([]byte{0x5e}, 32))
	mac.Write([]byte("label"))
	for name, original := range map[string]bool{"seed-format-3": true, "seed-format-4": false} {
		path := filepath.Join(t.TempDir(), "token")
		wantError(t, os.WriteFile(path, keystoreBytes(t, "testdata/"+name+".keystore"), 0o600), nil)
		token, err := soft.Open(path, pin, sealedBy(deviceA))
		wantError(t, err, nil)
		if got, err := token.FromSeed("label"); err != nil || !bytes.Equal(got, mac.Sum(nil)) {
			t.Errorf("%s derives %x, %v", name, got, err)
		}
		if got, err := token.SeedIsOriginal(); err != nil || got != original {
			t.Errorf("%s: original is %v, %v", name, got, err)
		}
		closed(t, token)
	}
}
