package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// followLogKey gives the token its seed when the feature level allows it, and deposits the log key. The second secret seals only after it
// was deposited, so that custodians can open every record.
func (n *node) followLogKey(s *fsm.State) error {
	if err := errors.Join(n.addSeed(s), n.depositLogKey(s)); err != nil {
		return err
	}
	seed := n.written.Load().Seed
	if master, _ := s.Master(); seed.Seals || !master.IsPostQuantum() {
		return nil
	}
	n.rest.Logs.Extend(*n.rest.Secret.Second, true) // the deposit needed it
	seed.Seals = true
	return n.recordSeed(seed)
}

func (n *node) addSeed(s *fsm.State) error {
	if s.FeatureLevel() < fsm.SeedLevel || len(n.written.Load().Seed.Check) > 0 {
		return nil
	}
	seed, err := datadir.AddSeed(n.token)
	if err != nil {
		return err
	}
	secret, err := datadir.LogSecret(n.token, seed)
	if err != nil {
		return err
	}
	if err := n.recordSeed(seed); err != nil { // before anything depends on the seed
		secret.Wipe()
		return err
	}
	n.rest.Secret.Wipe()
	n.rest.Secret = secret
	return nil
}

func (n *node) recordSeed(seed members.Seed) error {
	next := *n.written.Load()
	next.Seed = seed
	if err := datadir.SaveMembership(n.cfg.DataDir, next); err != nil {
		return err
	}
	n.written.Store(&next)
	return nil
}

// depositLogKey seals the log key to the backup key of the master in force, once in each process. Without that, the logs would be lost with the token.
func (n *node) depositLogKey(s *fsm.State) error {
	master, made := s.Master()
	if !made || bytes.Equal(master.Backup, n.deposited) {
		return nil
	}
	for _, folder := range []string{datadir.JournalDir, datadir.UsageDir} { // each may be moved away by itself
		if err := n.rest.Secret.Deposit(filepath.Join(n.cfg.DataDir, folder), master.Backup); err != nil {
			return fmt.Errorf("encrypting this node's log key for the custodians: %w", err)
		}
	}
	n.deposited = master.Backup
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
