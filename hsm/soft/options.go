package soft

import (
	"crypto/rand"
	"fmt"
	"io"
	"sync"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/softfile"
)

// Options configures Create and Open. The zero value is right for production.
type Options struct {
	// Argon2 is the cost of turning the PIN into the key of a new keystore; zero: DefaultArgon2. Open takes the cost from the
	// file and ignores this.
	Argon2 Argon2
	// Random is the source of keys, salt and serial; nil: crypto/rand. Nonces, the randomness of ECDSA and RSA keys never come from here:
	// they are the crypto packages' own, because a repeated one would reveal a key. Calls are serialised.
	Random io.Reader
	// Device, if not nil, seals a new keystore and opens a sealed one. Open does not use it for a keystore that no device seals.
	// Both report its failures as ErrSealingDevice.
	Device Device
	// PreviousDevice, if not nil, is tried by Open after Device, so that a keystore opens both before and after it is moved.
	PreviousDevice Device
}

// Argon2 is the cost of turning a PIN into the key of a keystore.
type Argon2 = softfile.Argon2

// Limits of a PIN in bytes. The lower one is that of common PKCS#11 tokens; whether a PIN can be guessed is for whoever lets it be chosen.
const (
	minPIN = 4
	maxPIN = 1024
)

func validatePIN(pin []byte) error {
	if len(pin) < minPIN || len(pin) > maxPIN {
		return fmt.Errorf("%w: the PIN has %d bytes; use %d to %d", hsm.ErrInput, len(pin), minPIN, maxPIN)
	}
	return nil
}

func (o Options) withDefaults() Options {
	if o.Argon2 == (Argon2{}) {
		o.Argon2 = softfile.DefaultArgon2()
	}
	if o.Random == nil {
		o.Random = rand.Reader
	} else {
		o.Random = &serialReader{r: o.Random}
	}
	return o
}

// serialReader makes a reader safe for concurrent use.
type serialReader struct {
	mu sync.Mutex
	r  io.Reader
}

func (s *serialReader) Read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.r.Read(b)
}
