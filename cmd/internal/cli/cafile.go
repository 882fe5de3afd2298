package cli

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// KeepCA writes the certificate of the cluster's authority, also over that of a former one.
// What else is there is left alone: it may be what other programs trust.
func KeepCA(path string, text []byte) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // its folder may be read-only, or shared with other programs
		if there, _ := textfile.Read(path, textfile.MaxPEM); bytes.Contains(textfile.Text(there), text) { // also among others
			return nil
		}
	}
	err := wholefile.Create(path, text, 0o644)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	there, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil || bytes.Equal(there, text) {
		return err
	}
	if !sameCluster(there, text) {
		return fmt.Errorf("%s holds another cluster's CA certificate and is not overwritten; get this cluster's with: "+
			"conclave client-cert authority --out FILE", path)
	}
	return replaceCA(path, text)
}

// replaceCA keeps mode and owner: who could read the file goes on.
func replaceCA(path string, text []byte) error {
	err := wholefile.Update(path, text)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) {
		// The owner is another user, perhaps outside this user namespace. The certificate is public.
		return wholefile.Publish(path, text)
	}
	return err
}

// sameCluster: both are authorities of one cluster, and nobody else's.
func sameCluster(a, b []byte) bool {
	one, errOne := pki.ParseTrusted(a)
	two, errTwo := pki.ParseTrusted(b)
	if errOne != nil || errTwo != nil {
		return false
	}
	cluster, err := two.Cluster()
	return err == nil && !slices.ContainsFunc(one, func(c *x509.Certificate) bool {
		of, err := pki.Trusted{c}.Cluster()
		return err != nil || of != cluster
	})
}
