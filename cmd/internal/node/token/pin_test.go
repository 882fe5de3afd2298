package token_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
)

const oldPIN, newPIN = "a pin of some length", "another one of some length"

// made has a token, and its PIN file beside the data folder.
func made(t *testing.T) config.Config {
	t.Helper()
	cfg := configuration(t)
	tok, err := token.OpenOrCreate(cfg, quiet)
	if err == nil {
		err = tok.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func change(t *testing.T, cfg config.Config, running token.PINChanger, pin string) error {
	t.Helper()
	return token.ChangePIN(t.Context(), cfg, running, func() ([]byte, error) { return []byte(pin), nil }, false, quiet)
}

// holds checks which PIN the configuration leads to, that it opens the token, and that nothing else is left.
func holds(t *testing.T, cfg config.Config, pin string) {
	t.Helper()
	tok, err := token.Open(cfg, quiet)
	if err != nil {
		t.Errorf("the next start: %v", err)
		return
	}
	if err := tok.Close(); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(cfg.HSM.PIN.File); err != nil || string(text) != pin+"\n" {
		t.Errorf("the file holds %q, %v; want %q", text, err, pin)
	}
	if _, err := os.Lstat(token.Next(cfg.HSM.PIN.File)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the new PIN is still beside the file: %v", err)
	}
}

func TestChangePIN(t *testing.T) {
	if err := change(t, configuration(t), nil, newPIN); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "no token yet") {
		t.Errorf("without a token: %v", err)
	}
	cfg := made(t)
	if err := change(t, cfg, nil, "Password2024!"); !errors.Is(err, strength.ErrWeak) {
		t.Errorf("a common PIN: %v", err)
	}
	holds(t, cfg, oldPIN)
	for range 2 { // the second time it has it already
		if err := change(t, cfg, nil, newPIN); err != nil {
			t.Fatal(err)
		}
		holds(t, cfg, newPIN)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func closeOpened(opened token.Token, err error) error {
	if err != nil {
		return err
	}
	return opened.Close()
}

func TestOnlyANewPINIsRefusedInBigEndianUTF16(t *testing.T) {
	wide := "\xfe\xff" + string(textfile.EncodeLike([]byte("\xfe\xff"), []byte(newPIN)))
	wantRefused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, hsm.ErrInput) || !strings.Contains(err.Error(), "big-endian UTF-16") {
			t.Errorf("%s: %v", what, err)
		}
	}
	cfg := made(t)
	wantRefused("a change", change(t, cfg, nil, wide))
	holds(t, cfg, oldPIN)

	cfg = configuration(t)
	noError(t, os.WriteFile(cfg.HSM.PIN.File, []byte(wide+"\n"), 0o600))
	wantRefused("a new embedded token", closeOpened(token.OpenOrCreate(cfg, quiet)))
	device := cfg
	device.HSM.Type = config.PKCS11Type
	_, err := token.Initialize(device, []byte("officer"), quiet)
	wantRefused("a device's user", err)
	device.HSM.PIN = configuration(t).HSM.PIN
	_, err = token.Initialize(device, []byte(wide), quiet)
	wantRefused("a device's officer", err)

	noError(t, closeOpened(token.OpenForServer(cfg, true, quiet)))
	noError(t, closeOpened(token.OpenOrCreate(cfg, quiet)))
	noError(t, closeOpened(token.Open(cfg, quiet)))
	noError(t, change(t, cfg, nil, newPIN))
	holds(t, cfg, newPIN)
}

func TestABinaryPINThatBeginsLikeAMarkIsReadBack(t *testing.T) {
	for _, pin := range []string{"\xff\xfe" + newPIN + "!", "\ufeff" + newPIN} {
		cfg := made(t)
		noError(t, change(t, cfg, nil, pin))
		if err := closeOpened(token.Open(cfg, quiet)); err != nil {
			t.Errorf("%q: %v", pin, err)
		}
	}
}

// errKilled is what a program that is killed tells nobody.
var errKilled = errors.New("killed")

// dying is the token of a running node that is killed, with the program that changes the PIN, before or after it has taken a new one; or refuses it.
type dying struct {
	token.Token
	next    string // the file in which the new PIN must be by then
	taken   bool
	refuses error
}

func (d dying) ChangePIN(ctx context.Context, old, next []byte) error {
	if string(old) == string(next) {
		return d.Token.ChangePIN(ctx, old, next)
	}
	if text, err := os.ReadFile(d.next); err != nil || string(text) != string(next)+"\n" {
		return errors.New("the new PIN is on no disk when the token takes it")
	}
	if d.refuses != nil {
		return d.refuses
	}
	if d.taken {
		if err := d.Token.ChangePIN(ctx, old, next); err != nil {
			return err
		}
	}
	return errKilled
}

// interrupted changes the PIN by a running node that dies, and gives the error.
func interrupted(t *testing.T, cfg config.Config, d dying) error {
	t.Helper()
	tok, err := token.Open(cfg, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer tok.Close()
	d.Token, d.next = tok, token.Next(cfg.HSM.PIN.File)
	return change(t, cfg, d, newPIN)
}

// TestAnInterruptedChange: wherever it ended, the next start opens the token, and so does the next change; who only looks does not guess.
func TestAnInterruptedChange(t *testing.T) {
	for name, c := range map[string]struct {
		taken bool
		pin   string
	}{"before the token took it": {false, oldPIN}, "after the token took it": {true, newPIN}} {
		t.Run(name, func(t *testing.T) {
			cfg := made(t)
			interrupt := func() {
				t.Helper()
				if err := interrupted(t, cfg, dying{taken: c.taken}); !errors.Is(err, errKilled) || !strings.Contains(err.Error(), "determine which") {
					t.Fatalf("interrupted: %v", err)
				}
			}
			interrupt()
			if _, err := token.Look(cfg, false); !errors.Is(err, token.ErrInterrupted) {
				t.Errorf("looking: %v", err)
			}
			holds(t, cfg, c.pin)
			if err := change(t, cfg, nil, oldPIN); err != nil {
				t.Fatal(err)
			}
			interrupt()
			if err := change(t, cfg, nil, newPIN); err != nil {
				t.Errorf("the same again: %v", err)
			}
			holds(t, cfg, newPIN)
		})
	}
}

// TestARefusedPIN leaves nothing behind.
func TestARefusedPIN(t *testing.T) {
	cfg := made(t)
	if err := interrupted(t, cfg, dying{refuses: hsm.ErrInput}); !errors.Is(err, hsm.ErrInput) {
		t.Errorf("refused: %v", err)
	}
	holds(t, cfg, oldPIN)
}

// TestTokenOnly leaves the file alone, which a secrets mount provides.
func TestTokenOnly(t *testing.T) {
	cfg := made(t)
	choose := func() ([]byte, error) { return []byte(newPIN), nil }
	if err := token.ChangePIN(t.Context(), cfg, nil, choose, true, quiet); err != nil {
		t.Fatal(err)
	}
	if _, err := token.Open(cfg, quiet); !errors.Is(err, hsm.ErrPIN) {
		t.Errorf("with the file from before: %v", err)
	}
	if err := os.WriteFile(cfg.HSM.PIN.File, []byte(newPIN+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	holds(t, cfg, newPIN)
}

// TestMakePIN: a random one, where there is neither a PIN nor a token that had one.
func TestMakePIN(t *testing.T) {
	cfg := configuration(t)
	makes := func(want bool) {
		t.Helper()
		if got, err := token.MakePIN(cfg); got != want || err != nil {
			t.Errorf("made: %v, %v; want %v", got, err, want)
		}
	}
	makes(false)
	if err := os.Remove(cfg.HSM.PIN.File); err != nil {
		t.Fatal(err)
	}
	makes(true)
	info, err := os.Stat(cfg.HSM.PIN.File)
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	pin, err := cfg.HSM.PIN.Read()
	if err != nil || len(pin)*5 < 256 {
		t.Errorf("%d letters, %v", len(pin), err)
	}
	tok, err := token.OpenOrCreate(cfg, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(tok.Close(), os.Remove(cfg.HSM.PIN.File)); err != nil {
		t.Fatal(err)
	}
	makes(false) // it would open nothing
	cfg.HSM.PIN.File = filepath.Join(t.TempDir(), "none", "pin")
	cfg.DataDir = t.TempDir()
	if made, err := token.MakePIN(cfg); made || !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "create its directory") {
		t.Errorf("without a folder: %v, %v", made, err)
	}
}

// TestACommonPINMakesNoToken, and opens one that has it.
func TestACommonPINMakesNoToken(t *testing.T) {
	cfg := configuration(t)
	if err := os.WriteFile(cfg.HSM.PIN.File, []byte("123456789012\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := token.OpenOrCreate(cfg, quiet); !errors.Is(err, strength.ErrWeak) || !strings.Contains(err.Error(), "with a random PIN") {
		t.Errorf("a common PIN: %v", err)
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, token.SoftFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a token was made: %v", err)
	}
}

func TestNoPINIsInventedInMemoryForATokenOnADisk(t *testing.T) {
	memory, err := os.MkdirTemp("/dev/shm", "conclave-test-")
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(memory) })
	cfg := configuration(t)
	if !system.InMemory(memory) || system.InMemory(filepath.Dir(cfg.DataDir)) {
		t.Skip("the test needs /dev/shm in memory, and its temporary files on a disk")
	}
	cfg.HSM.PIN.File = filepath.Join(memory, "pin")
	if made, err := token.MakePIN(cfg); made || err == nil || !strings.Contains(err.Error(), "next reboot") {
		t.Fatalf("made: %t, %v", made, err)
	}
	if made, err := token.MakePINAtStart(cfg); !made || err != nil {
		t.Fatalf("at a node's first start: %t, %v", made, err)
	}
	if made, err := token.MakePIN(cfg); made || err != nil {
		t.Errorf("a PIN that is there: %t, %v", made, err)
	}
	cfg.DataDir, cfg.HSM.PIN.File = filepath.Join(memory, "new", "data"), filepath.Join(memory, "other")
	if made, err := token.MakePIN(cfg); !made || err != nil {
		t.Errorf("with the data in memory too: %t, %v", made, err)
	}
}
