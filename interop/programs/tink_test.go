package programs

import (
	"bytes"
	"crypto/rand"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/vault/api"
	"github.com/tink-crypto/tink-go-hcvault/v2/integration/hcvault"
	"github.com/tink-crypto/tink-go/v2/keyset"
	"github.com/tink-crypto/tink-go/v2/streamingaead"
	"github.com/tink-crypto/tink-go/v2/tink"

	"github.com/conclave-vault/conclave/interop/rig"
)

// The page shows the next two functions. A test in cmd/manual compares them.

func sealFile(kek tink.AEAD, keys, out io.Writer) (io.WriteCloser, error) {
	template := streamingaead.AES256GCMHKDF1MBKeyTemplate()
	handle, err := keyset.NewHandle(template)
	if err != nil {
		return nil, err
	}
	if err := handle.Write(keyset.NewBinaryWriter(keys), kek); err != nil {
		return nil, err
	}
	stream, err := streamingaead.New(handle)
	if err != nil {
		return nil, err
	}
	return stream.NewEncryptingWriter(out, nil)
}

func openFile(kek tink.AEAD, keys, in io.Reader) (io.Reader, error) {
	handle, err := keyset.Read(keyset.NewBinaryReader(keys), kek)
	if err != nil {
		return nil, err
	}
	stream, err := streamingaead.New(handle)
	if err != nil {
		return nil, err
	}
	return stream.NewDecryptingReader(in, nil)
}

// checkTink encrypts a large file through the page's agent, and decrypts it after a rotation, but not during a suspension.
func checkTink(t *testing.T, c *rig.Cluster, agent string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	vault, err := api.NewClient(&api.Config{Address: agent})
	must(err)
	vault.SetToken(strings.TrimSpace(c.Run(t, "cat "+filepath.Join(c.Dir, "agent.token"))))
	kek, err := hcvault.NewAEAD("/shop/keys/orders", vault.Logical())
	must(err)

	plaintext := bytes.Repeat([]byte(rand.Text()), 1<<20)
	var keys, sealed bytes.Buffer
	w, err := sealFile(kek, &keys, &sealed)
	must(err)
	_, err = w.Write(plaintext)
	must(err)
	must(w.Close())
	open := func(file []byte) ([]byte, error) {
		r, err := openFile(kek, bytes.NewReader(keys.Bytes()), bytes.NewReader(file))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	}

	c.Run(t, "conclave key rotate shop/orders")
	if got, err := open(sealed.Bytes()); err != nil || !bytes.Equal(got, plaintext) {
		t.Errorf("Tink decrypts %d of %d bytes: %v", len(got), len(plaintext), err)
	}
	if _, err := open(sealed.Bytes()[:sealed.Len()/2]); err == nil {
		t.Error("Tink decrypts half of the file without an error")
	}
	c.Run(t, "conclave key suspend shop/orders --reason drill")
	if _, err := open(sealed.Bytes()); err == nil || !strings.Contains(err.Error(), "suspended") {
		t.Errorf("with a suspended key, Tink says: %v", err)
	}
	c.Run(t, "conclave key resume shop/orders --reason over")
}
