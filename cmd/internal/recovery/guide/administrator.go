package guide

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// administrator is the person whom the custodians are to appoint.
type administrator struct {
	name, dir string
	local     bool   // the private key is generated in dir
	request   []byte // DER
	key       fsm.Fingerprint
	appointed bool
}

func newAdministrator(o Options) (*administrator, error) {
	a := &administrator{name: o.Admin, dir: filepath.Join(o.Dir, adminDir), local: o.AdminRequest == ""}
	switch {
	case !a.local:
		if err := a.read(o.AdminRequest); err != nil {
			return nil, invalid("--admin-request: " + err.Error())
		}
	case a.name == "" && o.Complete:
		return nil, nil
	case a.name == "":
		return nil, invalid("--admin NAME or --admin-request FILE is needed, because all administrators lose their role")
	}
	if err := fsm.ValidPersonName(a.name); err != nil { // it becomes a file's name
		return nil, invalid("the new administrator: " + err.Error())
	}
	return a, nil
}

func (a *administrator) file(suffix string) string { return filepath.Join(a.dir, a.name+suffix) }
func (a *administrator) caFile() string            { return filepath.Join(a.dir, datadir.AuthorityFile) }

func (a *administrator) read(path string) error {
	text, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil {
		return err
	}
	if a.request, err = textfile.Request(text); err != nil {
		return fmt.Errorf("%s is not a certificate request: %w", path, err)
	}
	r, err := pki.ParseRequest(a.request)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	a.name, a.key = r.Subject.CommonName, sha256.Sum256(r.RawSubjectPublicKeyInfo)
	return nil
}

// prepare generates the key, unless an earlier run did. Once a plan is published, a missing key was moved and is not replaced.
// The request lies beside the administrator's directory, so that they can take that away.
func (a *administrator) prepare(published bool) error {
	if err := os.MkdirAll(a.dir, 0o700); err != nil || !a.local {
		return err
	}
	path := filepath.Join(filepath.Dir(a.dir), a.name+".csr")
	if exists(path) && (published || exists(a.file(".key"))) {
		return a.read(path)
	}
	if err := wholefile.Vacant(a.file(".key")); err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: a.name}}, key)
	if err != nil {
		return err
	}
	if err := wholefile.Publish(path, asPEM("CERTIFICATE REQUEST", request)); err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	defer clear(der)
	text := asPEM("PRIVATE KEY", der)
	defer clear(text)
	if err := wholefile.Create(a.file(".key"), text, 0o600); err != nil {
		return err
	}
	return a.read(path)
}

// collect writes the certificate if the appointment is done, and otherwise returns who has signed it.
func (a *administrator) collect(report nodesocket.EpochReport) (signed []fsm.CustodianName, _ error) {
	for _, c := range report.Appointments {
		switch {
		case c.Key != a.key:
		case len(c.Certificate) > 0:
			a.appointed = true
			if err := wholefile.Publish(a.caFile(), asPEM("CERTIFICATE", report.Authority)); err != nil {
				return nil, err
			}
			return nil, wholefile.Publish(a.file(".crt"), asPEM("CERTIFICATE", c.Certificate))
		case len(c.Signed) > len(signed):
			signed = c.Signed
		}
	}
	return signed, nil
}

func asPEM(label string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})
}
