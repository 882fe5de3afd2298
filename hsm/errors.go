package hsm

import (
	"errors"
	"fmt"
)

// Errors of the port, grouped by the moment at which they happen. Backends wrap them with %w.
var (
	// ErrPIN: the PIN is wrong. Never retried by a program: a real HSM locks.
	ErrPIN = errors.New("hsm: the PIN is not correct")
	// ErrTokenDamaged: the keystore or the token cannot be read, or does not verify.
	ErrTokenDamaged = errors.New("hsm: the token is damaged")
	// ErrTokenNewer: the keystore or a record on the token has a format that this release does not know yet.
	ErrTokenNewer = errors.New("hsm: a newer release of Conclave wrote the token: keep it, and upgrade this node (conclave help upgrade)")
	// ErrTokenExists: a new token would overwrite an existing one.
	ErrTokenExists = errors.New("hsm: a token exists here already")
	// ErrNoSeed: Token.MakeSeed was never called on this token, or on the token that it is a copy of before the copy was made.
	ErrNoSeed = errors.New("hsm: the token has no seed")

	// ErrSealed: no master is open.
	ErrSealed = errors.New("hsm: the token is sealed")
	// ErrNoMaster: no persistent master is kept on the token.
	ErrNoMaster = errors.New("hsm: the token has no stored master")
	// ErrGeneration: the blob was wrapped under another master generation than the open one.
	ErrGeneration = errors.New("hsm: wrapped under another master generation")

	// ErrUnsupported: the token lacks the algorithm or the operation does not fit the key's algorithm.
	ErrUnsupported = errors.New("hsm: not supported")
	// ErrWrappedKey: the blob or its binding does not verify. A token says so only if the failure repeats and its master is intact.
	ErrWrappedKey = errors.New("hsm: the wrapped key does not verify")
	// ErrMaterial is the ErrWrappedKey of a key whose binding verifies. If the key was imported, an HSM once accepted
	// it, so another kind of HSM may be able to use it.
	ErrMaterial = fmt.Errorf("%w: this HSM rejects its material", ErrWrappedKey)
	// ErrInput: an input is outside its limits (digest length, message size).
	ErrInput = errors.New("hsm: the input is not acceptable")
	// ErrVerify: a tag, MAC, signature or ciphertext does not verify. One error for every cause, so that it is no oracle.
	ErrVerify = errors.New("hsm: does not verify")

	// ErrHandle: the device dropped a working copy that was not released; another Open makes a new one. The operation was not done,
	// so it may be repeated, once: a device that drops copies as fast as they are made does not work.
	ErrHandle = errors.New("hsm: the device dropped the working copy")
	// ErrLost: the device is gone, or has forgotten this process. The token is sealed (errors are ErrSealed too) and comes back by
	// itself when the device does, without its master; see the backend for what it does not come back from.
	ErrLost = errors.New("hsm: the token is lost")

	// ErrDevice: the device answered that it failed, for no fault of the caller's; it is neither lost nor sealed. Another node's may do it.
	ErrDevice = errors.New("hsm: the device failed")
	// ErrBusy is the ErrDevice of a device that is overloaded or full, or that fails without a cause. It says nothing about the key or the
	// data, and a later try may succeed.
	ErrBusy = fmt.Errorf("%w, and may be busy or full", ErrDevice)
	// ErrIntegrity is the ErrDevice of a token whose master, working copy or result is wrong. It says nothing about the stored key.
	// The caller releases the working copy that returned it.
	ErrIntegrity = fmt.Errorf("%w an integrity check", ErrDevice)
	// ErrSignature is the ErrIntegrity of a token's own signature that does not verify. Such a signature can reveal the private key.
	ErrSignature = fmt.Errorf("%w: its signature does not verify", ErrIntegrity)
	// ErrCiphertext is the ErrIntegrity of a token's own ciphertext that does not give the plaintext back.
	ErrCiphertext = fmt.Errorf("%w: its ciphertext does not decrypt", ErrIntegrity)

	// ErrClosed: the token is closed.
	ErrClosed = errors.New("hsm: the token is closed")
)
