package textfile_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/textfile"
)

func TestKeyPairReadsOrNamesEachFormat(t *testing.T) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	text := func(label string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
	}
	for _, pair := range [][2]string{{string(cert), string(key)}, {"\ufeff" + text("CERTIFICATE", cert), wide(text("PRIVATE KEY", key))}} {
		if got, err := textfile.KeyPair([]byte(pair[0]), []byte(pair[1])); err != nil || !private.Equal(got.PrivateKey) {
			t.Errorf("%q: %v", pair[0], err)
		}
	}
	for want, file := range map[string]string{
		"a public key": text("PUBLIC KEY", nil), "ssh-keygen": text("OPENSSH PRIVATE KEY", nil), "JSON Web Key": `{"kty":"EC"}`,
		"openssl pkey": text("ENCRYPTED PRIVATE KEY", nil), "openssl pkcs12": "\x30\x82\x01\x00\x02\x01\x03\x30",
	} {
		if _, err := textfile.KeyPair(cert, []byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestSignaturesAreReadInEachEncoding(t *testing.T) {
	raw := bytes.Repeat([]byte{0xfb, 0xff}, 32)
	std := base64.StdEncoding.EncodeToString(raw)
	for _, file := range []string{string(raw), hex.EncodeToString(raw) + "\n", wide(std + "\r\n"), base64.RawURLEncoding.EncodeToString(raw)} {
		if got := textfile.Signature([]byte(file)); !bytes.Equal(got, raw) {
			t.Errorf("%q: %x", file, got)
		}
	}
}

func TestReadKeepsItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("four"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := textfile.Read(path, 4); err != nil || string(got) != "four" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := textfile.Read(path, 3); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Error(err)
	}
}
