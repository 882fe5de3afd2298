package token

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/hsm/soft"
)

// WithTemporary lends an embedded token that exists only during the call. Its PIN is random, and is not kept anywhere.
func WithTemporary(use func(*soft.Token) error) (err error) {
	dir, err := os.MkdirTemp("", "conclave-token-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	pin, err := RandomPIN()
	if err != nil {
		return err
	}
	defer clear(pin)
	t, err := soft.Create(filepath.Join(dir, SoftFile), pin, soft.Options{})
	if err != nil {
		return err
	}
	return errors.Join(use(t), t.Close())
}
