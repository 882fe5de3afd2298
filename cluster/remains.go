package cluster

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cluster/store"
)

// Remains is what the disk of a stopped node has of a raft group: to go on with it as another group, of this node alone. It has the lock that a running node has.
type Remains struct {
	disk     *disk
	dir      string // of the snapshots; empty: not in files
	snapshot *raft.SnapshotMeta
	last     Position
	used     uint64 // the last index that any record of this node knows
	servers  []raft.Server
}

// Position is an entry's place in a log. Of two logs of a group the one whose last entry is later, by term and then by index, has all that was committed.
type Position struct{ Term, Index uint64 }

// Before reports whether p is earlier than o.
func (p Position) Before(o Position) bool {
	return p.Term < o.Term || p.Term == o.Term && p.Index < o.Index
}

// OpenRemains opens and checks them. Of the configuration it takes DataDir or Storage, Notes, Recorded, Sealer and Logger; Bootstrap says that there may be none.
// ErrBehind: the storage lacks what the node had acknowledged.
func OpenRemains(cfg Config) (_ *Remains, err error) {
	cfg.setDefaults()
	r := &Remains{}
	if r.disk, err = mountDisk(&cfg, cfg.Logger); err != nil {
		return nil, fmt.Errorf("opening storage: %w", err)
	}
	if cfg.Storage == nil {
		r.dir = filepath.Join(cfg.DataDir, snapshotsDir)
	}
	if err := r.survey(&cfg); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Remains) survey(cfg *Config) (err error) {
	if r.snapshot, err = latest(r.disk.snapshots); err != nil {
		return err
	}
	r.servers = r.snapshot.Configuration.Servers
	if err := r.disk.sealed.Verify(r.snapshot.Index); err != nil {
		return err
	}
	if r.last.Term, r.last.Index, err = r.disk.sealed.Last(r.snapshot); err != nil {
		return err
	}
	processes, err := r.disk.sealed.GetUint64(incarnationKey)
	if err != nil && !store.Absent(err) {
		return err
	}
	behind, err := r.disk.sealed.Lacks(r.snapshot, cfg.Recorded, processes, cfg.Bootstrap)
	if err == nil && behind {
		err = fmt.Errorf("%w: recover from another node, or restore a backup", ErrBehind)
	}
	r.used = max(r.last.Index, r.disk.sealed.Said().Entry, cfg.Recorded)
	return err
}

// Last is the last entry, committed or not; zero: there is none.
func (r *Remains) Last() Position { return r.last }

// Next is an index that no entry of this node has had.
func (r *Remains) Next() uint64 { return r.used + 1 }

// HasBegun reports whether a group began at an index on a stopped node's disk (Begin), and nothing has come after that.
func HasBegun(cfg Config, index uint64) (bool, error) {
	cfg.setDefaults()
	d, err := mountDisk(&cfg, cfg.Logger)
	if err != nil {
		return false, fmt.Errorf("opening storage: %w", err)
	}
	snapshot, err := latest(d.snapshots)
	if err != nil {
		snapshot = &raft.SnapshotMeta{}
	}
	return snapshot.Index == index, errors.Join(err, d.close())
}

// Replay gives the latest snapshot, if there is one, and then all commands behind it. Some may never have been committed: nobody is left who knows.
func (r *Remains) Replay(restore func(io.Reader) error, apply func(index uint64, command []byte) error) error {
	if r.snapshot.Index > 0 {
		_, content, err := r.disk.snapshots.Open(r.snapshot.ID)
		if err != nil {
			return fmt.Errorf("opening the latest snapshot: %w", err)
		}
		if err := errors.Join(restore(content), content.Close()); err != nil {
			return fmt.Errorf("reading the latest snapshot: %w", err)
		}
	}
	for i := r.snapshot.Index + 1; i <= r.last.Index; i++ {
		var l raft.Log
		if err := r.disk.sealed.GetLog(i, &l); err != nil {
			return fmt.Errorf("log entry %d: %w", i, err)
		}
		if l.Type == raft.LogConfiguration {
			r.servers = raft.DecodeConfiguration(l.Data).Servers
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if err := apply(i, l.Data); err != nil {
			return fmt.Errorf("log entry %d: %w", i, err)
		}
	}
	return nil
}

// Voters are those of the group by the latest configuration, once Replay has read it: more than half of them elect a leader.
func (r *Remains) Voters() (all []NodeID) {
	for _, s := range r.servers {
		if s.Suffrage == raft.Voter {
			all = append(all, nodeOf(s.ID))
		}
	}
	return all
}

// Begin has a group of one voter begin here, with a state at an index from Next on. The moment at which the snapshot gets its name decides: before it the node is
// what it was, and after it the only one of the new group. What is left of the old one then is earlier than the snapshot, and never read again.
func (r *Remains) Begin(only Member, index uint64, state func(io.Writer) error) error {
	if index < r.Next() {
		return fmt.Errorf("cluster: a group cannot begin at index %d, when there are entries up to %d", index, r.used)
	}
	term, err := r.disk.sealed.GetUint64(store.KeyCurrentTerm)
	if err != nil && !store.Absent(err) {
		return err
	}
	if next := max(1, term, r.last.Term, r.disk.sealed.Said().Term); next > term {
		term = next
		if err := r.disk.sealed.SetUint64(store.KeyCurrentTerm, term); err != nil {
			return err
		}
	}
	_, addresses := raft.NewInmemTransport("") // a snapshot also has its members in a form that nobody reads
	voter := raft.Configuration{Servers: []raft.Server{only.server()}}
	sink, err := r.disk.snapshots.Create(raft.SnapshotVersionMax, index, term, voter, index, addresses)
	if err != nil {
		return fmt.Errorf("the first snapshot: %w", err)
	}
	if err := state(sink); err != nil {
		return errors.Join(fmt.Errorf("the first snapshot: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("the first snapshot: %w", err)
	}
	return r.clear(sink.ID())
}

// clear removes what was before a snapshot. If it does not come to that, raft does so in time.
func (r *Remains) clear(snapshot string) error {
	first, err := r.disk.sealed.FirstIndex()
	if err != nil {
		return err
	}
	if first > 0 {
		if err := r.disk.sealed.DeleteRange(first, r.last.Index); err != nil {
			return err
		}
	}
	if r.dir == "" {
		return nil
	}
	all, err := os.ReadDir(r.dir)
	for _, e := range all {
		if e.Name() != snapshot {
			err = errors.Join(err, os.RemoveAll(filepath.Join(r.dir, e.Name())))
		}
	}
	return err
}

// Close releases them.
func (r *Remains) Close() error { return r.disk.close() }

// Standing is how a member of a group finds it.
type Standing struct {
	Leader NodeID   // that it follows, perhaps itself; empty: none
	Votes  bool     // it can elect one
	Last   Position // of its log
}

func standingOf(n *Node) (s Standing, err error) {
	r, err := n.running()
	if err != nil {
		return s, err
	}
	s.Leader, _ = n.Leader()
	for _, server := range n.servers() {
		s.Votes = s.Votes || server.ID == n.self && server.Suffrage == raft.Voter && !n.behind.Load()
	}
	s.Last.Index = r.LastIndex()
	s.Last.Term, err = strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	return s, err
}

// AskStanding asks a member on behalf of one that does not run, by that one's key. ErrUnreachable: it does not answer. ErrNotMember: it knows no member with that key.
func AskStanding(ctx context.Context, network Network, clusterID string, id NodeID, key crypto.Signer, to Member) (Standing, error) {
	if network == nil {
		network = &tcp{}
	}
	cert, err := NewCertificate(clusterID, id, key)
	if err != nil {
		return Standing{}, err
	}
	var s Standing
	err = callOnce(ctx, network, &identity{clusterID: clusterID, cert: cert}, to, func(conn *grpc.ClientConn) (err error) {
		s, err = invoke[Standing](ctx, conn, methodStanding, nothing{})
		return err
	})
	return s, err
}

// Meet asks a machine how it stands that was given up, and that may run with others who know nothing of that. If it calls this node a stranger in turn, what it shows for that is judged
// (Config.Succeeded). The errors are AskStanding's.
func (n *Node) Meet(ctx context.Context, to Member) (Standing, error) {
	var s Standing
	err := callOnce(ctx, n.cfg.Network, n.identity, to, func(conn *grpc.ClientConn) (err error) {
		if s, err = invoke[Standing](ctx, conn, methodStanding, nothing{}); errors.Is(err, ErrNotMember) {
			n.members.askWhy(ctx, conn)
		}
		return err
	})
	return s, err
}

// callOnce has a connection to a machine that need not be a member. ErrUnreachable: it is not there.
func callOnce(ctx context.Context, network Network, self *identity, to Member, do func(*grpc.ClientConn) error) error {
	conn, err := dialTLS(ctx, network.Dial, to.Addr, self.client(protoNode, to.server().ID))
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnreachable, to.ID, err)
	}
	defer conn.Close()
	client, err := grpc.NewClient("passthrough:///"+to.Addr, clientOptions(once(conn), frameSlack)...)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnreachable, to.ID, err)
	}
	defer client.Close()
	return do(client)
}
