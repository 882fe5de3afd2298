// Package softfile describes the embedded token's file for programs that do not import the token (hsm/soft): the file's first bytes, the
// cost of hashing its PIN, and the reasons why it may fail to open. The package holds no secret.
package softfile

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// Magic is what a keystore begins with.
const Magic = "CNCLVSFT"

// ErrInUse means that another Token, in this or another process, has the keystore open. Two writers would overwrite each other's masters.
var ErrInUse = errors.New("hsm/soft: the token is open elsewhere")

// ErrSealingDevice means that the device that seals the keystore is not configured, has failed, or is the wrong device.
//
// The device's own error is included only as text. A missing device must not look like a missing keystore (fs.ErrNotExist), and a wrong
// device PIN must not look like a wrong keystore PIN (hsm.ErrPIN), after which callers try a second PIN.
var ErrSealingDevice = errors.New("hsm/soft: the sealing device cannot be used")

// Argon2 holds the cost parameters of argon2id (RFC 9106).
type Argon2 struct {
	Time      uint32 // passes, from 1
	MemoryKiB uint32 // from 8 per thread
	Threads   uint8  // from 1
}

// DefaultArgon2 is the second recommended choice of RFC 9106 §4 with two threads: about 0.1 s, once per start of a process.
func DefaultArgon2() Argon2 { return Argon2{Time: 3, MemoryKiB: 64 << 10, Threads: 2} }

// These constants limit the cost. A token uses the cost in a file's header before the file is authenticated. Without the limits, a forged
// header could claim all memory of the host, or keep a processor busy for days.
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

// CheckLimits is Validate for a cost that is about to be used, which must not be zero.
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
