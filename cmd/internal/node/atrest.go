package node

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster/datakey"
	"github.com/conclave-vault/conclave/cluster/rejoin"
	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/journal"
	"github.com/conclave-vault/conclave/vault/members"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// atRest are the keys that a data directory is sealed under. Both come from the node's token.
type atRest struct {
	ring *store.Keyring // raft's storage; a destruction rolls it
	logs *datakey.Key   // the lifecycle log, the usage log, and files that wait to become events

	secret    *logkey.Secret // of logs; kept so that a new master needs no device
	deposited []byte         // the backup key to which this process has sealed the log key
}

func openAtRest(t hsm.Token) (a atRest, err error) {
	if a.secret, err = logkey.Of(t.Exchange()); err != nil {
		return a, err
	}
	a.logs = a.secret.Key()
	a.ring, err = store.OpenKeyring(context.Background(), t.Storage()) // like opening the token, it is not interrupted
	return a, err
}

func logKeyOf(t hsm.Token) (*datakey.Key, error) {
	secret, err := logkey.Of(t.Exchange())
	if err != nil {
		return nil, err
	}
	defer secret.Wipe()
	return secret.Key(), nil
}

// ownToken refuses another node's token before any sealed file is read: under its keys all of them would look damaged, and be replaced.
func ownToken(t hsm.Token, m members.Membership) error {
	key, err := x509.MarshalPKIXPublicKey(t.Identity().Public())
	if err == nil && !bytes.Equal(key, m.Key()) {
		err = fmt.Errorf("%w: the token with serial %s is not the one that node %s joined with. Nothing was changed; %s", store.ErrToken, t.Info().Serial, m.Node, tokenBack)
	}
	return err
}

// tokenBack is what helps where a token is gone. A copy from before the last destruction lacks the storage key of today.
const tokenBack = "bring it back from a copy that was made after the last destruction of a key. If you have none, " + rejoin.Advice +
	". Custodians can still open the directory's logs (conclave help at-rest)"

// openLog opens the lifecycle log of a data directory.
func openLog(dir string, key *datakey.Key) (*journal.Journal, error) {
	j, err := journal.Open(filepath.Join(dir, journalDir), key)
	if err != nil {
		return nil, err
	}
	j.StampBy(func(data []byte) int64 {
		e, _ := fsm.DecodeEvent(data) // what is no event has no time
		return int64(e.Time)
	})
	return j, nil
}

// saveSealed writes a small file of a data directory whole. Its name is bound to the seal.
func saveSealed(dir, name string, key *datakey.Key, content []byte) error {
	return wholefile.Replace(filepath.Join(dir, name), key.Seal(nil, content, []byte(name)))
}

// readSealed undoes saveSealed. datakey.ErrOpen for a file that was changed.
func readSealed(dir, name string, key *datakey.Key) ([]byte, error) {
	sealed, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return key.Open(nil, sealed, []byte(name))
}

// saveFounding keeps the first entry until the node starts. It names the first administrator.
func saveFounding(dir string, t hsm.Token, entry []byte) error {
	key, err := logKeyOf(t)
	if err != nil {
		return err
	}
	return saveSealed(dir, foundingFile, key, entry)
}

// depositLogKey seals the log key to the backup key of the master in force, once in each process. Without that, the logs would be lost with the token.
func (n *node) depositLogKey(s *fsm.State) error {
	master, made := s.Master()
	if !made || bytes.Equal(master.Backup, n.rest.deposited) {
		return nil
	}
	for _, folder := range []string{journalDir, usageDir} { // each may be moved away by itself
		if err := n.rest.secret.Deposit(filepath.Join(n.cfg.DataDir, folder), master.Backup); err != nil {
			return fmt.Errorf("sealing this node's log key for the custodians: %w", err)
		}
	}
	n.rest.deposited = master.Backup
	return nil
}

// erase is vault.Config.Erase.
func (n *node) erase(ctx context.Context, through uint64) (vault.Erased, error) {
	done, err := n.cluster.Eraser.Erase(ctx, through)
	how := fsm.ErasureFile
	if n.token.Info().HardwareSafe {
		how = fsm.ErasureDevice
	}
	return vault.Erased{Through: done.Through, Epoch: done.Epoch, Erasure: how}, translate(err)
}

// erased is vault.Config.Erased.
func (n *node) erased() (uint64, error) {
	return n.cluster.Eraser.Done().Through, n.cluster.Eraser.Trouble()
}
