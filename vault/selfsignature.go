package vault

import (
	"context"
	"crypto/rsa"
	"crypto/x509"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/pgpcert"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// selfSign makes the self-signature of a key version's OpenPGP certificate. It works before the version is active, because verifiers need
// the certificate in advance. The node rebuilds the message from its own record of the version and compares the two, so the caller can
// choose only the user ID. The caller still sends the whole message, because an approval is bound to its digest.
func (cr *Crypto) selfSign(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, in hsm.SignInput) (Output, error) {
	if in.Prehashed {
		return Output{}, fmt.Errorf("%w: the scheme %s takes a message, and not a digest", control.ErrInvalid, pgpcert.Scheme)
	}
	req := guard.Request{
		Caller: c, Op: fsm.OpSign, Name: name, Version: n, Bytes: uint64(len(in.Message)),
		Input:            &guard.Input{Data: in.Message, Scheme: in.Scheme},
		Reason:           "OpenPGP self-signature", // tells an auditor why a version signed before its activation
		ProvesPossession: true,
	}
	out := Output{Scheme: in.Scheme}
	s, err := cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, s guard.Selected) error {
		parsed, err := x509.ParsePKIXPublicKey(s.Version.PublicKey)
		public, isRSA := parsed.(*rsa.PublicKey)
		if err != nil || !isRSA {
			return fmt.Errorf("%w: the scheme %s needs an RSA key", control.ErrInvalid, pgpcert.Scheme)
		}
		if !pgpcert.IsMessage(in.Message, public, s.Version.CreatedAt.Time()) {
			return fmt.Errorf("%w: the message is not the OpenPGP self-signature of version %d; use conclave pgp key",
				control.ErrInvalid, s.Version.Version)
		}
		out.Bytes, err = k.Sign(ctx, hsm.SignInput{Scheme: hsm.SchemeRSAPKCS1SHA256, Message: in.Message})
		return err
	})
	return finish(out, s, err)
}
