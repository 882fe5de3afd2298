package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/cluster/store"
)

const (
	// raftIOTimeout bounds one message between nodes, plus raftDiskTime on a slow disk. Snapshots get more, by size.
	raftIOTimeout = 5 * time.Second
	// raftConnsPerNode is raft's pool: one for entries, one for heartbeats, one spare. A pipeline keeps its connection.
	raftConnsPerNode = 3
)

// engine is a running raft with the transport below it.
type engine struct {
	raft      *raft.Raft
	transport *raftTransport
	beats     *heartbeats
	stream    *raftStream
	screening sync.WaitGroup
	unscreen  context.CancelFunc
}

// startRaft restores the FSM from the latest snapshot, and starts raft. ctx bounds raft's connections.
func (n *Node) startRaft(ctx context.Context) (*engine, error) {
	stream := newRaftStream(ctx, n.port.queues[protoRaft], n.advertise, n.dialRaft, n.raftDiskTime)
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider:   addressBook{n},
		Logger:                  (&bridge{log: n.log, mute: "failed to decode incoming command"}).logger("raft-net"), // raftConn says to whom
		Stream:                  stream,
		MaxPool:                 raftConnsPerNode,
		MaxRPCsInFlight:         raftInFlight,
		Timeout:                 raftIOTimeout,
		MsgpackUseNewTimeFormat: true,
	})
	n.stream.Store(stream)
	n.wire.Store(transport)
	e := &engine{transport: &raftTransport{
		NetworkTransport: transport, within: func() time.Duration { return n.timers().Heartbeat },
		heard: make(chan raft.RPC), sends: n.sendsTo, term: n.term, refused: n.refusedRaft,
		undoes: n.members.undoes, trim: n.Eraser.trim, hasCut: n.Eraser.hasCut,
		mayLead:  func(id raft.ServerID) bool { return n.members.mayLead(n.members.known(), machineIn(id)) },
		abstains: n.mustNotCampaign, stuck: n.disk.stuck,
	}, stream: stream}
	e.beats = &heartbeats{raftTransport: e.transport, timers: n.timers}
	point := &restorePoint{disk: n.disk}
	e.transport.node, e.transport.match = n, point.match
	n.transport.Store(e.transport)
	ctx, e.unscreen = context.WithCancel(ctx)
	e.screening.Go(func() { e.transport.screen(ctx, n.behind.Load) })
	if err := n.bootstrap(); err != nil {
		e.closeTransport()
		return nil, fmt.Errorf("bootstrapping raft: %w", err)
	}
	fsm := &commandFSM{inner: n.cfg.FSM, applied: n.NotifyApplied, restored: point.restored}
	r, err := raft.NewRaft(n.raftConfig(), fsm, n.disk.logs, n.disk.stable, n.disk.snapshots, e.beats)
	if err != nil {
		e.closeTransport()
		return nil, fmt.Errorf("starting raft: %w", err)
	}
	e.raft = r
	return e, nil
}

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = n.self
	timers := n.raftTimers()
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = timers.Heartbeat, timers.Election, timers.LeaderLease
	c.CommitTimeout = 5 * timers.Commit // also the pause before entries that did not arrive are sent again
	c.SnapshotInterval = n.cfg.SnapshotInterval
	c.SnapshotThreshold = n.cfg.SnapshotThreshold
	c.TrailingLogs = n.cfg.TrailingLogs
	c.MaxAppendEntries = raftEntries
	c.ShutdownOnRemove = false // a removed node goes on, to say what it is; it can neither vote nor hold a lease
	c.NoLegacyTelemetry = true
	// A dead node would cause three lines a second. The status names it, and entries that do not arrive are in the log.
	c.Logger = (&bridge{log: n.log, mute: "failed to heartbeat to", unsent: rate.NewLimiter(rate.Every(time.Minute), 1)}).logger("raft")
	return c
}

// bootstrap makes this node the only voter of a new cluster, unless it has a log or has seen an election.
// It makes the two writes of raft.BootstrapCluster, which refuses to continue after a crash between them.
func (n *Node) bootstrap() error {
	if !n.cfg.Bootstrap || !n.disk.fresh || n.behind.Load() {
		return nil
	}
	term, err := n.disk.stable.GetUint64(store.KeyCurrentTerm)
	if term > 1 || (err != nil && !store.Absent(err)) {
		return err
	}
	if err := n.disk.stable.SetUint64(store.KeyCurrentTerm, 1); err != nil {
		return err
	}
	self := raft.Server{Suffrage: raft.Voter, ID: n.self, Address: raft.ServerAddress(n.advertise)}
	voters := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{self}})
	return n.disk.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: voters})
}

// stop ends raft. Connections are closed between asking it to stop and waiting for it, because its goroutines sit in them.
func (e *engine) stop() error {
	stopping := e.raft.Shutdown()
	e.closeTransport()
	defer e.beats.sending.Wait()
	return stopping.Error()
}

func (e *engine) closeTransport() {
	e.transport.Close() // first: it must know why its listener ends
	e.stream.shut()
	e.transport.CloseStreams()
	e.unscreen()
	e.screening.Wait()
}
