package soft

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/conclave-vault/conclave/hsm"
)

// newMaterial draws a key of alg. It returns the bytes that are wrapped (the raw secret, or PKCS#8 DER), which the caller wipes,
// and the SubjectPublicKeyInfo where there is one. A key pair is tried before it is given away: the pairwise consistency test of
// FIPS 140-3 (IG 10.3.A), which finds a fault in the generation before anything is signed or encrypted with its outcome.
func newMaterial(alg hsm.Algorithm, random io.Reader) (material, spki []byte, err error) {
	material, spki, err = drawMaterial(alg, random)
	if err != nil || !alg.Asymmetric() {
		return material, spki, err
	}
	if err := tryPair(alg, material, spki); err != nil {
		clear(material)
		return nil, nil, fmt.Errorf("testing a new %s key: %w", alg, err)
	}
	return material, spki, nil
}

// drawMaterial is newMaterial without the trial.
func drawMaterial(alg hsm.Algorithm, random io.Reader) (material, spki []byte, err error) {
	a, err := lookup(alg)
	if err != nil {
		return nil, nil, err
	}
	var public []byte
	switch {
	case a.secret != 0:
		material = make([]byte, a.secret)
		_, err = io.ReadFull(random, material)
	case a.rsa != 0:
		material, public, err = newRSA(a.rsa)
	default:
		material, public, err = a.draw(random)
	}
	if err == nil && public != nil {
		spki, err = hsm.MarshalPublicKey(alg, public)
	}
	if err != nil {
		clear(material)
		return nil, nil, fmt.Errorf("generating a %s key: %w", alg, err)
	}
	return material, spki, nil
}

// maxDraws bounds the search for a scalar in [1, n-1]. All curve orders are so near a power of two that a second draw has a chance
// of 2^-32 at most: many misses mean a generator that is stuck.
const maxDraws = 8

var errStuckRandom = errors.New("hsm/soft: the random generator gives no usable scalar")

// draw makes a seed, in PKCS#8, and derives the public key. A scalar is drawn by rejection: reducing a longer number would do, but needs
// arithmetic where a comparison is enough (FIPS 186-5 A.2.2).
func (a algorithm) draw(random io.Reader) (material, public []byte, err error) {
	seed := make([]byte, a.seed)
	defer clear(seed)
	for range maxDraws {
		if _, err := io.ReadFull(random, seed); err != nil {
			return nil, nil, err
		}
		if a.curve.Equal(oidP521) {
			seed[0] &= 1 // 521 bits in 66 bytes
		}
		if public, err = a.public(seed); err == nil {
			material, err = a.marshal(seed, public)
		}
		if !errors.Is(err, errMaterial) {
			return material, public, err
		}
	}
	return nil, nil, errStuckRandom
}

func tryPair(alg hsm.Algorithm, material, spki []byte) error {
	usable, err := openMaterial(alg, material, spki, nil) // nil: no key pair lives in the region
	if err != nil {
		return err
	}
	defer usable.wipe()
	return exercise(alg, usable, spki)
}

// marshal makes the PKCS#8 DER. On NIST curves it holds the public key, as Go's own encoder has it; for secp256k1 it does not,
// as devices have it: both forms are read.
func (a algorithm) marshal(seed, public []byte) ([]byte, error) {
	switch {
	case a.curve == nil:
		return slices.Concat([]byte(a.prefix), seed), nil
	case a.curve.Equal(oidSecp256k1):
		return marshalEC(a.curve, seed, nil)
	}
	return marshalEC(a.curve, seed, public)
}

// errMaterial: unwrapped bytes are no key of the algorithm, or not the one whose public key is bound to them.
var errMaterial = hsm.ErrMaterial

// openMaterial makes a usable key of unwrapped bytes, which the caller wipes.
func openMaterial(alg hsm.Algorithm, material, spki []byte, r *region) (wiper, error) {
	a, err := lookup(alg)
	switch {
	case err != nil:
		return nil, err
	case a.secret != 0 && len(material) != a.secret:
		return nil, errMaterial
	case a.secret != 0:
		return a.open(alg, material, nil, r)
	case a.rsa != 0:
		return openRSA(alg, material, spki)
	}
	seed, public, err := a.parse(material)
	if err != nil {
		return nil, err
	}
	// The binding MAC already ties the two together. This catches a wrapped key that was made wrong, before it signs anything that
	// would reveal its scalar.
	if bound, err := hsm.ParsePublicKey(alg, spki); err != nil || !bytes.Equal(bound, public) {
		return nil, errMaterial
	}
	return a.open(alg, seed, public, r)
}

// parse takes PKCS#8 DER down to a view of the seed, and derives the public key, which a public key inside must equal.
func (a algorithm) parse(der []byte) (seed, public []byte, err error) {
	var point []byte
	ok := false
	if a.curve != nil {
		seed, point, ok = parseEC(der, a.curve)
	} else if seed, ok = bytes.CutPrefix(der, []byte(a.prefix)); ok && len(seed) > a.seed {
		ok, seed = isPadding(seed[a.seed:]), seed[:a.seed]
	}
	if !ok || len(seed) != a.seed {
		return nil, nil, errMaterial
	}
	if public, err = a.public(seed); err != nil || point != nil && !bytes.Equal(public, point) {
		return nil, nil, errMaterial
	}
	return seed, public, nil
}
