package datadir

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// Keys are the keys that a data directory is sealed under. Both come from the node's token.
type Keys struct {
	Ring *store.Keyring // raft's storage; a destruction rolls it
	Logs *datakey.Key   // the lifecycle log, the usage log, and files that wait to become events

	Secret *logkey.Secret // of Logs; kept so that a new master needs no device
}

// OpenKeys asks the token for the keys of its data directory.
func OpenKeys(t hsm.Token, seed members.Seed) (a Keys, err error) {
	if a.Secret, err = LogSecret(t, seed); err != nil {
		return a, err
	}
	a.Logs = keyOf(a.Secret, seed)
	a.Ring, err = store.OpenKeyring(context.Background(), t.Storage()) // like opening the token, it is not interrupted
	return a, err
}

// LogKey returns only the key of the logs.
func LogKey(t hsm.Token, seed members.Seed) (*datakey.Key, error) {
	secret, err := LogSecret(t, seed)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe()
	return keyOf(secret, seed), nil
}

// LogSecret returns the secrets of the logs. It refuses a copy of the token that lacks the directory's seed.
func LogSecret(t hsm.Token, seed members.Seed) (*logkey.Secret, error) {
	if err := ownSeed(t, seed); err != nil {
		return nil, err
	}
	return logkey.Of(t, seed.Original)
}

func keyOf(secret *logkey.Secret, seed members.Seed) *datakey.Key {
	key := secret.Key()
	if seed.Seals && secret.Second != nil {
		key.Extend(*secret.Second, true)
	}
	return key
}

// OwnToken refuses another node's token before any sealed file is read: under its keys all of them would look damaged, and be replaced.
func OwnToken(t hsm.Token, m members.Membership) error {
	key, err := x509.MarshalPKIXPublicKey(t.Identity().Public())
	if err == nil && !bytes.Equal(key, m.Key()) {
		err = fmt.Errorf("%w: the token with serial %s is not the one that node %s joined with. Nothing was changed; %s", store.ErrToken, t.Info().Serial, m.Node, TokenBack)
	}
	return err
}

// TokenBack is what helps where a token is gone. A copy from before the last destruction lacks the storage key of today.
const TokenBack = "restore it from a copy that was made after the last destruction of a key. If you have none, " + rejoin.Advice +
	". Custodians can still open the directory's logs (conclave help at-rest)"

// OpenLog opens the lifecycle log of a data directory.
func OpenLog(dir string, key *datakey.Key) (*journal.Journal, error) {
	j, err := journal.Open(filepath.Join(dir, JournalDir), key)
	if err != nil {
		return nil, err
	}
	j.StampBy(func(data []byte) int64 {
		e, _ := fsm.DecodeEvent(data) // what is no event has no time
		return int64(e.Time)
	})
	return j, nil
}

// SaveSealed writes a small file of a data directory whole. Its name is bound to the seal.
func SaveSealed(dir, name string, key *datakey.Key, content []byte) error {
	return wholefile.Replace(filepath.Join(dir, name), key.Seal(nil, content, []byte(name)))
}

// ReadSealed undoes SaveSealed. datakey.ErrOpen for a file that was changed.
func ReadSealed(dir, name string, key *datakey.Key) ([]byte, error) {
	sealed, err := wholefile.ReadStored(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return key.Open(nil, sealed, []byte(name))
}
