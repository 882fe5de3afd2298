package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cluster/rejoin"
	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/token"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/members"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// Files of a node's data directory. raft's own are below cluster.
const (
	membershipFile = datadir.MembershipFile
	foundingFile   = "founding.entry"
	reissuedFile   = "administrator.crt" // DER, until the cluster has recorded it or refused
	journalDir     = datadir.JournalDir
	usageDir       = datadir.UsageDir
	clusterDir     = "cluster"
	// notesDir lies apart from raft's files, because it says what they must have.
	notesDir = datadir.NotesDir
	// backupFile says what this node saved last.
	backupFile = "backup.json"
	// givenUpFile says why the node can never start again.
	givenUpFile = "given-up"
	// restartFile has the master of a node with seal: peers, under a key that no disk has.
	restartFile = "restart"
	// livedFile says when the cluster was last in use with this node.
	livedFile = "lived"
)

// ErrNoCluster: the data directory belongs to no cluster yet.
var ErrNoCluster = errors.New("this node belongs to no cluster yet; on the cluster's first node run: conclave init --config FILE; on others set join.token_file")

// errRestores is ErrNoCluster on a machine that is to bring one back. Who founded another one there would lose the way to the keys that custodians are opening.
var errRestores error = restoring{}

type restoring struct{}

func (restoring) Error() string {
	return "this machine is to bring a cluster back, and waits for its custodians' answers: conclave restore BACKUP --config FILE --answer FILE …, with the same --log as before. " +
		"If the request was that of conclave migrate, give the answers to that command. " +
		"To use the machine for something else, move its data directory aside: the answers open only with the token there"
}

// Is makes it an ErrNoCluster.
func (restoring) Is(target error) bool { return target == ErrNoCluster }

// restores reports whether custodians were asked to bring a cluster back on this machine.
func restores(dir string) bool {
	q, err := keptRequest(dir)
	return err == nil && q.Generation != 0 && !q.Rehearsal // 0: of conclave recover, on a node
}

// ErrGivenUp: the cluster began another epoch without this node.
var ErrGivenUp = errors.New("the cluster has gone on without this node")

// LoadMembership reads to which cluster the node of a data directory belongs. ErrNoCluster: to none yet. ErrGivenUp: to none any more.
// It fails as datadir.Check does for a directory of another release.
func LoadMembership(dir string) (members.Membership, error) {
	var m members.Membership
	if err := datadir.Check(dir); err != nil {
		return m, err
	}
	if why, err := os.ReadFile(filepath.Join(dir, givenUpFile)); err == nil {
		return m, fmt.Errorf("%w: %s", ErrGivenUp, why)
	}
	b, err := os.ReadFile(filepath.Join(dir, membershipFile))
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, clusterDir, "raft.db")); err == nil { // it would found another cluster, or join with a spent token
			return m, fmt.Errorf("%s has the data of a node, and %s, which says of which one, is lost; %s", dir, membershipFile, giveBack)
		}
		if restores(dir) {
			return m, errRestores
		}
		return m, ErrNoCluster
	}
	if err != nil {
		return m, err
	}
	var file membershipText
	if err := json.Unmarshal(b, &file); err != nil {
		return m, fmt.Errorf("%s is damaged: %w; %s", membershipFile, err, giveBack)
	}
	if file.Format != datadir.Format || !whole(file.Membership) {
		return m, fmt.Errorf("%s is damaged: a part of it is missing; %s", membershipFile, giveBack)
	}
	return file.Membership, nil
}

// membershipText is the content of membershipFile.
type membershipText struct {
	Format int `json:"format"`
	members.Membership
}

// giveBack is what helps where a file is gone that no other node has.
const giveBack = "bring it back from any backup of this node. If you have none, " + rejoin.Advice

// mendMembership brings back what was lost or damaged of the membership, from the copy that lies among the notes, with a checksum; or the copy.
func mendMembership(dir string) error {
	path, spare := filepath.Join(dir, membershipFile), filepath.Join(dir, notesDir, membershipFile)
	now, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil // whoever needs it says so
	}
	kept, err := os.ReadFile(spare)
	if err == nil {
		kept, err = store.WithoutSum(kept)
	}
	switch {
	case err == nil && !bytes.Equal(kept, now):
		return wholefile.Replace(path, kept)
	case err != nil && json.Valid(now):
		return copyMembership(dir, now)
	}
	return nil
}

func copyMembership(dir string, text []byte) error {
	if err := os.MkdirAll(filepath.Join(dir, notesDir), 0o700); err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dir, notesDir, membershipFile), store.WithSum(text))
}

func whole(m members.Membership) bool {
	return m.ClusterID != "" && m.Node != "" && len(m.GossipKey) != 0 && len(m.Key()) != 0
}

// saveMembership makes the node a member, for ever: it refuses a membership with which the node could not start.
func saveMembership(dir string, m members.Membership) error {
	if !whole(m) {
		return errors.New("the cluster's answer lacks a part of the membership; nothing was written")
	}
	b, err := json.MarshalIndent(membershipText{datadir.Format, m}, "", "  ")
	if err != nil {
		return err
	}
	if err := copyMembership(dir, b); err != nil { // first: it is what counts
		return err
	}
	return wholefile.Replace(filepath.Join(dir, membershipFile), b)
}

// TokenPath is where the embedded token of a data directory lies; its lock file has ".lock" behind it.
func TokenPath(dir string) string { return filepath.Join(dir, token.SoftFile) }

// Locks are the files of a data directory on which a running server has a lock: the embedded token's if it has one, and the log's.
func Locks(dir string) []string {
	return []string{TokenPath(dir) + ".lock", filepath.Join(dir, clusterDir, "raft.db")}
}

// joinTimeout bounds one try with one address; joinPause spaces rounds over all of them.
const (
	joinTimeout = 10 * time.Second
	joinPause   = time.Second
	joinRounds  = 10
	maxToken    = 16 << 10
)

// join reads who this node is; if it belongs to no cluster yet, it joins with its one-time token.
func (n *node) join(ctx context.Context) error {
	var err error
	n.membership, err = LoadMembership(n.cfg.DataDir)
	if errors.Is(err, ErrNoCluster) && n.cfg.Join.TokenFile != "" {
		n.membership, err = n.joinWith(ctx)
		if err == nil {
			err = saveMembership(n.cfg.DataDir, n.membership)
		}
	}
	if err != nil {
		return fmt.Errorf("membership: %w", err)
	}
	if n.membership.Node != describe(n.cfg).ID {
		return fmt.Errorf("this data directory is node %q's and the configuration says %q: a node keeps its name", n.membership.Node, n.cfg.Node)
	}
	n.written.Store(&n.membership)
	return nil
}

func (n *node) joinWith(ctx context.Context) (members.Membership, error) {
	text, err := wholefile.ReadPrivate(n.cfg.Join.TokenFile, maxToken)
	if err != nil {
		return members.Membership{}, fmt.Errorf("join.token_file: %w", err)
	}
	t, err := members.ParseJoinToken(string(text))
	if err != nil {
		return members.Membership{}, fmt.Errorf("join.token_file: %w", err)
	}
	if string(t.Node) != n.cfg.Node {
		return members.Membership{}, fmt.Errorf("the join token is for node %q and this is %q", t.Node, n.cfg.Node)
	}
	payload, err := members.JoinRequest(t, describe(n.cfg), n.token)
	if err != nil {
		return members.Membership{}, err
	}
	return n.askToJoin(ctx, t, payload)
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

// wanLease fits the WAN timers: it must outlast an election.
func wanLease() lease.Config {
	return lease.Config{D: 10 * time.Second, Available: lease.Default().Available, Rho: lease.Default().Rho}
}
