package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A trial is a test of a link that finds faults which the regular probes miss. A probe is small, and uses a connection that is already
// open. A trial sends a full-size packet in each direction, and sometimes opens a new connection to do so. Trials have their own
// connections, because one lost packet stalls a connection.
const (
	// trialPeriod is the time between two rounds of trials on a link. It is halved after a failed round, until the link either passes again
	// or counts as impaired.
	trialPeriod = 3 * time.Second
	// handshakePeriod is the time between two trials that open a new connection on a healthy link. It is longer than trialPeriod, because
	// each handshake costs a signature in the HSMs of both nodes.
	handshakePeriod = 20 * time.Second
	// After relayRounds failed rounds of trials, the node tests whether a relay works better. After impairedRounds, the link counts as
	// impaired. That happens within 9 s of a fault.
	relayRounds, impairedRounds = 3, 5
	// frameBytes and jumboBytes are the sizes of a trial's message, chosen to fill an Ethernet frame and a jumbo frame. To save bandwidth
	// between sites, jumboBytes is used there only for the trial of a new connection.
	frameBytes, jumboBytes = 1500, 9216
)

var errTrialSize = errors.New("cluster: the trial is too large")

// trials is the state of one link's trials. It is guarded by links.mu.
type trials struct {
	began time.Time // when the last round began
	// kept is the most recently opened connection that passed a trial. It stays open for later trials, and is nil if there is no such
	// connection.
	kept *pool
	// opened is when the kept connection passed its first trial. It is zero if the next round must open a new connection.
	opened time.Time
	// failed counts the rounds since the link last passed all the trials of a round. A round counts as failed from its start until it
	// passes, so that a hanging trial does not delay the detection of a fault.
	failed int
	// stalled counts the rounds since a trial last passed on any direct connection, whether old or new.
	stalled int
	// relay is a member that has successfully relayed a trial since the direct link began to fail.
	relay NodeID
}

func (t *trials) impaired() bool { return t.failed >= impairedRounds }

// replaceKeptConn closes the connection that is kept open for trials, if any, and keeps conn instead. conn may be nil.
func (t *trials) replaceKeptConn(conn *pool) {
	if t.kept != nil {
		t.kept.close()
	}
	t.kept = conn
}

// startTrials begins a round of trials on a link if a round is due. A silent link needs no trials.
func (l *links) startTrials(ctx context.Context, p *peerLink, running *sync.WaitGroup) {
	silence := l.node.silenceLimit()
	l.mu.Lock()
	defer l.mu.Unlock()
	t, period := &p.trials, trialPeriod
	if t.failed > 0 && !t.impaired() {
		period /= 2
	}
	if p.reported.IsZero() || p.quietFor() > silence || time.Since(t.began) < period {
		return
	}
	t.began, t.failed, t.stalled = time.Now(), t.failed+1, t.stalled+1
	if t.failed > 1 || p.route.via != "" || time.Since(t.opened) > handshakePeriod {
		t.opened = time.Time{}
		addr := p.addr
		if t.failed > 1 {
			addr = ""
		}
		running.Go(func() { l.runNewConnTrial(ctx, p, addr) })
	}
	if kept, size := t.kept, jumboBytes; kept != nil {
		if p.roundTrip > Distant {
			size = frameBytes
		}
		running.Go(func() { l.runKeptConnTrial(ctx, p, kept, size) })
	}
	id := nodeOf(p.server.ID)
	if _, relayed := l.relayedRoundTrip(p.route.via, id, silence); t.failed >= relayRounds && !relayed {
		if via := l.bestRelay(id, "", silence); via != "" {
			running.Go(func() { l.tryRelay(ctx, p, via) })
		}
	}
}

// runNewConnTrial runs a trial on a new connection. It dials addr, or all of the member's addresses if addr is empty.
func (l *links) runNewConnTrial(ctx context.Context, p *peerLink, addr string) {
	n := l.node
	conn := newTrialPool(func(ctx context.Context, to raft.Server) (net.Conn, error) {
		if addr == "" {
			return n.dialDirect(ctx, protoNode, to)
		}
		return dialTLS(ctx, n.cfg.Network.Dial, addr, n.identity.client(protoNode, to.ID))
	})
	passed := l.runTrial(ctx, p, conn, jumboBytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !passed || l.peers[nodeOf(p.server.ID)] != p {
		conn.close()
		return
	}
	t := &p.trials
	t.replaceKeptConn(conn)
	t.opened, t.failed, t.stalled, t.relay = time.Now(), 0, 0, ""
}

func (l *links) runKeptConnTrial(ctx context.Context, p *peerLink, conn *pool, size int) {
	passed := l.runTrial(ctx, p, conn, size)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch t := &p.trials; {
	case passed && t.opened.IsZero():
		t.stalled = 0
	case passed:
		t.failed, t.stalled = 0, 0
	case t.kept == conn:
		t.replaceKeptConn(nil) // close the failed connection, or gRPC would keep redialling it
		t.opened = time.Time{}
	}
}

// tryRelay tests the path through a relay before any connections are moved to that relay. The test is needed because the fault may be in a
// node instead of the network, such as a lost HSM. No relay helps then, and changing the route would close the only connections that still
// work.
func (l *links) tryRelay(ctx context.Context, p *peerLink, via NodeID) {
	conn := newTrialPool(func(ctx context.Context, to raft.Server) (net.Conn, error) {
		return l.node.dialThrough(ctx, newRoute(via), protoNode, to)
	})
	defer conn.close()
	passed := l.runTrial(ctx, p, conn, jumboBytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	if passed && p.trials.failed >= relayRounds {
		p.trials.relay = via
	}
}

func newTrialPool(dial func(context.Context, raft.Server) (net.Conn, error)) *pool {
	return newPool(dial, func() time.Duration { return handshakeTimeout })
}

// runTrial sends a message of the given size to a member, and reports whether the member answered. A refusal counts as an answer, because
// it has crossed the same path.
func (l *links) runTrial(ctx context.Context, p *peerLink, from *pool, size int) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*handshakeTimeout)
	defer cancel()
	to, err := l.node.members.locate(nodeOf(p.server.ID))
	if err != nil {
		return false
	}
	conn, err := from.get(ctx, to)
	if err != nil {
		return false
	}
	code := status.Code(conn.Invoke(ctx, methodTrial, make([]byte, size), new(answer[[]byte])))
	return code == codes.OK || code == codes.PermissionDenied
}

func (*peerServer) trial(ctx context.Context, padding *[]byte) (*answer[[]byte], error) {
	if len(*padding) > jumboBytes {
		return answered[[]byte](ctx, nil, errTrialSize)
	}
	return answered(ctx, *padding, nil)
}

// scheduleNewConnTrial makes the next round of trials open a new connection to a member. It is called when a dial has failed.
func (l *links) scheduleNewConnTrial(id NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[id]; p != nil {
		p.trials.opened = time.Time{}
	}
}

// impaired reports whether the link to a member fails its trials.
func (l *links) impaired(id NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peers[id] != nil && l.peers[id].trials.impaired()
}

// endTrials closes the connections that were kept open for trials. The caller ensures that no trial is running.
func (l *links) endTrials() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.peers {
		p.trials.replaceKeptConn(nil)
	}
}

// isSidelined reports whether network faults make this node unfit to lead. That is the case if none of its links carries full-size
// messages, while another voter reaches a majority without this node. As a leader, this node would prevent elections with its small
// heartbeats, but could not replicate entries. The function waits two more rounds of trials than the switch to a relay does, so that the
// other members have time to report whether they have the same fault.
func (l *links) isSidelined() bool {
	silence, voters := l.node.silenceLimit(), l.node.Voters()
	l.mu.Lock()
	defer l.mu.Unlock()
	replaceable := false
	for id, p := range l.peers {
		if p.quietFor() <= silence && p.trials.stalled < impairedRounds+2 {
			return false
		}
		votes := 1
		for other := range p.report.Hears {
			if other != l.node.cfg.ID && slices.Contains(voters, other) {
				votes++
			}
		}
		replaceable = replaceable || p.hasFreshReport(silence) && slices.Contains(voters, id) && votes > len(voters)/2
	}
	return replaceable
}
