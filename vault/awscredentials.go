package vault

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// AWSCredentials keeps the secrets by which SigV4 signatures are checked. They rest under a key of the vault. An unsealed node keeps
// those in memory that it has opened, until they are revoked or it is sealed. Knowing a secret proves who calls and gives no right:
// policy looks for a revocation at every call, as for any token.
type AWSCredentials struct {
	plane   *control.Plane
	keys    *Keys
	crypto  *Crypto
	members *members.Keeper

	mu      sync.RWMutex
	opened  map[string]*AWSSecret // by the credential's id
	checked uint64                // the last restriction that react has seen
}

// Create records the AWS credential that the caller has signed a warrant for.
func (a *AWSCredentials) Create(
	ctx context.Context, c policy.Principal, g warrant.Warrant, signature warrant.Signature, secret string,
) (fsm.Certificate, uint64, error) {
	if err := a.plane.Authorize(ctx, c, fsm.ActionOf(fsm.CreateToken{}), fsm.Resource{}); err != nil {
		return fsm.Certificate{}, 0, err
	}
	if !warrant.IsAWSSecret(secret) || warrant.HashAWSSecret(secret) != g.Key {
		return fsm.Certificate{}, 0, fmt.Errorf("%w: aws_secret must have 43 to 64 characters of base64, and secret_sha256 must be its hash",
			control.ErrInvalid)
	}
	if err := a.plane.AtLevel(ctx, func(s *fsm.State) fsm.Result { return s.Requires(2, "an AWS credential") }); err != nil {
		return fsm.Certificate{}, 0, err
	}
	if err := a.keys.makeOwn(ctx, fsm.CredentialKey); err != nil {
		return fsm.Certificate{}, 0, err
	}
	sealed, err := a.crypto.encrypt(inside(ctx), a.request(fsm.OpSealCredential), Plaintext{Bytes: []byte(secret), Context: hashed(g.Key)})
	if err != nil {
		return fsm.Certificate{}, 0, err
	}
	g.Token.AWS = true
	return a.members.CreateSealedToken(ctx, c, g, signature, sealed.Bytes)
}

func (a *AWSCredentials) request(op fsm.Action) guard.Request {
	return guard.Request{Caller: a.plane.Self(a.plane.State()), Op: op, Name: fsm.CredentialKey}
}

// hashed ties an encrypted secret to the hash that the administrator has signed.
func hashed(key fsm.Fingerprint) Context { return Context{"sha256": hex.EncodeToString(key[:])} }

// Opened returns the secret of a credential if this node has it in memory, and nil otherwise.
func (a *AWSCredentials) Opened(id string) *AWSSecret {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.opened[id]
}

// Open returns the secret of a credential, which the HSM decrypts if it is not in memory.
func (a *AWSCredentials) Open(ctx context.Context, credential *fsm.Certificate) (*AWSSecret, error) {
	if secret := a.Opened(credential.Serial); secret != nil {
		return secret, nil
	}
	sealed := Ciphertext{Bytes: credential.Token.Sealed, Context: hashed(credential.Key)}
	out, err := a.crypto.decrypt(inside(ctx), a.request(fsm.OpOpenCredential), sealed)
	if err != nil {
		return nil, err
	}
	defer clear(out.Bytes)
	if warrant.HashAWSSecret(string(out.Bytes)) != credential.Key { // the node that encrypted it chose another
		return nil, fmt.Errorf("%w: its stored secret is not the one that its issuer signed for", policy.ErrUnauthenticated)
	}
	secret := newAWSSecret(out.Bytes)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.opened[credential.Serial] = secret
	return secret, nil
}

// react forgets the secrets of revoked credentials, and all of them on a sealed node. It runs at least every control.LookAgain.
func (a *AWSCredentials) react(s *fsm.State) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.opened) > 0 && a.plane.MayUse(s) != nil {
		clear(a.opened)
	}
	if at := s.Barriers().LastRestriction(); at > a.checked {
		a.checked = at
		maps.DeleteFunc(a.opened, func(id string, _ *AWSSecret) bool {
			c := s.CertificateRecord(id)
			return c == nil || c.RevokedAt != 0
		})
	}
}
