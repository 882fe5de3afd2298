package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// joinTimeout bounds one try with one address; joinPause spaces rounds over all of them.
const (
	joinTimeout = 10 * time.Second
	joinPause   = time.Second
	joinRounds  = 10
)

// MaxJoinToken bounds the text of a join token, in bytes.
const MaxJoinToken = 16 << 10

// Joined is the result of Join.
type Joined struct {
	Fingerprint fsm.Fingerprint // of the node's keys, which custodians compare
	MadePIN     bool            // the PIN file was created; this is also set after an error
	// Warning says why the node cannot catch up yet; empty if nothing is in its way.
	Warning string
	// Saved has the lost nodes' settings. It is nil unless the cluster was restored recently.
	Saved *savedsettings.Record
}

// Join makes this machine a member of the token's cluster, and starts nothing. After a failure it can be called again.
func Join(ctx context.Context, cfg config.Config, t members.JoinToken) (joined Joined, err error) {
	if m, err := datadir.LoadMembership(cfg.DataDir); err == nil {
		return joined, fmt.Errorf("%s already belongs to node %s of cluster %s; nothing was changed", cfg.DataDir, m.Node, m.ClusterID)
	} else if !errors.Is(err, datadir.ErrNoCluster) {
		return joined, err
	}
	if err := cfg.CheckSealChosen(); err != nil {
		return joined, err
	}
	if joined.MadePIN, err = token.MakePIN(cfg); err != nil {
		return joined, err
	}
	n := &node{cfg: cfg, log: slog.New(slog.DiscardHandler)}
	if n.token, err = token.OpenOrCreate(cfg, n.log); err != nil {
		return joined, err
	}
	defer func() { err = errors.Join(err, n.token.Close()) }()
	self, err := cfg.Member().Describe(n.token)
	if err != nil {
		return joined, err
	}
	joined.Fingerprint = self.RosterNode().Fingerprint()
	m, err := n.redeem(ctx, t)
	if err != nil {
		return joined, err
	}
	joined.Warning = m.AddressConflict()
	joined.Saved = savedsettings.Parse(m.SavedSettings)
	return joined, datadir.SaveMembership(cfg.DataDir, m)
}

// join reads who this node is; if it belongs to no cluster yet, it joins with its one-time token.
func (n *node) join(ctx context.Context) error {
	var err error
	n.membership, err = datadir.LoadMembership(n.cfg.DataDir)
	if errors.Is(err, datadir.ErrNoCluster) && n.cfg.Join.TokenFile != "" {
		n.membership, err = n.joinWith(ctx)
		if err == nil {
			err = datadir.SaveMembership(n.cfg.DataDir, n.membership)
		}
	}
	if err != nil {
		return fmt.Errorf("membership: %w", err)
	}
	if n.membership.Node != n.cfg.Member().ID {
		return fmt.Errorf("this data directory belongs to node %q, but the configuration says %q: a node cannot be renamed",
			n.membership.Node, n.cfg.Node)
	}
	n.written.Store(&n.membership)
	return nil
}

func (n *node) joinWith(ctx context.Context) (members.Membership, error) {
	text, err := stall.Read(ctx, n.cfg.Join.TokenFile, func(path string) ([]byte, error) {
		return wholefile.ReadPrivate(path, MaxJoinToken)
	})
	if err != nil {
		return members.Membership{}, fmt.Errorf("join.token_file: %w", err)
	}
	t, err := members.ParseJoinToken(string(textfile.Unmarked(text)))
	if err != nil {
		return members.Membership{}, fmt.Errorf("join.token_file: %w", err)
	}
	return n.redeem(ctx, t)
}

// redeem exchanges a join token for membership.
func (n *node) redeem(ctx context.Context, t members.JoinToken) (members.Membership, error) {
	if string(t.Node) != n.cfg.Node {
		return members.Membership{}, fmt.Errorf("the join token is for node %q and this is %q", t.Node, n.cfg.Node)
	}
	payload, err := members.JoinRequest(t, n.cfg.Member(), n.token)
	if err != nil {
		return members.Membership{}, err
	}
	m, err := n.askToJoin(ctx, t, payload)
	if err == nil {
		m.Seed, err = datadir.NewSeed(n.cfg.DataDir, n.token, m.Level)
	}
	if conflict := m.AddressConflict(); conflict != "" {
		n.log.Warn("another member has this node's address", "detail", conflict)
	}
	if saved := savedsettings.Parse(m.SavedSettings); err == nil && saved != nil {
		if review := saved.Review(n.cfg, ""); review.Node == "" || len(review.Left) > 0 {
			n.log.Warn("the cluster was restored: check this node's settings", "detail", review.String())
		}
		err = saved.Keep(n.cfg.DataDir) // the next node may join through this one
	}
	return m, err
}

// addressConflict is that of the node's join, until the node has received the log up to its admission.
func (n *node) addressConflict() string {
	if m := n.written.Load(); m != nil && n.replica.Applied() < m.Index {
		return m.AddressConflict()
	}
	return ""
}

// leaderless says why this node has no leader; empty if it has one.
func (n *node) leaderless(ctx context.Context) string {
	why := n.vault.Members.Leaderless(ctx)
	if why == "" {
		return ""
	}
	return cmp.Or(n.addressConflict(), why)
}

// askToJoin goes round the addresses of the token until one node gives an answer.
func (n *node) askToJoin(ctx context.Context, t members.JoinToken, payload []byte) (members.Membership, error) {
	var last error
	for range joinRounds {
		for _, door := range t.Doors {
			m, err := joinAt(ctx, door, payload)
			if err == nil {
				n.log.Info("joined", "cluster", m.ClusterID, "through", door.Addr)
				return m, nil
			}
			if !errors.Is(err, control.ErrUnavailable) && !errors.Is(err, cluster.ErrUnreachable) {
				return m, err
			}
			last = err
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return members.Membership{}, ctx.Err()
		}
	}
	return members.Membership{}, fmt.Errorf("no node of the cluster could admit this one: %w", last)
}

func joinAt(ctx context.Context, door members.Door, payload []byte) (members.Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	raw, err := cluster.JoinCall(ctx, nil, door.Addr, cluster.Fingerprint(door.Key), payload)
	if err != nil {
		return members.Membership{}, err
	}
	return members.JoinReply(raw)
}
