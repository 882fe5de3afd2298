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

// A probe is small, and uses a connection that is already open. A trial tests what a probe cannot: it sends a full-size packet in each
// direction, and sometimes opens a new connection for it. Trials have their own connections, because one lost packet stalls a connection.
const (
	// trialPeriod is the time between two rounds of trials. It is half as long while a link is in doubt.
	trialPeriod = 3 * time.Second
	// handshakePeriod is longer, because each handshake costs a signature in the HSMs of both nodes.
	handshakePeriod = 20 * time.Second
	// A relay is tried after relayRounds without a success, and the link is impaired after impairedRounds: within 9 s of a fault.
	relayRounds, impairedRounds = 3, 5
	// These sizes fill an Ethernet frame and a jumbo frame. Between sites, only new connections use the larger one, to save bandwidth.
	frameBytes, jumboBytes = 1500, 9216
)

var errTrialSize = errors.New("cluster: the trial is too large")

// trials is the state of one link's trials. It is guarded by links.mu.
type trials struct {
	began  time.Time // when the last round began
	kept   *pool     // the last new connection that passed a trial; nil before the first
	opened time.Time // when that connection passed; zero if a new connection is due at once
	// A round counts as failed from its start until it passes, so that a trial that hangs does not delay the verdict.
	failed  int    // rounds since the link last passed every trial that was due
	stalled int    // rounds since any direct connection carried a trial
	relay   NodeID // a member through which a trial has passed since the link failed
}

func (t *trials) impaired() bool { return t.failed >= impairedRounds }

// replaceKept replaces the kept connection.
func (t *trials) replaceKept(conn *pool) {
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
		running.Go(func() { l.tryNew(ctx, p, addr) })
	}
	if kept, size := t.kept, jumboBytes; kept != nil {
		if p.roundTrip > Distant {
			size = frameBytes
		}
		running.Go(func() { l.tryKept(ctx, p, kept, size) })
	}
	id := nodeOf(p.server.ID)
	if _, relayed := l.detour(p.route.via, id, silence); t.failed >= relayRounds && !relayed {
		if via := l.bestRelay(id, "", silence); via != "" {
			running.Go(func() { l.tryRelay(ctx, p, via) })
		}
	}
}

// tryNew runs a trial on a new connection. It dials addr, or all of the member's addresses if addr is empty.
func (l *links) tryNew(ctx context.Context, p *peerLink, addr string) {
	n := l.node
	conn := trialConn(func(ctx context.Context, to raft.Server) (net.Conn, error) {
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
	t.replaceKept(conn)
	t.opened, t.failed, t.stalled, t.relay = time.Now(), 0, 0, ""
}

func (l *links) tryKept(ctx context.Context, p *peerLink, conn *pool, size int) {
	passed := l.runTrial(ctx, p, conn, size)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch t := &p.trials; {
	case passed && t.opened.IsZero():
		t.stalled = 0
	case passed:
		t.failed, t.stalled = 0, 0
	case t.kept == conn:
		t.replaceKept(nil) // gRPC would go on dialing
		t.opened = time.Time{}
	}
}

// tryRelay runs a trial through a relay, before the route changes to that relay. If the fault is in a node, such as a lost HSM, no relay
// helps, and a change of route would close the only connections that still work.
func (l *links) tryRelay(ctx context.Context, p *peerLink, via NodeID) {
	conn := trialConn(func(ctx context.Context, to raft.Server) (net.Conn, error) {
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

func trialConn(dial func(context.Context, raft.Server) (net.Conn, error)) *pool {
	return newPool(dial, func() time.Duration { return handshakeTimeout })
}

// runTrial reports whether a member answers a trial. A refusal is an answer too: release 0.4 does not know the method.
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
	return code == codes.OK || code == codes.Unimplemented || code == codes.PermissionDenied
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

// endTrials closes the kept connections. The caller ensures that no trial is running.
func (l *links) endTrials() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.peers {
		p.trials.replaceKept(nil)
	}
}

// isSidelined reports whether none of this node's links carries full-size messages, while another voter reaches a majority without this
// node. Such a node must not lead: its heartbeats would arrive and prevent an election, but its entries would not arrive. The verdict takes
// two rounds longer than the switch to a relay, so that the other members' reports can show whether they share the fault.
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
