package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/internal/refusal"
)

// drainTime bounds the wait for answers that raft still owes.
const drainTime = time.Second

// longestHandOver bounds the handover of a node that stops, because the packaged unit kills the process after 15 s.
const longestHandOver = 8 * time.Second

// Node is this process's part in the cluster. Its methods may be used while Run runs; before and after they return ErrStopped
// or the zero value.
type Node struct {
	cfg       Config
	log       *slog.Logger
	identity  *identity
	self      raft.ServerID
	advertise string
	tcp       *tcp
	port      *port
	disk      *disk
	logs      raft.LogStore
	behind    atomic.Bool // the storage lacks something that raft had acknowledged
	distant   atomic.Bool // the round trips call for WAN()

	fitting       sync.Mutex    // held while raft's timers are reloaded
	electionTimer electionTimer // guarded by fitting

	raft     atomic.Pointer[raft.Raft]
	stream   atomic.Pointer[raftStream]
	wire     atomic.Pointer[raft.NetworkTransport]
	teller   *teller
	futures  *futures
	members  *membership
	handover *handover
	links    *links
	failover *failover
	control  *pool // renewals and reads
	bulk     *pool // calls

	transport atomic.Pointer[raftTransport]
	transfer  transfer
	throttle  throttle
	writing   *semaphore.Weighted // see writeSlots
	elections elections
	parts     parts

	Gossip *Gossip
	// Leases are this node's, and while it leads those of all.
	Leases *Leases
	// Eraser removes old states and entries from this node's disk.
	Eraser *Eraser
	tenure atomic.Pointer[lease.Table] // non-nil while this node leads and knows what it leads

	applied    *signal // the FSM moved
	leadership *signal // the leader, the term or the tenure may have changed

	reads    *flight       // ReadIndex callers on this node
	confirms *flight       // ReadIndex requests of other nodes to this leader
	asking   chan struct{} // holds a token while Alive waits for raft

	started  atomic.Bool
	stopped  chan struct{}
	stopOnce sync.Once
}

// New opens the stores and the cluster port. It starts nothing; the Node must be run or closed.
func New(cfg Config) (*Node, error) {
	cfg.setDefaults()
	network := openTCP(cfg.Notes)
	if cfg.Network == nil {
		cfg.Network = network
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cert, err := NewCertificate(cfg.ClusterID, cfg.ID, cfg.Key)
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, tcp: network, log: cfg.Logger.With("node", string(cfg.ID)),
		identity: &identity{clusterID: cfg.ClusterID, cert: cert, hybridOnly: cfg.HybridOnly},
		futures:  newFutures(),
		applied:  newSignal(), leadership: newSignal(), stopped: make(chan struct{}), asking: make(chan struct{}, 1),
	}
	n.members, n.teller = &membership{node: n, vouched: newVouching(), strangers: newVouching(), asking: make(chan struct{}, maxAsking)}, newTeller(n)
	n.control, n.bulk = newPool(n.dialNode, n.connectTime), newPool(n.dialNode, n.connectTime)
	n.links, n.throttle.node = newLinks(n), n
	n.writing = semaphore.NewWeighted(writeSlots * slotShares)
	n.reads, n.confirms = newFlight(n.stopped, n.askReadIndex), newFlight(n.stopped, n.confirm)
	n.self = serverID(cfg.ID, n.identity.self())
	if err := n.open(); err != nil {
		return nil, err
	}
	n.Leases, n.handover = newLeases(n), &handover{node: n}
	n.Gossip = &Gossip{cfg: cfg, tcp: network, log: n.log, addr: n.advertise, refusals: refusal.New(n.log, "gossip")}
	return n, nil
}

func (n *Node) open() error {
	d, err := mendDisk(&n.cfg, n.log)
	if err != nil {
		return fmt.Errorf("opening storage: %w", err)
	}
	if n.members.noted, err = openNoted(&n.cfg, d.fresh); err != nil {
		return errors.Join(err, d.close())
	}
	n.disk, n.logs = d, d.logs
	if n.Eraser, err = newEraser(n); err != nil {
		return errors.Join(fmt.Errorf("opening storage: %w", err), d.close())
	}
	listener, err := n.cfg.Network.Listen(n.cfg.Bind)
	if err != nil {
		return errors.Join(fmt.Errorf("cluster port: %w", err), d.close())
	}
	n.behind.Store(d.behind)
	n.advertise = n.cfg.Advertise
	if n.advertise == "" {
		n.advertise = listener.Addr().String()
	}
	n.port = newPort(listener, n.cfg.Descriptors, n.identity, n.members.admit, n.log)
	n.port.refusals.Also = n.cfg.Refused
	return nil
}

// Addr is the address that other nodes dial.
func (n *Node) Addr() string { return n.advertise }

// dialNode and dialRaft connect to a node and make sure that it is the machine.
func (n *Node) dialNode(ctx context.Context, to raft.Server) (net.Conn, error) {
	return n.dial(ctx, protoNode, to)
}

// dialRaft: a leader sends entries to whom its configuration has, also to one that is to leave until it has left. Anybody else's may be old.
func (n *Node) dialRaft(ctx context.Context, to raft.Server) (net.Conn, error) {
	if n.tenure.Load() == nil {
		if err := n.members.admitRaft(ctx, nodeOf(to.ID), machineIn(to.ID), false); err != nil {
			return nil, err
		}
	}
	return n.dial(ctx, protoRaft, to)
}

// Run takes part in the cluster until ctx ends, which is no error, or until the node must stop: the disk has failed, or the
// port. It owns every goroutine of the node and closes everything before it returns.
func (n *Node) Run(ctx context.Context) (err error) {
	if !n.started.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer func() { err = errors.Join(err, n.release()) }()
	// Raft's connections outlive ctx by the handover.
	e, err := n.startRaft(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	n.raft.Store(e.raft)
	n.failover = &failover{node: n}
	servers := map[string]*grpc.Server{
		protoNode: newPeerServer(n), protoStranger: newStrangerServer(n), protoJoin: newJoinServer(n.cfg.JoinHandler, n.port.refusals),
	}

	// Two groups: the outer one serves what raft needs to say goodbye, and ends when the inner one has ended.
	serving, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	defer hangUp()
	outer, serving := errgroup.WithContext(serving)
	outer.Go(func() error { return n.port.serve(serving) })
	outer.Go(func() error { return n.serveRelay(serving) })
	for proto, s := range servers {
		outer.Go(func() error { return serveQueue(s, n.port.queues[proto]) })
	}
	outer.Go(func() error {
		defer hangUp()
		defer n.port.close()
		failed := n.work(ctx, serving)
		return errors.Join(failed, n.shutdown(ctx, e, servers))
	})
	return outer.Wait()
}

// work runs the loops until ctx ends or something fails, serving the port included.
func (n *Node) work(ctx, serving context.Context) error {
	inner, ctx := errgroup.WithContext(ctx)
	for _, loop := range []func(context.Context) error{
		n.watchLeadership, n.Leases.renewLoop, n.reconcileLoop, n.Gossip.loop, n.reads.loop, n.confirms.loop, n.teller.loop, n.watchDisk, n.Leases.watchClocks, n.catchUp, n.compact, n.announce, n.handover.loop, n.Eraser.loop,
		n.links.loop, n.failover.loop, n.Leases.lengthLoop, n.probeDisk, n.probeDevice, n.replaceLostSnapshots,
	} {
		inner.Go(func() error { return loop(ctx) })
	}
	inner.Go(func() error { return n.tcp.saveLoop(ctx, n.log) })
	inner.Go(func() error {
		select {
		case <-serving.Done():
			return context.Cause(serving)
		case <-ctx.Done():
			return nil
		}
	})
	return inner.Wait()
}

// watchDisk ends Run at the first failure of the disk: raft only steps down and goes on, with pages that may be lost.
func (n *Node) watchDisk(ctx context.Context) error {
	for hung := false; ; {
		select {
		case <-n.disk.fault.Failed():
			return fmt.Errorf("the disk has failed, the node must stop: %w", n.disk.fault.Err())
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
		switch err := n.disk.stuck(); {
		case err != nil && !hung:
			n.log.Error("this node leads nobody now", "err", err)
		case err == nil && hung:
			n.log.Warn("the disk answers again")
		}
		hung = n.disk.stuck() != nil
	}
}

// shutdown order: hand the leadership over while everything still runs; take no new requests and let raft answer the old ones;
// end raft; then the servers, whose handlers now find nothing to wait for.
func (n *Node) shutdown(ctx context.Context, e *engine, servers map[string]*grpc.Server) error {
	n.handOver(context.WithoutCancel(ctx))
	n.port.leaving.Store(true)
	n.stopOnce.Do(func() { close(n.stopped) })
	if !n.futures.drain(drainTime) {
		n.log.Warn("raft owes answers at shutdown")
	}
	n.raft.Store(nil)
	err := e.stop()
	n.tenure.Store(nil)
	n.control.close()
	n.bulk.close()
	n.links.probes.close()
	n.port.close()
	for _, s := range servers {
		s.Stop()
	}
	n.teller.all.Wait() // its connections are closed, and no request comes that could need it
	return err
}

// handOver makes another voter leader, if this one leads and there is one that answers.
func (n *Node) handOver(ctx context.Context) {
	if !n.IsLeader() || len(n.Voters()) < 2 || n.disk.fault.Err() != nil {
		return
	}
	// It spares the others an election, and must not take longer than one.
	ctx, cancel := context.WithTimeout(ctx, min(n.timers().Heartbeat+commitFsyncs*n.quorumFsyncLatency(0), longestHandOver))
	defer cancel()
	if err := n.StepDown(ctx); err != nil {
		n.log.Debug("leadership was not handed over", "err", err)
	}
}

// StepDown hands the leadership to another voter, before this node is stopped or upgraded: it spares the others an election.
// ErrNotLeader if there is nothing to hand over.
func (n *Node) StepDown(ctx context.Context) error {
	return n.transferTo(ctx, "")
}

// serveQueue runs a gRPC server until its queue closes.
func serveQueue(s *grpc.Server, q *connQueue) error {
	err := s.Serve(q)
	if errors.Is(err, net.ErrClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// Close releases what New opened, for a Node that is not run. After Run it does nothing.
func (n *Node) Close() error {
	if !n.started.CompareAndSwap(false, true) {
		return nil
	}
	return n.release()
}

func (n *Node) release() error {
	n.stopOnce.Do(func() { close(n.stopped) })
	n.port.close()
	return n.disk.close()
}
