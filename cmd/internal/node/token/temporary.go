package token

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
)

// Embedded is an embedded token. Unlike a device, it can always import keys.
type Embedded interface {
	Token
	hsm.Importer
}

// ScratchSoft creates an embedded token in dir. Its PIN is random and is not kept anywhere, so it cannot be opened again.
func ScratchSoft(dir string) (Embedded, error) {
	pin, err := RandomPIN()
	if err != nil {
		return nil, err
	}
	defer clear(pin)
	t, err := soft.Create(filepath.Join(dir, SoftFile), pin, soft.Options{})
	if err != nil {
		return nil, err
	}
	return t, nil
}

// WithTemporary lends an embedded token that exists only during the call.
func WithTemporary(use func(Embedded) error) (err error) {
	dir, err := os.MkdirTemp("", "conclave-token-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	t, err := ScratchSoft(dir)
	if err != nil {
		return err
	}
	return errors.Join(use(t), t.Close())
}
