package logkey

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func backupKey(t testing.TB, generation uint32) *ceremony.BackupIdentity {
	key, err := ceremony.BackupKey(bytes.Repeat([]byte{1}, ceremony.SecretSize), "cluster", generation, false)
	must(t, err)
	return key
}

func TestATokenHasOneKey(t *testing.T) {
	of := func(exchange *ecdh.PrivateKey) [32]byte {
		first, err := fromExchange(exchange)
		must(t, err)
		return [32]byte(first)
	}
	a, err := ecdh.P256().GenerateKey(rand.Reader)
	must(t, err)
	b, err := ecdh.P256().GenerateKey(rand.Reader)
	must(t, err)
	if first := of(a); first != of(a) || first == of(b) {
		t.Error("the key does not depend on exactly the token")
	}
}

func TestAKeyInAFile(t *testing.T) {
	s, path := &Secret{Bytes: [32]byte{171, 205}}, filepath.Join(t.TempDir(), "key")
	must(t, s.Save(path))
	if got, err := Load(path); err != nil || got.Bytes != s.Bytes || s.Save(path) == nil {
		t.Errorf("it does not come back, or is written over: %v", err)
	}
	if printed := fmt.Sprintf("%v %+v %#v %x", s, *s, s, s); strings.Contains(printed, "171") || strings.Contains(printed, "abcd") {
		t.Errorf("printed: %s", printed)
	}
	must(t, os.WriteFile(path, []byte(prefix+"abcd"), 0o600))
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), "conclave log-key") {
		t.Errorf("a file that is cut: %v", err)
	}
}

// TestDepositsOutliveAMaster, because its backups do.
func TestDepositsOutliveAMaster(t *testing.T) {
	s, dir := &Secret{Bytes: [32]byte{7}}, t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, DepositFile), []byte("damaged"), 0o600))
	for _, generation := range []uint32{1, 2, 2} {
		must(t, s.Deposit(dir, backupKey(t, generation).Recipient()))
	}
	d, err := ReadDeposits(dir)
	if must(t, err); len(d.all) != 2 {
		t.Errorf("%d deposits", len(d.all))
	}
	for generation := range uint32(2) {
		if got, err := d.Open(backupKey(t, generation+1)); err != nil || got.Bytes != s.Bytes {
			t.Errorf("generation %d: %v", generation+1, err)
		}
	}
	if _, err := d.Open(backupKey(t, 3)); !errors.Is(err, ErrNotDeposited) || d.Has(backupKey(t, 3).Recipient()) {
		t.Errorf("another master: %v", err)
	}
}

func FuzzFiles(f *testing.F) {
	with := backupKey(f, 1)
	f.Add([]byte(prefix + strings.Repeat("ab", 32)))
	f.Add([]byte(prefixOfTwo + strings.Repeat("ab", 64)))
	f.Add([]byte(`[{"to":"AA==","sealed":[{"Type":"conclave-backup","Body":"AA=="}]}]`))
	f.Add([]byte(`[{"sealed":[null]}]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if s, ok := parse(text); ok && s == nil {
			t.Error("no key, and no error")
		}
		if d, err := parseDeposits(text); err == nil {
			if _, err := d.Open(with); err == nil {
				t.Error("a deposit that nobody made opens")
			}
		}
	})
}
