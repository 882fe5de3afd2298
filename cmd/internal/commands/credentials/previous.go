package credentials

import (
	"errors"
	"io"
	"os"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/vault/files/wholefile"
)

// previous names the copies of the pair that the last renewal replaced. A cluster that is restored from a backup made before that
// renewal knows only this certificate.
func (f Files) previous() Files {
	return Files{Key: f.Key + cli.PreviousSuffix, Certificate: f.Certificate + cli.PreviousSuffix}
}

// keepPrevious copies the pair before it is replaced. After a crash the pair is still in place, and the next renewal copies it again.
func (f Files) keepPrevious() error {
	return errors.Join(copyAs(f.previous().Key, f.Key), copyAs(f.previous().Certificate, f.Certificate))
}

func (f Files) removePrevious() error {
	return errors.Join(ignoreAbsent(os.Remove(f.previous().Key)), ignoreAbsent(os.Remove(f.previous().Certificate)))
}

// copyAs makes a copy that the same users can read as the original.
func copyAs(path, original string) error {
	content, err := os.ReadFile(original)
	if err != nil {
		return err
	}
	defer clear(content)
	err = wholefile.Place(path, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
	if err != nil {
		return err
	}
	return cli.ReadableAs(path, original)
}
