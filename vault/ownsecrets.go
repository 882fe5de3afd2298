package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// secretKind says how one kind of the cluster's own secrets is encrypted.
type secretKind struct {
	name       fsm.KeyName
	seal, open fsm.Action
	// label is the name of the encryption context entry that holds a secret's purpose. Kinds that share a key have different labels, so
	// that a secret of one kind cannot be decrypted as another kind. Do not change a label: stored ciphertexts depend on it.
	label string
}

var (
	totpSecrets     = secretKind{fsm.FactorKey, fsm.OpSealFactor, fsm.OpOpenFactor, "holder"}
	providerSecrets = secretKind{fsm.FactorKey, fsm.OpSealFactor, fsm.OpOpenFactor, "provider"}
	awsSecrets      = secretKind{fsm.CredentialKey, fsm.OpSealCredential, fsm.OpOpenCredential, "sha256"}
)

// ownSecrets encrypts and decrypts the cluster's own secrets, and implements identity.Secrets. Each use of the key goes through the guard,
// with the node itself as the caller.
type ownSecrets struct {
	kind   secretKind
	keys   *Keys
	crypto *Crypto
}

// Seal implements identity.Secrets.
func (o ownSecrets) Seal(ctx context.Context, purpose string, secret []byte) ([]byte, error) {
	if err := o.keys.ensureInternalKey(ctx, o.kind.name); err != nil {
		return nil, err
	}
	sealed, err := o.crypto.encrypt(withoutGuardExit(ctx), o.request(o.kind.seal),
		Plaintext{Bytes: secret, Context: Context{o.kind.label: purpose}})
	return sealed.Bytes, err
}

// Open implements identity.Secrets.
func (o ownSecrets) Open(ctx context.Context, purpose string, sealed []byte) ([]byte, error) {
	secret, err := o.crypto.decrypt(withoutGuardExit(ctx), o.request(o.kind.open),
		Ciphertext{Bytes: sealed, Context: Context{o.kind.label: purpose}})
	return secret.Bytes, err
}

func (o ownSecrets) request(op fsm.Action) guard.Request {
	return guard.Request{Caller: o.keys.plane.Self(o.keys.plane.State()), Op: op, Name: o.kind.name}
}

// withoutGuardExit returns a context for a key operation whose result stays inside the node. It hides the request's guard.Exit, so that the
// guard does not treat the result as one that is sent over the client's connection.
func withoutGuardExit(ctx context.Context) context.Context {
	return context.WithValue(ctx, guard.ExitKey, false)
}

// ensureInternalKey creates one of the AES keys that the cluster uses for its own secrets, unless the key already exists.
func (ks *Keys) ensureInternalKey(ctx context.Context, name fsm.KeyName) error {
	if ks.plane.State().KeyRecord(name) != nil {
		return nil
	}
	id := newKeyID()
	m, err := ks.generate(ctx, name, hsm.Binding{KeyID: string(id), Version: 1, Algorithm: hsm.AES256GCM}, false)
	if err != nil {
		return err
	}
	r, err := ks.plane.Report(ctx, NewKey{Name: name, Algorithm: hsm.AES256GCM}.command(id, m))
	if r.Code == fsm.CodeExists { // another node was faster
		return nil
	}
	return err
}
