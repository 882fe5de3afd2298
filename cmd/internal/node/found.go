package node

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// MayFound says why this node is not to found a cluster; nil if it is.
func MayFound(cfg config.Config) error {
	_, err := datadir.LoadMembership(cfg.DataDir)
	if errors.Is(err, datadir.ErrRestores) {
		return err
	}
	if !errors.Is(err, datadir.ErrNoCluster) {
		return errors.Join(fmt.Errorf("%s belongs to a cluster already; nothing was changed. If no administrator's certificate is valid any more, custodians appoint one: "+
			"conclave ceremony appoint; while there is no master key yet: conclave init --again", cfg.DataDir), err)
	}
	if err := cfg.CheckSealChosen(); err != nil {
		return err
	}
	if cfg.Join.TokenFile != "" {
		return errors.New("join.token_file is set: this node is configured to join a cluster, not to initialise one")
	}
	return cmp.Or(cfg.MayBegin(), cfg.Backup.CheckChosen(), checkBackupDirectory(cfg.Backup.Directory))
}

// checkBackupDirectory does not create a missing directory, because it may belong on a disk that is not mounted yet.
func checkBackupDirectory(dir string) error {
	if _, err := os.Stat(dir); dir != "" && errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("backup.directory %s does not exist, so the cluster would have no backups: create or mount it", dir)
	}
	return nil
}

// Init founds a cluster on this node: token, keys, authorities, the first log entry. It starts nothing; the entry is proposed at
// the node's first start. It refuses to run twice. deliver gets the first administrator's certificate and the certificate (DER) of
// the authority that signs nodes; if it fails there is no cluster.
func Init(cfg config.Config, dev bool, admin string, key crypto.PublicKey, life time.Duration, deliver func(cert *x509.Certificate, ca []byte) error) (err error) {
	if err := MayFound(cfg); err != nil {
		return err
	}
	// An init that was interrupted after it made the token is taken up.
	token, err := token.OpenOrCreate(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, token.Close()) }()
	seed, err := datadir.NewSeed(cfg.DataDir, token, fsm.FeatureLevel)
	if err != nil {
		return err
	}
	f, cert, err := members.Found(cfg.Member(), token, dev, members.Administrator{Name: admin, Key: key, Life: life}, time.Now())
	if err != nil {
		return err
	}
	f.Membership.Seed = seed
	// The membership last, because with it the founding is over: without the entry the cluster would never begin, and without the
	// administrator's certificate it would be nobody's.
	if err := saveFounding(cfg.DataDir, token, seed, f.Entry); err != nil {
		return err
	}
	if err := errors.Join(savePassing(cfg.DataDir, f.Authority), saveShown(filepath.Join(cfg.DataDir, datadir.CertificateFile), 0, f.Certificate)); err != nil {
		return err
	}
	if err := deliver(cert, f.Authority.Certificate); err != nil {
		return err
	}
	return datadir.SaveMembership(cfg.DataDir, f.Membership)
}

// found proposes the first entry once this node leads, and forgets it when the state shows it.
func (n *node) found(ctx context.Context) error {
	entry, err := datadir.ReadSealed(n.cfg.DataDir, datadir.FoundingFile, n.rest.Logs)
	pending := err == nil
	if !pending && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s, which bootstraps the cluster, is damaged: %w. If the cluster has ever answered, move only that file aside "+
			"and start again. Otherwise move the data directory aside, and run conclave init again", datadir.FoundingFile, err)
	}
	for pending && ctx.Err() == nil {
		if n.replica.State().Initialised() {
			pending = false
			break
		}
		if n.cluster.IsLeader() {
			if _, _, err := n.cluster.Propose(ctx, entry); err != nil && ctx.Err() == nil {
				n.log.Info("the first entry is not committed yet", "err", err)
			}
		}
		select {
		case <-n.replica.Changed():
		case <-time.After(100 * time.Millisecond): // leadership comes without an entry
		case <-ctx.Done():
		}
	}
	if !pending {
		if err := os.Remove(filepath.Join(n.cfg.DataDir, datadir.FoundingFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := n.recordReissued(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// Reissue makes another administrator's certificate before the genesis. The node does not run meanwhile, and the cluster records it at its next start.
func Reissue(cfg config.Config, admin string, key crypto.PublicKey, life time.Duration, deliver func(cert *x509.Certificate, ca []byte) error) (err error) {
	m, err := datadir.LoadMembership(cfg.DataDir)
	if err != nil {
		return err
	}
	token, err := token.Open(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("%w; the node must be stopped for this", err)
	}
	defer func() { err = errors.Join(err, token.Close()) }()
	if err := datadir.OwnToken(token, m); err != nil {
		return err
	}
	if err := beforeGenesis(cfg.DataDir, token, m.Seed); err != nil {
		return err
	}
	cert, err := members.Reissue(m, members.Administrator{Name: admin, Key: key, Life: life}, time.Now())
	if err != nil {
		return err
	}
	ca, err := readPassing(filepath.Join(cfg.DataDir, datadir.PassingFile))
	if err != nil {
		return fmt.Errorf("the CA that this node initialised the cluster with: %w", err)
	}
	if err := deliver(cert, ca.Certificate); err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(cfg.DataDir, datadir.ReissuedFile), cert.Raw)
}

// genesisWithin is in how many events a genesis is looked for: it says no sooner what the cluster says anyway.
const genesisWithin = 10_000

// beforeGenesis looks into the node's own log, which may be behind: the cluster has the last word.
func beforeGenesis(dataDir string, t hsm.Token, seed members.Seed) error {
	key, err := datadir.LogKey(t, seed)
	if err != nil {
		return err
	}
	j, err := datadir.OpenLog(dataDir, key)
	if err != nil {
		return err
	}
	defer j.Close()
	records, err := j.Read(0, genesisWithin, 64<<20)
	if err != nil {
		return err
	}
	for _, r := range records {
		if e, err := fsm.DecodeEvent(r.Data); err == nil && e.Action == "master.activate" {
			return fmt.Errorf("the master key was generated on %s, so only custodians can appoint an administrator now: conclave "+
				"ceremony appoint", plain.Day(e.Time.Time()))
		}
	}
	return nil
}

// recordReissued has the cluster record what Reissue made, and forgets the file when it has decided.
func (n *node) recordReissued(ctx context.Context) error {
	path := filepath.Join(n.cfg.DataDir, datadir.ReissuedFile)
	der, err := textfile.Read(path, textfile.MaxPEM)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil { // a node that has not read its log yet does not know in whose name it speaks
		_, err = n.replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Initialised() })
	}
	for err == nil && ctx.Err() == nil {
		var refused *control.Refused
		told := n.vault.Members.RecordReissued(ctx, der)
		switch {
		case told == nil:
			n.log.Info("another administrator's certificate is recorded")
			return os.Remove(path)
		case errors.As(told, &refused), errors.Is(told, policy.ErrDenied), errors.Is(told, control.ErrInvalid):
			n.log.Error("the certificate that init --again made is refused", "err", told)
			return os.Remove(path)
		}
		n.log.Info("another administrator's certificate is not recorded yet", "err", told)
	}
	return err
}

// saveFounding keeps the first entry until the node starts. It names the first administrator.
func saveFounding(dir string, t hsm.Token, seed members.Seed, entry []byte) error {
	key, err := datadir.LogKey(t, seed)
	if err != nil {
		return err
	}
	return datadir.SaveSealed(dir, datadir.FoundingFile, key, entry)
}
