package factors

import (
	"context"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/big"

	"github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/protocol/webauthncose"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// AddPasskey asks to record the credential that a browser has made as the caller's passkey. The checks here only keep an unusable
// credential out of a request. A passkey gets its authority from the approvals of that request.
func (p Party) AddPasskey(ctx context.Context, c policy.Principal, name, answer string) (uint64, error) {
	s, err := p.Plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.AddPasskey{}), fsm.Resource{})
	if err != nil {
		return 0, err
	}
	made, err := parse(answer, protocol.ParseCredentialCreationResponseBytes)
	if err != nil {
		return 0, err
	}
	address, said, data := s.Cluster().PasskeyAddress, made.Response.CollectedClientData, made.Response.AttestationObject.AuthData.AttData
	if address == "" {
		return 0, &control.Refused{Code: fsm.CodeConflict, Message: fsm.NoPasskeyAddress}
	}
	if _, _, err := p.asked(c, said); err != nil {
		return 0, err
	}
	const framed, verified, present = false, true, true
	_, err = made.Verify(ctx, said.Challenge, warrant.RelyingParty(address), []string{address}, nil, nil,
		protocol.TopOriginExplicitVerificationMode, framed, verified, present, nil, algorithms,
		protocol.AttestationPolicy{}, protocol.SignaturePolicy{})
	if err != nil {
		return 0, fmt.Errorf("%w: a passkey must be created at %s, on a device that verifies its user: %s", control.ErrInvalid, address, why(err))
	}
	key, err := publicKeyInfo(data.CredentialPublicKey)
	if err != nil {
		return 0, fmt.Errorf("%w: the passkey's public key cannot be read: %s", control.ErrInvalid, why(err))
	}
	passkey := fsm.Passkey{Name: name, Credential: data.CredentialID, Key: key, Address: address}
	passkey.Holder, passkey.Groups = s.Passkeys().Seats(c.ID, c.Credential)
	done, err := p.Plane.OrderOnce(ctx, c, fsm.AddPasskey{Passkey: passkey})
	return done.Index, err
}

// publicKeyInfo turns a COSE key into a DER SubjectPublicKeyInfo, which replicas read without a parser.
func publicKeyInfo(cose []byte) ([]byte, error) {
	parsed, err := webauthncose.ParsePublicKey(cose)
	if err != nil {
		return nil, err
	}
	switch k := parsed.(type) {
	case webauthncose.EC2PublicKeyData:
		public, err := k.ToECDSA()
		if err != nil {
			return nil, err
		}
		return x509.MarshalPKIXPublicKey(public)
	case webauthncose.OKPPublicKeyData:
		return x509.MarshalPKIXPublicKey(ed25519.PublicKey(k.XCoord))
	case webauthncose.RSAPublicKeyData:
		return x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(k.Modulus), E: int(new(big.Int).SetBytes(k.Exponent).Int64())})
	}
	return nil, webauthncose.ErrUnsupportedKey
}
