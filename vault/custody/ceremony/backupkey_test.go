package ceremony_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

func backupKey(t *testing.T, secret ceremony.Secret, cluster string, generation uint32) *ceremony.BackupIdentity {
	t.Helper()
	key, err := ceremony.BackupKey(secret, cluster, generation, false)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// TestBackupKey: the same master leads to the same key, which opens what was encrypted to its public half; any other secret, cluster or generation leads to another.
func TestBackupKey(t *testing.T) {
	secret := newSecret(t)
	key := backupKey(t, secret, "c1", 1)
	var file bytes.Buffer
	w, err := age.Encrypt(&file, key.Recipient())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(w, "state"); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r, err := age.Decrypt(bytes.NewReader(file.Bytes()), backupKey(t, secret, "c1", 1))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(r); err != nil || string(text) != "state" {
		t.Errorf("it opens as %q, %v", text, err)
	}
	for name, other := range map[string]*ceremony.BackupIdentity{
		"secret": backupKey(t, newSecret(t), "c1", 1), "cluster": backupKey(t, secret, "c2", 1), "generation": backupKey(t, secret, "c1", 2),
	} {
		if _, err := age.Decrypt(bytes.NewReader(file.Bytes()), other); err == nil || bytes.Equal(other.Recipient(), key.Recipient()) {
			t.Errorf("the key of another %s opens it: %v", name, err)
		}
	}
}

func TestBackupKeyRefuses(t *testing.T) {
	secret := newSecret(t)
	for name, make := range map[string]func() (*ceremony.BackupIdentity, error){
		"secret":     func() (*ceremony.BackupIdentity, error) { return ceremony.BackupKey(secret[1:], "c1", 1, false) },
		"cluster":    func() (*ceremony.BackupIdentity, error) { return ceremony.BackupKey(secret, "", 1, false) },
		"generation": func() (*ceremony.BackupIdentity, error) { return ceremony.BackupKey(secret, "c1", 0, false) },
	} {
		if _, err := make(); !errors.Is(err, ceremony.ErrDeal) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := age.Encrypt(io.Discard, ceremony.BackupRecipient("no point")); !errors.Is(err, ceremony.ErrSeal) {
		t.Errorf("a public half that is none: %v", err)
	}
}

func TestBackupIdentityDoesNotPrint(t *testing.T) {
	key := backupKey(t, newSecret(t), "c1", 1)
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x"} {
		if text := fmt.Sprintf(verb, key); text != "[redacted]" {
			t.Errorf("%s prints %q", verb, text)
		}
	}
}
