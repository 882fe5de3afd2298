package vaultmove

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// prove compares a version with Vault's, and records the result. An error on the way records nothing, so the next run tries again.
func (r run) prove(ctx context.Context, k *vaultKey, t *Target, version uint32) error {
	witness, wrong, err := r.exchange(ctx, k, t, version)
	if err == nil {
		_, err = r.cluster.RecordProof(ctx, &vaultpb.RecordProofRequest{Name: t.Name, Version: version, Passed: wrong == "", Witness: witness})
	}
	switch {
	case err != nil:
		return fmt.Errorf("version %d of %s is not proved yet: %w", version, t.Name, err)
	case wrong != "":
		return kind.New(kind.NotVerified, fmt.Sprintf("version %d of %s failed its proof, and cannot be used: %s", version, t.Name, wrong), nil)
	}
	r.meter.Add(1)
	return nil
}

// exchange has each side check the other's answer for the sample. It returns either the version's witness, or which answer was wrong.
// Both directions are needed, because one of them uses only the public key here.
func (r run) exchange(ctx context.Context, k *vaultKey, t *Target, version uint32) (witness, wrong string, err error) {
	alg, answerName := t.Algorithm, operationsOf(t.Algorithm).answer
	try := &vaultpb.TryVersionRequest{Name: t.Name, Version: version}
	if alg.Asymmetric() {
		if same, err := r.hasSamePublicKey(ctx, k, t, version); err != nil || !same {
			return "", "its public key differs from Vault's", err
		}
	}
	switch {
	case version >= k.MinEncryption:
		try.Answer, err = r.source.answer(ctx, k, alg, version)
	case alg.Family() == hsm.FamilyDecrypt: // Vault refuses to encrypt, but its public key does
		try.Answer, err = hsm.EncryptOAEP(alg, k.publicKeys[version], sample)
	}
	if err != nil {
		return "", "", err
	}
	signsRSA := alg.Family() == hsm.FamilySign && k.isRSA()
	if signsRSA {
		try.Scheme = string(hsm.SchemeRSAPKCS1SHA256)
	}
	tried, err := r.cluster.TryVersion(ctx, try)
	if err != nil {
		return "", "", err
	}
	deterministic := signsRSA || alg == hsm.Ed25519 || alg.Family() == hsm.FamilyMAC || k.Convergent
	switch answered := try.GetAnswer() != nil; {
	case answered && !tried.GetAccepted():
		return "", "it does not accept Vault's " + answerName, nil
	case answered && deterministic && !bytes.Equal(try.GetAnswer(), tried.GetAnswer()):
		return "", "its " + answerName + " differs from Vault's", nil
	}
	witness = string(vaulttext.Format(version, tried.GetAnswer()))
	if len(tried.GetAnswer()) == 0 && tried.GetAccepted() { // the node's HSM reads Vault's ciphertexts, but cannot write them
		witness = string(vaulttext.Format(version, try.GetAnswer()))
	} else if accepted, err := r.source.accepts(ctx, k, alg, witness); err != nil || !accepted {
		if err == nil {
			err = r.source.checkOwnAnswer(ctx, k, alg)
		}
		return "", "Vault does not accept its " + answerName, err
	}
	if alg.Asymmetric() {
		witness = fingerprint(k.publicKeys[version])
	}
	return witness, "", nil
}

// checkOwnAnswer fails unless Vault accepts an answer of its own. A failed proof is permanent, so it must not rest on a server that
// rejects everything, as one does that reads a parameter differently.
func (s *Source) checkOwnAnswer(ctx context.Context, k *vaultKey, alg hsm.Algorithm) error {
	answer, err := s.answer(ctx, k, alg, k.Latest)
	if err != nil {
		return err
	}
	accepted, err := s.accepts(ctx, k, alg, string(vaulttext.Format(k.Latest, answer)))
	if err == nil && !accepted {
		err = fmt.Errorf("%s rejects its own %s", s, operationsOf(alg).answer)
	}
	return err
}

func (r run) hasSamePublicKey(ctx context.Context, k *vaultKey, t *Target, version uint32) (bool, error) {
	reply, err := r.cluster.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: t.Name, Version: version})
	if err != nil {
		return false, err
	}
	block, _ := pem.Decode([]byte(reply.GetPem()))
	if block == nil || len(k.publicKeys[version]) == 0 {
		return false, errors.New("one of the two sides does not show its public key")
	}
	return bytes.Equal(block.Bytes, k.publicKeys[version]), nil
}

// fingerprint is the witness of a key pair, whose signature or ciphertext may be too long for one.
func fingerprint(spki []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(spki)) }

// differingVersions returns the proved versions of a moved key for which Vault now has other material, as it has after a key was deleted
// and created again. It asks only Vault, so it is no use of the key here.
func (s *Source) differingVersions(ctx context.Context, k *vaultKey, here *vaultpb.Key) (differing []uint32, err error) {
	alg := hsm.Algorithm(here.GetAlgorithm())
	for _, v := range here.GetVersions() {
		version, same := v.GetVersion(), true
		switch {
		case v.GetProof() != proofPassed || v.GetWitness() == "" || version < k.MinDecryption || version > k.Latest:
		case alg.Asymmetric():
			same = v.GetWitness() == fingerprint(k.publicKeys[version])
		case alg.Family() == hsm.FamilyCipher && (algorithms[k.Type] != alg || k.Derived != here.GetDerived()):
			same = false
		case !k.SoftDeleted:
			if same, err = s.accepts(ctx, k, alg, v.GetWitness()); err != nil {
				return nil, fmt.Errorf("comparing version %d of %s: %w", version, here.GetName(), err)
			}
		}
		if !same {
			differing = append(differing, version)
		}
	}
	return differing, nil
}
