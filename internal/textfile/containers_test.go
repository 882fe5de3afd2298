package textfile_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// made runs a script in a new folder, and returns a function that reads the files there.
func made(t *testing.T, program, script string) func(name string) []byte {
	t.Helper()
	testgate.NeedProgram(t, program)
	c := exec.Command("sh", "-ec", script)
	c.Dir = t.TempDir()
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return func(name string) []byte {
		file, err := os.ReadFile(filepath.Join(c.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
}

func saying(words string) textfile.Passphrase {
	return func() ([]byte, error) { return []byte(words), nil }
}

const chainScript = `N='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
	openssl req -x509 $N -keyout root.key -subj /CN=root -out root.pem
	openssl req -x509 $N -keyout ca.key -subj /CN=ca -CA root.pem -CAkey root.key -out ca.pem
	openssl req -x509 $N -keyout key -subj /CN=leaf -CA ca.pem -CAkey ca.key -out leaf.pem
	cat root.pem ca.pem >above; cat root.pem leaf.pem ca.pem >shuffled
`

func subjects(t *testing.T, file []byte) (text string) {
	t.Helper()
	all, err := textfile.Certificates(file)
	if err != nil {
		t.Error(err)
	}
	for _, c := range all {
		text += c.Subject.CommonName + " "
	}
	return text
}

func TestWhatOpenSSLPacks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	read := made(t, "openssl", chainScript+`P=pass:grün
		openssl crl2pkcs7 -nocrl -certfile shuffled -out p7.pem
		openssl pkcs7 -in p7.pem -outform der -out p7.der
		sed s/PKCS7/CERTIFICATE/ p7.pem >p7.label
		openssl cms -sign -in above -signer leaf.pem -inkey key -certfile above -nodetach -stream -outform der -out p7.ber
		X='openssl pkcs12 -export -inkey key -in leaf.pem -certfile above'
		$X -passout $P -out p12; $X -passout pass: -out p12.open
		$X -passout $P -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1 -out p12.old
		X="openssl pkcs8 -topk8 -in key -passout $P"
		$X -out p8.pem; $X -outform der -out p8.der; $X -scrypt -out p8.scrypt; $X -v2 des3 -v2prf hmacWithSHA1 -out p8.des
		$X -v1 PBE-SHA1-3DES -outform der -out p8.v1; $X -v2 aes128 -v2prf hmacWithSHA512 -out p8.sha512
		$X -v2 camellia256 -out p8.camellia
		openssl ec -in key -aes256 -passout $P -out rfc1423
		cp key ssh; chmod 600 ssh; ssh-keygen -q -p -a 1 -N grün -f ssh
		cat leaf.pem p8.pem >both`)
	for _, name := range []string{"p7.pem", "p7.der", "p7.label", "p7.ber", "p12.open"} {
		if got := subjects(t, read(name)); got != "leaf ca root " {
			t.Errorf("%s: %s", name, got)
		}
	}
	if got := subjects(t, read("both")); got != "leaf " {
		t.Errorf("beside an encrypted key: %s", got)
	}
	for _, name := range []string{"p12", "p12.old", "p8.pem", "p8.der", "p8.scrypt", "p8.des", "p8.sha512", "p8.v1", "rfc1423", "ssh"} {
		plain, err := textfile.Unpack(read(name), saying("grün"))
		if err == nil {
			_, err = textfile.KeyPair(read("leaf.pem"), plain)
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := textfile.Unpack(read(name), saying("blau")); !errors.Is(err, textfile.ErrPassphrase) {
			t.Errorf("%s with another passphrase: %v", name, err)
		}
		if _, err := textfile.PrivateKey(read(name)); !errors.Is(err, textfile.ErrLocked) {
			t.Errorf("%s without a passphrase: %v", name, err)
		}
	}
	if _, err := textfile.Unpack(read("p8.camellia"), saying("grün")); err == nil || !strings.Contains(err.Error(), "openssl pkey") {
		t.Errorf("an unsupported cipher: %v", err)
	}
	for _, name := range []string{"p7.der", "p12", "p8.der"} {
		if _, err := textfile.Unpack(read(name)[:100], saying("grün")); err == nil || errors.Is(err, textfile.ErrPassphrase) {
			t.Errorf("%s, cut off: %v", name, err)
		}
	}
}

// The libraries refuse a PKCS #12 file without a certificate, and any container of a key that crypto/x509 does not know.
func TestEveryContainerYieldsItsKeyUnchanged(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, algorithm := range []string{"RSA-PSS", "EC -pkeyopt ec_paramgen_curve:secp256k1", "EC -pkeyopt ec_paramgen_curve:P-256"} {
		read := made(t, "openssl", `P=pass:grün; openssl genpkey -out key -algorithm `+algorithm+`
			openssl req -x509 -key key -subj /CN=own -out own.pem; openssl pkcs8 -topk8 -nocrypt -in key -outform der -out want
			openssl pkcs8 -topk8 -in key -passout $P -out p8
			X='openssl pkcs12 -export -inkey key'; OLD='-keypbe PBE-SHA1-3DES -macalg sha1'
			$X -in own.pem -passout $P -out p12; $X -nocerts -passout $P -out bare; $X -nocerts -passout $P $OLD -out bare.old
			$X -nocerts -passout pass: -out open; $X -nocerts -passout pass: $OLD -out open.old; $X -nocerts -passout $P -keypbe NONE -out plain`)
		for _, name := range []string{"p8", "p12", "bare", "bare.old", "open", "open.old", "plain"} {
			plain, err := textfile.Unpack(read(name), saying("grün"))
			if blocks, _ := textfile.PEM(plain); err != nil || len(blocks) == 0 || !bytes.Equal(blocks[0].Bytes, read("want")) {
				t.Errorf("%s in %s: %v", algorithm, name, err)
			}
			if _, err := textfile.Unpack(read(name), saying("blau")); errors.Is(err, textfile.ErrPassphrase) == strings.HasPrefix(name, "open") {
				t.Errorf("%s in %s, with another passphrase: %v", algorithm, name, err)
			}
		}
		damaged := read("plain")
		damaged[len(damaged)/2] ^= 1
		if _, err := textfile.Unpack(damaged, saying("grün")); err == nil {
			t.Errorf("%s: a file with a wrong MAC was read", algorithm)
		}
	}
}

func TestWhatKeytoolPacks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	read := made(t, "keytool", chainScript+`
		keytool -genkeypair -keyalg EC -dname CN=java -keystore keys -storetype PKCS12 -storepass secret
		keytool -importcert -noprompt -file root.pem -keystore trust -storetype PKCS12 -storepass secret`)
	for name, want := range map[string]string{"keys": "java ", "trust": "root "} {
		plain, err := textfile.Unpack(read(name), saying("secret"))
		if got := subjects(t, plain); err != nil || got != want {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}

func TestRFC4716(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	read := made(t, "ssh-keygen", `ssh-keygen -q -t ecdsa -N '' -C '' -f id; ssh-keygen -e -f id.pub >ssh2`)
	text := strings.Replace(string(read("ssh2")), "Comment:", "x-long: one\\\ntwo\nComment:", 1)
	for _, file := range []string{text, wide(strings.ReplaceAll(text, "\n", "\r\n")), strings.ReplaceAll(text, "\n", "\r")} {
		if line, err := textfile.OpenSSHLine([]byte(file)); err != nil || !bytes.Equal(bytes.TrimSpace(line), bytes.TrimSpace(read("id.pub"))) {
			t.Errorf("%q: %s, %v", file, line, err)
		}
	}
	bad := map[string]string{"one key": text + text, "cut off": text[:100], "damaged": strings.Replace(text, "AAAA", "!", 1)}
	for want, file := range bad {
		if _, err := textfile.OpenSSHLine([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestJSONWebKeys(t *testing.T) {
	text := func(key jose.JSONWebKey) string {
		file, err := json.Marshal(key)
		if err != nil {
			t.Fatal(err)
		}
		return string(file)
	}
	key, errOne := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	other, errOther := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(errOne, errOther); err != nil {
		t.Fatal(err)
	}
	private := text(jose.JSONWebKey{Key: key})
	for _, file := range []string{private, wide(private), `{"keys": [` + private + `]}`} {
		if got, err := textfile.PrivateKey([]byte(file)); err != nil || !key.Equal(got) {
			t.Errorf("%v", err)
		}
	}
	block, err := textfile.One(textfile.CleanPEM([]byte(text(jose.JSONWebKey{Key: key.Public()}))))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := x509.ParsePKIXPublicKey(block.Bytes); err != nil || !key.PublicKey.Equal(got) {
		t.Errorf("the public key: %v", err)
	}
	other.PublicKey = key.PublicKey
	for file, want := range map[string]string{
		`{"keys": [` + private + "," + private + `]}`: "has 2 keys", private[:40]: "not valid JSON",
		text(jose.JSONWebKey{Key: other}):                  "match",
		`{"kty":"EC","crv":"secp256k1","x":"AA","y":"AA"}`: "unsupported key type",
	} {
		if _, err := textfile.Unpack([]byte(file), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func FuzzUnpackNeverPanics(f *testing.F) {
	f.Add([]byte(`{"kty":"oct","k":"AA"}`))
	f.Add([]byte("\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x00"))
	f.Add([]byte("---- BEGIN SSH2 PUBLIC KEY ----\na: \\\nb\nAAAA\n---- END SSH2 PUBLIC KEY ----"))
	f.Fuzz(func(t *testing.T, file []byte) {
		before := bytes.Clone(file)
		_, _ = textfile.Unpack(file, nil)
		_, _ = textfile.OpenSSHLine(file)
		_, _ = textfile.RevocationList(file)
		if !bytes.Equal(file, before) {
			t.Error("the file was changed")
		}
	})
}
