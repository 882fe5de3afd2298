package node

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// Credentials are the files that a client needs, and when the certificate ends. MadePIN: the file with the PIN of the node's token was made too.
type Credentials struct {
	CA, Certificate, Key string
	Until                time.Time
	MadePIN              bool
}

// Found founds a cluster and writes the first administrator's files to dir. Nothing is overwritten, and a refusal leaves no file
// of the administrator's behind.
func Found(cfg config.Config, dev bool, admin string, life time.Duration, dir string) (files Credentials, err error) {
	if err := MayFound(cfg); err != nil {
		return Credentials{}, err
	}
	made := false
	files, err = employ(admin, dir, func(key crypto.PublicKey, deliver func(*x509.Certificate, []byte) error) (err error) {
		if made, err = token.MakePIN(cfg); err != nil {
			return err
		}
		return Init(cfg, dev, admin, key, life, deliver)
	})
	files.MadePIN = made
	return files, err
}

// FoundAgain writes another administrator's files to dir, before the genesis.
func FoundAgain(cfg config.Config, admin string, life time.Duration, dir string) (Credentials, error) {
	return employ(admin, dir, func(key crypto.PublicKey, deliver func(*x509.Certificate, []byte) error) error {
		return Reissue(cfg, admin, key, life, deliver)
	})
}

// employ makes an administrator's key, and writes what certify delivers beside it.
func employ(admin, dir string, certify func(crypto.PublicKey, func(*x509.Certificate, []byte) error) error) (Credentials, error) {
	if err := fsm.ValidPersonName(admin); err != nil { // it becomes a file's name
		return Credentials{}, err
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Credentials{}, err
	}
	files := Credentials{CA: filepath.Join(dir, "ca.crt"), Certificate: filepath.Join(dir, admin+".crt"), Key: filepath.Join(dir, admin+".key")}
	if err := errors.Join(os.MkdirAll(dir, 0o700), files.absent()); err != nil {
		return files, err
	}
	key, err := newKey(files.Key)
	if err != nil {
		return files, err
	}
	err = certify(key, func(cert *x509.Certificate, ca []byte) error {
		files.Until = cert.NotAfter
		return errors.Join(writeNew(files.Certificate, "CERTIFICATE", cert.Raw, 0o644), writeNew(files.CA, "CERTIFICATE", ca, 0o644))
	})
	if err != nil {
		return files, errors.Join(err, files.remove())
	}
	return files, nil
}

func (c Credentials) all() []string { return []string{c.Key, c.Certificate, c.CA} }

// absent: what is there is of another cluster, or of a founding that was interrupted.
func (c Credentials) absent() error {
	for _, path := range c.all() {
		if err := wholefile.Vacant(path); err != nil {
			return fmt.Errorf("%w; nothing was overwritten: remove it if it is left over from a failed init, or give another folder", err)
		}
	}
	return nil
}

// remove takes back what belongs to no cluster. absent has said that nothing else can be meant.
func (c Credentials) remove() error {
	var errs []error
	for _, path := range c.all() {
		errs = append(errs, wholefile.Remove(path))
	}
	return errors.Join(errs...)
}

// newKey makes the administrator's key, in a file of its own.
func newKey(path string) (crypto.PublicKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return key.Public(), writeNew(path, "PRIVATE KEY", der, 0o600)
}

func writeNew(path, kind string, der []byte, mode os.FileMode) error {
	text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	defer clear(text)
	if err := wholefile.Create(path, text, mode); err != nil {
		return fmt.Errorf("%w; nothing was overwritten", err)
	}
	return nil
}
