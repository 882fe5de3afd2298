package keys

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp/armor"

	"github.com/conclave-vault/conclave/internal/pgpcert"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// text ends in the longest line that is signed in clear.
var text = "Origin: Example\n- a dash\n-----BEGIN PGP SIGNATURE-----\nSuite: stable\n" + strings.Repeat("-", 19994) + "\n"

var created = time.Unix(1_700_000_000, 5e8)

func newKey(t *testing.T, bits int) openPGPKey {
	t.Helper()
	private, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		t.Fatal(err)
	}
	return openPGPKey{Public: &private.PublicKey, Created: created, Sign: func(digest []byte) ([]byte, error) {
		return rsa.SignPKCS1v15(nil, private, crypto.SHA256, digest)
	}}
}

var forms = map[string]func(openPGPKey, time.Time) ([]byte, error){
	"key":      func(k openPGPKey, _ time.Time) ([]byte, error) { return k.Export("Example <release@example.com>") },
	"detached": func(k openPGPKey, at time.Time) ([]byte, error) { return k.Detached(strings.NewReader(text), at) },
	"binary":   func(k openPGPKey, at time.Time) ([]byte, error) { return k.Binary(strings.NewReader(text), at) },
	"clear":    func(k openPGPKey, at time.Time) ([]byte, error) { return k.Clear([]byte(text), at) },
}

// TestGpgvAccepts signatures of three lengths, so with every padding of base64. Each is the same when it is made again.
func TestGpgvAccepts(t *testing.T) {
	testgate.NeedProgram(t, "gpgv")
	for _, bits := range []int{2048, 2056, 2064} {
		k, dir := newKey(t, bits), t.TempDir()
		files := map[string][]byte{"text": []byte(text), "other": []byte(text + "x")}
		for name, form := range forms {
			first, err := form(k, created.Truncate(time.Second))
			if again, _ := form(k, created); err != nil || !bytes.Equal(first, again) {
				t.Fatalf("%s: %v\n%s\nand then\n%s", name, err, first, again)
			}
			files[name] = first
		}
		block, err := armor.Decode(bytes.NewReader(files["key"]))
		var ring bytes.Buffer
		if err == nil {
			_, err = ring.ReadFrom(block.Body)
		}
		files["ring"], files["changed"] = ring.Bytes(), bytes.Replace(files["clear"], []byte("stable"), []byte("sid"), 1)
		for name, data := range files {
			if err := errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		for args, want := range map[string]string{
			"detached text": "VALIDSIG " + k.Fingerprint(), "detached other": "BADSIG", "--output - clear": text, "changed": "BADSIG",
			"binary text": "VALIDSIG " + k.Fingerprint(), "binary other": "BADSIG",
		} {
			gpgv := exec.Command("gpgv", strings.Fields("--homedir . --status-fd 2 --keyring ./ring "+args)...)
			gpgv.Dir = dir
			if out, err := gpgv.CombinedOutput(); (err != nil) != (want == "BADSIG") || !strings.Contains(string(out), want) {
				t.Errorf("%d bits, gpgv %s: %v\n%s", bits, args, err, out)
			}
		}
	}
}

// Nodes accept only pgpcert's message, so an upgrade of the library must not change what it signs.
func TestTheLibrarySignsTheMessageThatNodesBuild(t *testing.T) {
	k := newKey(t, 2048)
	k.Sign = func(digest []byte) ([]byte, error) {
		if want := sha256.Sum256(pgpcert.Message(k.Public, k.Created, "Example")); !bytes.Equal(digest, want[:]) {
			t.Errorf("the library signs %x, and a node %x", digest, want)
		}
		return nil, errDryRun
	}
	if _, err := k.Export("Example"); !errors.Is(err, errDryRun) {
		t.Fatal(err)
	}
}

func TestWhatGpgvMisreadsIsNotSignedInClear(t *testing.T) {
	k := newKey(t, 2048)
	k.Sign = func([]byte) ([]byte, error) { return nil, errors.New("it was asked to sign") }
	for _, bad := range []string{"a\x00 \n", "a\nb\x00", strings.Repeat("-", 19997) + "\n", "a\n" + strings.Repeat("x", 30000)} {
		if _, err := k.Clear([]byte(bad), created); !errors.Is(err, errNoText) {
			t.Errorf("%.10q: %v", bad, err)
		}
	}
}

func TestNothingComesOfAFailure(t *testing.T) {
	k, refused := newKey(t, 2048), errors.New("refused")
	for name, form := range forms {
		if _, err := form(k, created.Add(-time.Second)); name != "key" && !errors.Is(err, errEarly) {
			t.Errorf("%s, before the key: %v", name, err)
		}
		k := k
		k.Sign = func([]byte) ([]byte, error) { return nil, refused }
		if out, err := form(k, created); out != nil || !errors.Is(err, refused) {
			t.Errorf("%s, refused: %v\n%s", name, err, out)
		}
		k.Sign = func([]byte) ([]byte, error) { return make([]byte, 256), nil }
		if out, err := form(k, created); out != nil || err == nil {
			t.Errorf("%s, with a wrong signature: %v\n%s", name, err, out)
		}
	}
}
