package vaulttest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/replica"
)

// reach is how far a node can be reached by the others.
type reach int

const (
	connected reach = iota
	frozen          // cut off, with a lease
	down            // cut off, without one
	removed         // another node has its name
)

// Node is a running node.
type Node struct {
	*vault.Vault
	lags atomic.Bool // see Cluster.Lag

	ID      fsm.NodeID
	Token   *soft.Token
	Replica *replica.Replica
	// Certificate is the node's, and Listener its address for clients, on which nothing serves yet.
	Certificate tls.Certificate
	Listener    net.Listener

	c       *Cluster
	dir     string
	reach   reach // under c.mu
	applied int   // entries of c.log, under c.commit
	lease   lease.Lease
	journal *journal.Journal
	usage   *usage.Log
	running *errgroup.Group
	end     context.CancelFunc
}

// newNode makes a node's token and binds its address. It does not run yet.
func (c *Cluster) newNode(id fsm.NodeID) *Node {
	c.t.Helper()
	dir, err := os.MkdirTemp(c.dir, string(id)+"-")
	c.must(err)
	n := &Node{ID: id, c: c, dir: dir, end: func() {}}
	// The cheapest stretching of the PIN: nobody attacks this keystore.
	n.Token, err = soft.Create(filepath.Join(dir, "token"), []byte("123456"), soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}})
	c.must(err)
	n.Listener, err = net.Listen("tcp", "127.0.0.1:0")
	c.must(err)
	return n
}

// clusterAddr is where no raft listens.
const clusterAddr = "127.0.0.1:1"

func (n *Node) description() members.Description {
	return members.Description{ID: n.ID, Datacenter: "dc1", ClusterAddr: clusterAddr, APIAddr: n.Listener.Addr().String(), Software: "test"}
}

// run starts the node; passing is the authority of the one that founded the cluster.
func (n *Node) run(passing *pki.Authority) {
	process := seal.NewBoot()
	c, boot, quiet := n.c, process.ID(), slog.New(slog.DiscardHandler)
	c.t.Helper()
	shown, err := c.NodeCA.IssueNode(pki.ID{Cluster: c.ID, Role: string(fsm.RoleNode), Name: string(n.ID)}, n.Token.Identity().Public(), []string{"127.0.0.1"}, time.Now())
	c.must(err)
	n.Certificate = tls.Certificate{Certificate: [][]byte{shown.Raw}, PrivateKey: n.Token.Identity()}
	n.lease = lastingLease(c, n.ID, boot)
	key := datakey.New([datakey.Size]byte{}) // nobody attacks these logs
	n.journal, err = journal.Open(filepath.Join(n.dir, "log"), key)
	c.must(err)
	n.usage, err = usage.Open(usage.Config{
		Dir: filepath.Join(n.dir, "usage"), Key: key, Node: string(n.ID), Boot: boot, Now: wholeSecond, Logger: quiet,
		Sync: func(*os.File) error { return nil }, // no test pulls the plug
	})
	c.must(err)
	n.Replica = replica.New(replica.Config{Journal: n.journal, Fatal: func(err error) { c.t.Errorf("node %s: %v", n.ID, err) }, Logger: quiet})
	d := n.description()
	cfg := vault.Config{
		Node: n.ID, Boot: boot, Version: "test", ClusterAddr: d.ClusterAddr, APIAddr: d.APIAddr, Token: n.Token, Keys: guard.KeysOf(n.Token), Replica: n.Replica, Journal: n.journal, Usage: n.usage,
		Proposer: port{n}, Peers: port{n}, Lease: n.Lease, AvailableLease: n.Lease, WantAvailableLease: func() {}, Now: wholeSecond, Logger: quiet,
	}
	cfg.SealBoot = process
	if passing != nil {
		cfg.Passing = kept{passing}
	}
	if c.Alter != nil {
		c.Alter(&cfg)
	}
	n.Vault, err = vault.New(cfg)
	c.must(err)
	ctx, end := context.WithCancel(context.WithoutCancel(c.t.Context()))
	n.end, n.running = end, &errgroup.Group{}
	n.running.Go(func() error { return n.usage.Run(ctx) })
	n.running.Go(func() error { return n.Vault.Run(ctx) })
}

// kept is the founder's authority, which a test goes on using after the cluster has another.
type kept struct{ *pki.Authority }

func (k kept) Open() (*pki.Authority, error) { return k.Authority, nil }
func (kept) Destroy() error                  { return nil }

// ended waits for what the node runs.
func (n *Node) ended() error {
	if n.running == nil {
		return nil
	}
	if err := n.running.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// close closes what the node used.
func (n *Node) close() error {
	var errs []error
	if n.running != nil {
		errs = append(errs, n.usage.Close(), n.journal.Close())
	}
	if err := n.Listener.Close(); !errors.Is(err, net.ErrClosed) {
		errs = append(errs, err)
	}
	return errors.Join(append(errs, n.Token.Close())...)
}

// follow applies what the node has not applied yet. The caller holds c.commit.
func (n *Node) follow(log [][]byte) (last any) {
	for ; n.applied < len(log); n.applied++ {
		last = n.Replica.Apply(&raft.Log{Type: raft.LogCommand, Index: uint64(n.applied) + 1, Data: log[n.applied]})
	}
	return last
}

func (n *Node) state() reach {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.reach
}

// wholeSecond is the wall clock without fractions: printed, its times have one length, and tables of them are the same in every run.
func wholeSecond() time.Time { return time.Now().Truncate(time.Second) }

// AwaitTick returns once the nodes' wall clock is past everything that they have recorded so far.
func AwaitTick() {
	for next := wholeSecond().Add(time.Second); wholeSecond().Before(next); {
		time.Sleep(time.Until(next))
	}
}

// still is a clock that stands.
type still struct{}

func (still) Now() time.Duration { return 0 }

// lastingLease is one that does not run out.
func lastingLease(c *Cluster, id fsm.NodeID, boot string) lease.Lease {
	c.t.Helper()
	h, none := lease.NewHolder(string(id), boot, still{}), func() uint64 { return 0 }
	r := h.Renew(none, none)
	c.must(h.Install(lease.Grant{Boot: boot, Seq: r.Seq, Term: 1, GrantSeq: 1, Duration: time.Hour}, none))
	return h.Lease()
}

// Lease is the node's lease. One that is down has none.
func (n *Node) Lease() lease.Lease {
	if s := n.state(); s == down || s == removed {
		return lease.Lease{}
	}
	return n.lease
}

// port is the consensus as a node sees it.
type port struct{ n *Node }

var (
	_ control.Proposer = port{}
	_ control.Peers    = port{}
)

func (p port) leader() *Node {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	if len(p.n.c.started) == 0 { // the founder runs a moment before it is listed
		return p.n
	}
	return p.n.c.started[0]
}

// reaches says why a node does not answer this one.
func (p port) reaches(to *Node) error {
	switch {
	case to == nil:
		return fmt.Errorf("%w: no such node", control.ErrUnavailable)
	case p.n != to && p.n.state() != connected:
		return fmt.Errorf("%w: node %s is cut off", control.ErrUnavailable, p.n.ID)
	case p.n != to && to.state() != connected:
		return fmt.Errorf("%w: node %s: connection refused", control.ErrUnavailable, to.ID)
	}
	return nil
}

func (p port) Propose(_ context.Context, entry []byte) (any, error) {
	if !p.IsLeader() {
		return nil, control.ErrNotLeader
	}
	return p.n.c.propose(entry), nil
}

func (p port) Forward(ctx context.Context, kind string, payload []byte) ([]byte, error) {
	if !p.n.c.HeedsCallers {
		return p.Call(ctx, p.leader().ID, kind, payload)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	answer, err := p.Call(ctx, p.leader().ID, kind, payload)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return answer, err
}

func (p port) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	other := p.n.c.Node(to)
	if err := p.reaches(other); err != nil {
		return nil, err
	}
	// As on a network, what the other node notes about a call does not reach the caller's node.
	return other.Control.HandlePeer(context.WithValue(ctx, policy.AskedKey{}, nil), p.n.ID, kind, payload)
}

func (p port) Throttle(context.Context, int) (func(), error) { return func() {}, nil }

func (p port) Barrier(context.Context) error { return nil }

func (p port) ReadIndex(context.Context) (uint64, error) {
	if c := p.n.c; p.n.lags.Swap(false) {
		c.commit.Lock()
		p.n.follow(c.log)
		c.commit.Unlock()
	}
	l := p.leader()
	return l.Replica.Applied(), p.reaches(l)
}

// AwaitRestriction waits for nodes that are frozen. All others have applied it, or have no lease.
func (p port) AwaitRestriction(ctx context.Context, index uint64) ([]fsm.NodeID, error) {
	for {
		p.n.c.mu.Lock()
		moved := p.n.c.moved
		p.n.c.mu.Unlock()
		var pending []fsm.NodeID
		for _, n := range p.n.c.Nodes() {
			if n.state() == frozen && n.Replica.Applied() < index {
				pending = append(pending, n.ID)
			}
		}
		if len(pending) == 0 {
			return nil, nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return nil, &control.PendingError{Index: index, Pending: pending}
		}
	}
}

func (p port) Applied(id fsm.NodeID, _ string) uint64 { return p.n.c.Node(id).Replica.Applied() }

func (p port) Latest(fsm.NodeID, string) error { return nil }
func (p port) Trouble() error                  { return p.reaches(p.leader()) }
func (p port) IsLeader() bool                  { return p.leader() == p.n }
func (p port) Leader() (fsm.NodeID, bool)      { return p.leader().ID, true }
func (p port) Term() uint64                    { return 1 }

// Voters are the members: everybody votes from the moment of joining.
func (p port) Voters() []fsm.NodeID {
	var all []fsm.NodeID
	for _, n := range p.n.Replica.State().Nodes() {
		all = append(all, n.ID)
	}
	return all
}

func (p port) Gossip(id fsm.NodeID) string {
	if p.reaches(p.n.c.Node(id)) != nil {
		return "dead"
	}
	return "alive"
}
