// Package softfile describes the keystore file of the embedded software token (hsm/soft), for programs that do not import the token itself.
// It defines the file's first bytes, the cost of hashing the PIN, and the errors of opening the file. It holds no secret.
package softfile

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// Magic is the first bytes of every keystore file.
const Magic = "CNCLVSFT"

// ErrInUse means that another Token, in this or another process, has the keystore open. Only one Token may have it open, because two
// writers would overwrite each other's master keys.
var ErrInUse = errors.New("hsm/soft: the token is open elsewhere")

// ErrSealingDevice means that the device that seals the keystore is not configured, has failed, or is the wrong device.
//
// The device's own error is included only as text, so that errors.Is cannot match it. Otherwise a missing device would look like a
// missing keystore (fs.ErrNotExist). A wrong device PIN would also look like a wrong keystore PIN (hsm.ErrPIN), and callers would
// react by trying a second PIN.
var ErrSealingDevice = errors.New("hsm/soft: the sealing device cannot be used")

// Argon2 holds the cost parameters of argon2id (RFC 9106).
type Argon2 struct {
	Time      uint32 // number of passes, at least 1
	MemoryKiB uint32 // at least 8 KiB for each thread
	Threads   uint8  // at least 1
}

// DefaultArgon2 returns the second set of parameters that RFC 9106 §4 recommends, but with two threads. Hashing a PIN at this cost takes
// about 0.1 s, and happens once each time a process starts.
func DefaultArgon2() Argon2 { return Argon2{Time: 3, MemoryKiB: 64 << 10, Threads: 2} }

// These constants limit the cost of hashing the PIN. The token reads the cost from the keystore's header, and must use it before it can
// authenticate the file. Without limits, a forged header could claim all memory of the host, or keep a processor busy for days.
const (
	maxArgon2Time      = 32
	maxArgon2MemoryKiB = 512 << 10
	maxArgon2Threads   = 16
)

// Validate returns hsm.ErrInput if a configured cost is outside the limits. The zero value is valid, and stands for DefaultArgon2.
func (a Argon2) Validate() error {
	if a == (Argon2{}) {
		return nil
	}
	return a.CheckLimits()
}

// CheckLimits returns hsm.ErrInput if a cost that is about to be used is outside the limits. Unlike Validate, it refuses the zero value.
func (a Argon2) CheckLimits() error {
	switch {
	case a.Time < 1 || a.Time > maxArgon2Time:
		return fmt.Errorf("%w: argon2 with %d passes; use 1 to %d", hsm.ErrInput, a.Time, maxArgon2Time)
	case a.Threads < 1 || a.Threads > maxArgon2Threads:
		return fmt.Errorf("%w: argon2 with %d threads; use 1 to %d", hsm.ErrInput, a.Threads, maxArgon2Threads)
	case a.MemoryKiB < 8*uint32(a.Threads) || a.MemoryKiB > maxArgon2MemoryKiB:
		return fmt.Errorf("%w: argon2 with %d KiB; use %d to %d", hsm.ErrInput, a.MemoryKiB, 8*uint32(a.Threads), maxArgon2MemoryKiB)
	}
	return nil
}
