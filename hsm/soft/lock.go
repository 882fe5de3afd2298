package soft

import (
	"errors"
	"fmt"
	"os"

	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/internal/filelock"
)

// acquireLock locks the file beside the keystore. Not the keystore itself: that is replaced by rename, and a lock would stay on
// the old one. The file is never removed, because removing it would let two processes lock two files of one name.
func acquireLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("locking the token: %w", err)
	}
	if err := filelock.Try(f); errors.Is(err, filelock.ErrHeld) {
		return nil, errors.Join(fmt.Errorf("%w: %s", softfile.ErrInUse, path), f.Close())
	} else if err != nil {
		return nil, errors.Join(fmt.Errorf("locking the token: %w: %s", err, path), f.Close())
	}
	return f, nil
}
