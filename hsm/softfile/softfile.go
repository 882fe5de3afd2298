// Package softfile is what a program may know about the embedded token's file without importing the token (hsm/soft): how the file
// begins, the cost of its PIN, and why it may fail to open. It holds no secret.
package softfile

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// Magic is what a keystore begins with.
const Magic = "CNCLVSFT"

// ErrInUse: another Token, in this process or another, has the keystore open. Two writers would lose each other's masters.
var ErrInUse = errors.New("hsm/soft: the token is open elsewhere")

// ErrSealingDevice means that the device that seals the keystore is not configured, has failed, or is a different one.
//
// The device's own error is included only as text. A missing device must not look like a missing keystore (fs.ErrNotExist), and a wrong
// device PIN must not look like a wrong keystore PIN (hsm.ErrPIN), after which callers try a second PIN.
var ErrSealingDevice = errors.New("hsm/soft: the sealing device cannot be used")

// Argon2 is a cost of argon2id (RFC 9106).
type Argon2 struct {
	Time      uint32 // passes, from 1
	MemoryKiB uint32 // from 8 per thread
	Threads   uint8  // from 1
}

// DefaultArgon2 is the second recommended choice of RFC 9106 §4 with two threads: about 0.1 s, once per start of a process.
func DefaultArgon2() Argon2 { return Argon2{Time: 3, MemoryKiB: 64 << 10, Threads: 2} }

// Limits of the cost. A token obeys the header of a file before anything in it is authenticated: without them a forged header
// could claim all memory of the host, or keep a processor busy for days.
const (
	maxArgon2Time      = 32
	maxArgon2MemoryKiB = 512 << 10
	maxArgon2Threads   = 16
)

// Validate checks the limits of a cost that somebody chose; zero stands for DefaultArgon2. hsm.ErrInput.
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
