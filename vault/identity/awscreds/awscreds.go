// Package awscreds creates AWS credentials, and checks SigV4 signatures with their secrets. transport/aws parses the requests.
package awscreds

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Store keeps the secrets by which SigV4 signatures are checked. They rest under a key of the vault. An unsealed node keeps
// those in memory that it has opened, until they are revoked or it is sealed. Knowing a secret proves who calls and gives no right:
// policy looks for a revocation at every call, as for any token.
type Store struct {
	plane   *control.Plane
	secrets identity.Secrets
	members *members.Keeper

	mu      sync.RWMutex
	opened  map[string]*Secret // by the credential's id
	checked uint64             // the last restriction that React has seen
}

// New returns the Store of a node. The purpose that it passes to secrets is the SHA-256 hash of the secret, in hex.
func New(plane *control.Plane, secrets identity.Secrets, m *members.Keeper) *Store {
	return &Store{plane: plane, secrets: secrets, members: m, opened: map[string]*Secret{}}
}

// Create records the AWS credential that the caller has signed a warrant for.
func (a *Store) Create(
	ctx context.Context, c policy.Principal, g warrant.Warrant, signature warrant.Signature, secret string,
) (fsm.Certificate, uint64, error) {
	if err := a.plane.Authorize(ctx, c, fsm.ActionOf(fsm.CreateToken{}), fsm.Resource{}); err != nil {
		return fsm.Certificate{}, 0, err
	}
	if !warrant.IsAWSSecret(secret) || warrant.HashAWSSecret(secret) != g.Key {
		return fsm.Certificate{}, 0, fmt.Errorf("%w: aws_secret must have 43 to 64 characters of base64, and secret_sha256 must be its hash",
			control.ErrInvalid)
	}
	// Credentials are issued at every feature level.
	supported := func(s *fsm.State) fsm.Result { return s.Requires(fsm.AWSCredentialLevel, "an AWS credential") }
	if err := a.plane.AtLevel(ctx, supported); err != nil {
		return fsm.Certificate{}, 0, err
	}
	sealed, err := a.secrets.Seal(ctx, hashed(g.Key), []byte(secret))
	if err != nil {
		return fsm.Certificate{}, 0, err
	}
	g.Token.AWS = true
	return a.members.CreateSealedToken(ctx, c, g, signature, sealed)
}

// hashed ties an encrypted secret to the hash that the administrator has signed.
func hashed(key fsm.Fingerprint) string { return hex.EncodeToString(key[:]) }

// Opened returns the secret of a credential if this node has it in memory, and nil otherwise.
func (a *Store) Opened(id string) *Secret {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.opened[id]
}

// Open returns the secret of a credential, which the HSM decrypts if it is not in memory.
func (a *Store) Open(ctx context.Context, credential *fsm.Certificate) (*Secret, error) {
	if secret := a.Opened(credential.Serial); secret != nil {
		return secret, nil
	}
	out, err := a.secrets.Open(ctx, hashed(credential.Key), credential.Token.Sealed)
	if err != nil {
		return nil, err
	}
	defer clear(out)
	if warrant.HashAWSSecret(string(out)) != credential.Key { // the node that encrypted it chose another
		return nil, fmt.Errorf("%w: its stored secret is not the one that its issuer signed for", policy.ErrUnauthenticated)
	}
	secret := newSecret(out)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.opened[credential.Serial] = secret
	return secret, nil
}

// React forgets the secrets of revoked credentials, and all of them on a sealed node. It runs at least every control.LookAgain.
func (a *Store) React(s *fsm.State) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.opened) > 0 && a.plane.MayUse(s) != nil {
		clear(a.opened)
	}
	if at := s.Barriers().LastRestriction(); at > a.checked {
		a.checked = at
		maps.DeleteFunc(a.opened, func(id string, _ *Secret) bool {
			c := s.CertificateRecord(id)
			return c == nil || c.RevokedAt != 0
		})
	}
}
