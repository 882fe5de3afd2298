package soft

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"path/filepath"

	"github.com/conclave-vault/conclave/hsm"
)

// MakeSeed implements hsm.Token.
func (t *Token) MakeSeed(original bool) error {
	// Making the seed cannot be cancelled, just as the creation of the node's keys cannot.
	return storage{token: t}.withContents(context.Background(), func(c *contents) error {
		if c.seed != nil {
			// The seed exists, but it may not be durable yet: an earlier call may have failed after it renamed the keystore file.
			return syncDirectory(filepath.Dir(t.file.path))
		}
		c.seed, c.original = make([]byte, keySize), original
		defer clear(c.seed)
		if _, err := io.ReadFull(t.random, c.seed); err != nil {
			return fmt.Errorf("generating the seed: %w", err)
		}
		return t.file.store(c)
	})
}

// FromSeed implements hsm.Token.
func (t *Token) FromSeed(label string) (derived []byte, err error) {
	err = t.withSeed(func(c *contents) {
		mac := hmac.New(sha256.New, c.seed)
		mac.Write([]byte(label))
		derived = mac.Sum(nil)
	})
	return derived, err
}

// SeedIsOriginal implements hsm.Token.
func (t *Token) SeedIsOriginal() (original bool, err error) {
	err = t.withSeed(func(c *contents) { original = c.original })
	return original, err
}

// withSeed reads the keystore for each use, so that the seed does not stay in memory.
func (t *Token) withSeed(use func(*contents)) error {
	return storage{token: t}.withContents(context.Background(), func(c *contents) error {
		if c.seed == nil {
			return hsm.ErrNoSeed
		}
		use(c)
		return nil
	})
}
