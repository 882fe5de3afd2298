package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// WithSurvivor opens what a stopped node has. See Survivor.StopBefore.
func WithSurvivor(cfg config.Config, stopBefore uint64, do func(*Survivor) error) (err error) {
	m, err := datadir.LoadMembership(cfg.DataDir)
	if err != nil {
		return err
	}
	s := &Survivor{Dir: cfg.DataDir, Self: m.Node, Storage: datadir.RaftStorage(cfg.DataDir), Moved: cfg.PeerAddresses()}
	// Before the token is opened: a device's PIN is not tried for nothing.
	if _, err := store.CheckBolt(datadir.RaftPath(s.Dir)); errors.Is(err, store.ErrLocked) {
		return fmt.Errorf("this node's server is running: stop it first (%w)", err)
	}
	t, err := token.Open(cfg, slog.New(slog.DiscardHandler))
	if errors.Is(err, hsm.ErrTokenNewer) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w; only this node's token opens its data. Without it, recover from another node, or restore a backup "+
			"(conclave restore)", err)
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if err := datadir.OwnToken(t, m); err != nil {
		return err
	}
	s.Token, s.StopBefore, s.BackupDir = t, stopBefore, cfg.Backup.Directory
	if err := s.Open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return do(s)
}

// AskCustodians is Propose, and writes the request to the file out.
func (s *Survivor) AskCustodians(ctx context.Context, reason string, complete bool, out string, tell Progress) (epoch.Request, error) {
	if err := RoomForRequest(s.Dir, out); err != nil {
		return epoch.Request{}, err
	}
	r, err := s.Propose(ctx, reason, complete, tell)
	if err != nil {
		return r, err
	}
	return r, writeRequest(r, out, tell)
}

// Propose makes the request for the custodians, unless the other members' replies or the node's backups speak against it.
func (s *Survivor) Propose(ctx context.Context, reason string, complete bool, tell Progress) (epoch.Request, error) {
	replies := s.Ask(ctx)
	for _, reply := range replies {
		tell.of(reply)
	}
	if err := s.Judge(replies); err != nil {
		return epoch.Request{}, err
	}
	if len(s.dropped) > 0 {
		tell.of(s.dropped)
	}
	state := s.State()
	tell.of(Extent{Epoch: state.Cluster().Epoch, Events: state.Tree().Size, Until: state.Time().Time(), BackupDir: s.BackupDir})
	// A survivor that was down lacks keys that the backups have, and no running node can tell it so.
	reason, err := s.judgeLoss(ctx, reason, tell)
	if err != nil {
		return epoch.Request{}, err
	}
	request, err := s.Request(reason, complete)
	if err != nil {
		return request, err
	}
	if self, _ := state.Node(s.Self); self.Witness {
		tell.of(WitnessPromoted{})
	}
	return request, nil
}

// readAnswers reads the custodians' files.
func readAnswers(paths []string) ([]epoch.Answer, error) {
	var all []epoch.Answer
	for _, path := range paths {
		text, err := textfile.Read(path, epoch.MaxFile)
		if err != nil {
			return nil, err
		}
		a, err := epoch.ParseAnswer(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, a)
	}
	return all, nil
}

// Recover goes on alone, as the custodians have signed.
func (s *Survivor) Recover(ctx context.Context, files []string, tell Progress) (*Begun, error) {
	r, err := waitingRequest(s.Dir)
	if err != nil {
		return nil, err
	}
	if err := s.checkStop(r.Begin.Complete); err != nil {
		return nil, err
	}
	if r.Begin.Root != s.State().Tree().Root {
		return nil, errors.New("the custodians signed for a different state: give the same --stop-before as for the request, " +
			"if any, or create the request again")
	}
	answers, err := readAnswers(files)
	if err != nil {
		return nil, err
	}
	signed, err := r.Signed(answers)
	if err != nil {
		return nil, err
	}
	// From now on, and not from the request: the server may have run since, and given leases.
	tell.of(Waiting{s.longest()})
	select {
	case <-time.After(s.longest()):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := s.Judge(s.Ask(ctx)); err != nil {
		return nil, err
	}
	if err := s.Begin(signed); err != nil {
		return nil, err
	}
	tell.tellUnusable(s.State())
	return &Begun{s.State(), r}, nil
}
