package vaultmove

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// temporaryPrefix begins the names of the public keys that Vault wraps to. It takes them only from its own mount.
const temporaryPrefix = "conclave-move-"

// removalTime is how long an interrupted run tries to remove a temporary key. The next run removes what is left.
const removalTime = 10 * time.Second

// errTemporary ends a run, because every other version would fail in the same way, and might leave a key behind.
var errTemporary = errors.New("managing a temporary key in Vault")

// temporaryName has a hash of the public key, so that no key of the user is ever mistaken for a temporary one and deleted.
func temporaryName(spki []byte) string {
	sum := sha256.Sum256(spki)
	return temporaryPrefix + hex.EncodeToString(sum[:16])
}

func (k *vaultKey) isTemporary() bool {
	return strings.HasPrefix(k.name, temporaryPrefix) && k.Imported && k.Latest == 1 && k.name == temporaryName(k.publicKeys[1])
}

// wrap has Vault wrap a version to an import key. It calls prepare last, when nothing but the export can fail.
func (s *Source) wrap(ctx context.Context, k *vaultKey, version uint32, to hsm.Recipient, prepare func() error) (_ []byte, err error) {
	public := to.RSA()
	if public == nil {
		return nil, fmt.Errorf("the node's import key has the form %s, but Vault wraps only to RSA keys", to.Form().Name())
	}
	name := temporaryName(to.PublicKey())
	deletable := false
	defer func() { // also if the import seems to have failed, because only its reply may be lost
		if errRemove := s.removeAtOnce(ctx, name, deletable); errRemove != nil && !errors.Is(err, errTemporary) {
			err = errRemove
		}
	}()
	body := fields{"type": fmt.Sprint("rsa-", public.N.BitLen()), "public_key": hsm.PublicKeyPEM(to.PublicKey())}
	err = s.transit(ctx, http.MethodPost, "keys/"+name+"/import", body, nil)
	if err == nil || says(err, "existing key") { // the request was repeated
		err = s.allowDeletion(ctx, name)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errTemporary, err)
	}
	deletable = true
	if err := prepare(); err != nil {
		return nil, err
	}
	hash := "?hash=SHA256"
	if to.Form() == hsm.FormRSASHA1 {
		hash = "?hash=SHA1"
	}
	return s.export(ctx, "byok-export/"+name, k, version, hash)
}

func (s *Source) allowDeletion(ctx context.Context, name string) error {
	return s.transit(ctx, http.MethodPost, "keys/"+name+"/config", fields{"deletion_allowed": true}, nil)
}

// removeAtOnce is removeTemporary that goes on for removalTime after ctx has ended.
func (s *Source) removeAtOnce(ctx context.Context, name string, deletable bool) error {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(removalTime, cancel) })()
	return s.removeTemporary(lasting, name, deletable)
}

// removeTemporary succeeds if the key does not exist afterwards.
func (s *Source) removeTemporary(ctx context.Context, name string, deletable bool) (err error) {
	if !deletable {
		err = s.allowDeletion(ctx, name)
	}
	if err == nil {
		err = s.transit(ctx, http.MethodDelete, "keys/"+name, nil, nil)
	}
	if err != nil && kind.Of(err) != kind.Unavailable {
		if _, errRead := s.readKey(ctx, name); kind.Of(errRead) == kind.NotFound {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errTemporary, err)
	}
	return nil
}
