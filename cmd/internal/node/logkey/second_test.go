package logkey

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func keyOfGeneration(t *testing.T, generation uint32, postQuantum bool) *ceremony.BackupIdentity {
	t.Helper()
	key, err := ceremony.BackupKey(bytes.Repeat([]byte{1}, ceremony.SecretSize), "cluster", generation, postQuantum)
	must(t, err)
	return key
}

func TestOnlyAPostQuantumDepositHasTheSecondSecret(t *testing.T) {
	s, dir := &Secret{Bytes: [32]byte{7}, Second: &[32]byte{8}}, t.TempDir()
	classical, hybrid := keyOfGeneration(t, 1, false), keyOfGeneration(t, 2, true)
	check := func(with *ceremony.BackupIdentity, want []byte, verdict error) {
		t.Helper()
		d, err := ReadDeposits(dir)
		must(t, err)
		got, err := d.Open(with)
		must(t, err)
		if err := d.Check(with.Recipient()); !bytes.Equal(got.Marshal(), want) || !errors.Is(err, verdict) {
			t.Errorf("the deposit has %x, and its check says %v; want %x and %v", got.Marshal(), err, want, verdict)
		}
	}
	must(t, s.Deposit(dir, classical.Recipient()))
	check(classical, s.Bytes[:], nil)
	must(t, s.Deposit(dir, hybrid.Recipient()))
	must(t, s.Deposit(dir, classical.Recipient())) // as a node does that replays its log
	check(classical, s.Bytes[:], ErrClassical)
	check(hybrid, s.Marshal(), nil)
	if err := new(Secret).Deposit(dir, hybrid.Recipient()); !errors.Is(err, hsm.ErrNoSeed) {
		t.Errorf("a deposit without the second secret: %v", err)
	}
}

func TestAFileHasAsManySecretsAsItsFormatSays(t *testing.T) {
	for _, s := range []*Secret{{Bytes: [32]byte{7}}, {Bytes: [32]byte{7}, Second: &[32]byte{8}}} {
		path := filepath.Join(t.TempDir(), "key")
		must(t, s.Save(path))
		if got, err := Load(path); err != nil || !bytes.Equal(got.Marshal(), s.Marshal()) {
			t.Errorf("the key does not come back: %v", err)
		}
	}
	for _, text := range []string{"", prefix + strings.Repeat("ab", 64), prefixOfTwo + strings.Repeat("ab", 32)} {
		if _, ok := parse([]byte(text)); ok {
			t.Errorf("%q is accepted", text)
		}
	}
}

// The fixtures are never regenerated. They pin the labels under the seed, the key file, the deposit, and a record of each secret.
func TestStoredFormatsOpen(t *testing.T) {
	fixture := func(name string) []byte {
		content, err := os.ReadFile(filepath.Join("testdata", name))
		must(t, err)
		return content
	}
	private := func(name string) string {
		path := filepath.Join(t.TempDir(), name)
		must(t, os.WriteFile(path, fixture(name), 0o600))
		return path
	}
	token, err := soft.Open(private("token.keystore"), []byte("123456"), soft.Options{})
	must(t, err)
	defer func() { must(t, token.Close()) }()
	derived, err := Of(token, true)
	must(t, err)
	loaded, err := Load(private("format-2.log-key"))
	must(t, err)
	deposits, err := ReadDeposits("testdata")
	must(t, err)
	deposited, err := deposits.Open(keyOfGeneration(t, 2, true))
	must(t, err)
	for source, s := range map[string]*Secret{"token": derived, "file": loaded, "deposit": deposited} {
		for _, name := range []string{"first.record", "second.record"} {
			if text, err := s.Key().Open(nil, fixture(name), nil); err != nil || string(text) != name {
				t.Errorf("%s with the key of the %s: %q, %v", name, source, text, err)
			}
		}
	}
	if _, err := datakey.New(derived.Bytes).Open(nil, fixture("second.record"), nil); !errors.Is(err, datakey.ErrIncomplete) {
		t.Errorf("with only the first secret: %v", err)
	}
}
