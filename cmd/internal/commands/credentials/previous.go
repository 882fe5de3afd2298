package credentials

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// previous names the copies of the pair that the last renewal replaced. A cluster that is restored from a backup made before that
// renewal knows only this certificate.
func (f Files) previous() Files {
	return Files{Key: f.Key + cli.PreviousSuffix, Certificate: f.Certificate + cli.PreviousSuffix}
}

// keepPrevious copies the pair before it is replaced. After a crash the pair is still in place, and the next renewal copies it again.
func (f Files) keepPrevious() error {
	return errors.Join(wholefile.Copy(f.previous().Key, f.Key), wholefile.Copy(f.previous().Certificate, f.Certificate))
}

func (f Files) remove() error {
	return errors.Join(ignoreAbsent(wholefile.Unlink(f.Key)), ignoreAbsent(wholefile.Unlink(f.Certificate)))
}

// retirePrevious revokes the previous pair and then deletes it, because a copy of the folder has that pair too. The files of a pair
// that may still be valid stay, so that somebody can find its serial number.
func retirePrevious(e *cli.Env, cmd *cobra.Command, cfg client.Config, as tls.Certificate, role, name string, previous Files) error {
	leaf, err := readLeaf(previous.Certificate)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.Say("warning: %s cannot be read, so it is neither revoked nor deleted, and may be still valid: %v", previous.Certificate, err)
		return nil
	}
	if err == nil && time.Now().Before(leaf.NotAfter) {
		serial := pki.Serial(leaf)
		if id, err := pki.ParseID(leaf); err != nil || id.Role != role || id.Name != name {
			e.Say("warning: %s is another holder's certificate (serial %s), so it is neither revoked nor deleted, and may be still valid",
				previous.Certificate, serial)
			return nil
		}
		err := revoke(cmd, cfg, as, &vaultpb.RevokeCertificateRequest{Role: role, Name: name, Serial: proto.String(serial), Reason: "renewed"})
		if err != nil && kind.Of(err) != kind.NotFound { // the cluster does not accept a certificate that it does not know
			return fmt.Errorf("the new certificate is installed and the old one is revoked, but %s (serial %s) is not: %w",
				previous.Certificate, serial, err)
		}
	}
	if err := previous.remove(); err != nil {
		e.Say("warning: the files of an earlier certificate could not be removed: %v", err)
	}
	return nil
}

func readLeaf(path string) (*x509.Certificate, error) {
	text, err := openStored.Read(path, textfile.MaxPEM)
	if err != nil {
		return nil, err
	}
	chain, err := textfile.Certificates(text)
	if err != nil {
		return nil, err
	}
	return chain[0], nil
}
