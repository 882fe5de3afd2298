package certpath_test

import (
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

// workshop is a folder in which openssl makes certificates.
type workshop struct {
	t   *testing.T
	dir string
}

func newWorkshop(t *testing.T) workshop {
	testgate.NeedProgram(t, "openssl")
	w := workshop{t, t.TempDir()}
	w.run("openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out leaf.key")
	return w
}

func (w workshop) try(script string) ([]byte, error) {
	c := exec.Command("sh", "-ec", script)
	c.Dir = w.dir
	return c.CombinedOutput()
}

func (w workshop) run(script string) {
	w.t.Helper()
	if out, err := w.try(script); err != nil {
		w.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (w workshop) read(name string) []*x509.Certificate {
	w.t.Helper()
	file, err := os.ReadFile(filepath.Join(w.dir, name))
	if err != nil {
		w.t.Fatal(err)
	}
	all, err := textfile.Certificates(file)
	if err != nil {
		w.t.Fatal(err)
	}
	return all
}

// verdicts issues a leaf under root.pem, and returns our error and whether openssl accepts it.
func (w workshop) verdicts(options string) (opensslAccepts bool, err error) {
	w.t.Helper()
	w.run("openssl req -x509 -key leaf.key -CA root.pem -CAkey root.key -addext basicConstraints=CA:FALSE -out leaf.pem " + options)
	_, refused := w.try("openssl verify -CAfile root.pem leaf.pem")
	_, err = certpath.Verify(w.read("leaf.pem"), w.read("root.pem"), time.Now(), x509.ExtKeyUsageAny)
	return refused == nil, err
}

func TestDirectoryConstraintsAgreeWithOpenSSL(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkshop(t)
	w.run(`printf '%s\n' '[x]' basicConstraints=CA:TRUE 'nameConstraints=critical,permitted;dirName:in,excluded;dirName:out' \
		'[in]' C=DE 'O=Example Works' '[out]' C=DE 'O=Example Works' OU=Board >cnf
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout root.key -subj /CN=Root \
		-config cnf -extensions x -out root.pem`)
	for subject, want := range map[string]string{
		"/C=DE/O=Example Works/CN=a": "", "/C=DE/O=EXAMPLE  works/CN=a": "", "/C=DE/O=Example Works/OU=Shop/OU=Board": "",
		"/C=DE/O=Example/CN=a": "not permitted", "/O=Example Works/C=DE": "not permitted", "/C=DE": "not permitted",
		"/C=DE/O=Example Works+CN=a": "not permitted", "/C=DE/O=Example Works/OU=board/CN=a": "excluded",
	} {
		accepts, err := w.verdicts("-subj '" + subject + "'")
		if accepts != (want == "") || (err == nil) != accepts || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q; openssl accepts it: %t", subject, err, want, accepts)
		}
	}
}

func TestConstraintsOnOtherNames(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkshop(t)
	const upn = "otherName:1.3.6.1.4.1.311.20.2.3;UTF8:"
	w.run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout root.key -subj /CN=Root -out root.pem \
		-addext 'nameConstraints=critical,permitted;` + upn + `@example.com,permitted;` + upn + `.example.com,permitted;RID:1.2.3'`)
	for name, want := range map[string]string{
		upn + "a@EXAMPLE.com": "", upn + "a@eu.example.com": "", "DNS:example.org": "", "otherName:1.2.3;UTF8:a": "",
		upn + "a@notexample.com": "not permitted", "RID:1.2.3": "cannot be checked",
	} {
		_, err := w.verdicts("-subj /CN=a -addext 'subjectAltName=" + name + "'")
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	if _, err := w.verdicts("-subj /CN=a -addext 1.2.3.4=critical,ASN1:NULL"); err == nil || !strings.Contains(err.Error(), "1.2.3.4") {
		t.Errorf("an unknown critical extension: %v", err)
	}
}

func TestPSS(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkshop(t)
	const pss = "-subj /CN=a -sigopt rsa_padding_mode:pss "
	for _, key := range []string{"rsa", "rsa-pss"} {
		root := "openssl req -x509 -newkey " + key + " -pkeyopt rsa_keygen_bits:2048 -nodes -subj /CN=Root "
		w.run(root + "-keyout root.key -out root.pem; " + root + "-keyout twin.key -out twin.pem")
		if _, err := w.verdicts(pss + "-sigopt rsa_mgf1_md:sha1"); !errors.Is(err, certpath.ErrUnchecked) {
			t.Errorf("%s, another hash for the mask: %v", key, err)
		}
		for _, options := range []string{"-sigopt rsa_pss_saltlen:digest", "-sigopt rsa_pss_saltlen:20", "-sha512 -sigopt rsa_pss_saltlen:max"} {
			if accepts, err := w.verdicts(pss + options); err != nil || !accepts {
				t.Errorf("%s, %s: %v; openssl accepts it: %t", key, options, err, accepts)
			}
			leaf := w.read("leaf.pem")
			if _, err := certpath.Verify(leaf, w.read("twin.pem"), time.Now(), x509.ExtKeyUsageAny); err == nil {
				t.Errorf("%s, %s: accepted under another key with the same name", key, options)
			}
			presented := append(leaf, w.read("root.pem")...)
			if _, err := certpath.Verify(presented, w.read("twin.pem"), time.Now(), x509.ExtKeyUsageAny); err == nil {
				t.Errorf("%s, %s: accepted with a root that it brings itself", key, options)
			}
			if _, err := certpath.Verify(leaf, w.read("root.pem"), time.Now().AddDate(1, 0, 0), x509.ExtKeyUsageAny); err == nil {
				t.Errorf("%s, %s: accepted after its expiry", key, options)
			}
		}
	}
}
