package objects

import (
	"bytes"
	"errors"
	"testing"
)

// FuzzDecryptInvertsEncrypt: any input is either refused with the one error, or is exactly the encryption of what it decrypts to.
func FuzzDecryptInvertsEncrypt(f *testing.F) {
	f.Add(true, []byte("sixteen bytes..."), make([]byte, 16))
	f.Add(true, []byte{}, make([]byte, 16))
	f.Add(false, []byte("text"), make([]byte, 12))
	f.Add(false, []byte("text"), []byte{})
	f.Fuzz(func(t *testing.T, cbc bool, data, iv []byte) {
		secret, m := make([]byte, 32), Message{Mode: GCM, Data: data, IV: iv}
		if cbc {
			m.Mode = CBC
		}
		if plain, err := m.decrypt(secret); err == nil {
			if again, _ := (Message{Mode: m.Mode, Data: plain, IV: iv}).encrypt(secret); !bytes.Equal(again, data) {
				t.Fatalf("%x was accepted, and its plaintext encrypts to %x", data, again)
			}
		} else if !errors.Is(err, ErrDecryption) {
			t.Fatal(err)
		}
		if m.checkIV() != nil {
			return
		}
		m.Data, _ = m.encrypt(secret)
		if plain, err := m.decrypt(secret); err != nil || !bytes.Equal(plain, data) {
			t.Fatalf("%x came back as %x: %v", data, plain, err)
		}
	})
}
