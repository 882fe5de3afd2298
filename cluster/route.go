package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// returnToDirectAfter is how long a direct link must work before connections return to it. Each change of route closes the connections.
const returnToDirectAfter = 10 * time.Second

// route is one network path to a member, either direct or through a relay. When this node switches to another route, it "leaves" the old
// one: it closes that route's connections and cancels its dials, which would otherwise hang until they time out.
type route struct {
	via   NodeID // the member that relays; empty for a direct route
	left  chan struct{}
	mu    sync.Mutex
	conns map[*routeConn]struct{} // the open connections; nil after leave has been called
}

func newRoute(via NodeID) *route {
	return &route{via: via, left: make(chan struct{}), conns: make(map[*routeConn]struct{})}
}

// addConn adds a connection to the route. It returns false if this node has already switched to another route.
func (p *route) addConn(c *routeConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns != nil {
		p.conns[c] = struct{}{}
	}
	return p.conns != nil
}

func (p *route) leave() {
	p.mu.Lock()
	all := p.conns
	p.conns = nil
	p.mu.Unlock()
	close(p.left)
	for c := range all {
		_ = c.Close() // the code that uses the connection gets an error on its next read or write
	}
}

// routeConn is an outgoing connection to a member, underneath the TLS session with that member.
type routeConn struct {
	net.Conn
	route  *route    // nil if the connection belongs to no route
	direct *peerLink // the link on which Read records the arrival of data; nil if the connection is relayed
}

func (c *routeConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.direct != nil {
		c.direct.answered.Store(new(time.Now()))
	}
	return n, err //nolint:wrapcheck // io.EOF must stay itself
}

func (c *routeConn) Close() error {
	if c.route != nil {
		c.route.mu.Lock()
		delete(c.route.conns, c)
		c.route.mu.Unlock()
	}
	if relayed, ok := c.Conn.(interface{ NetConn() net.Conn }); ok {
		return relayed.NetConn().Close() //nolint:wrapcheck // TLS would wait to send its last message
	}
	return c.Conn.Close() //nolint:wrapcheck // as net.Conn
}

// chooseRoutes moves each member's connections to a relay while its link is silent or impaired, and back afterwards.
func (l *links) chooseRoutes(silence time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.peers {
		via, silent := p.route.via, p.quietFor() > silence
		impaired := p.trials.impaired()
		if silent || impaired {
			p.healthySince = time.Now()
		}
		_, relays := l.relayedRoundTrip(via, id, silence)
		switch {
		case silent && !relays:
			via = l.bestRelay(id, via, silence)
		case impaired:
			if _, works := l.relayedRoundTrip(p.trials.relay, id, silence); works && !relays {
				via, p.trials.relay = p.trials.relay, ""
			}
		case !silent && (!relays || (time.Since(p.healthySince) > returnToDirectAfter && p.trials.failed == 0)):
			via = ""
		}
		if via == p.route.via {
			continue
		}
		if via == "" {
			l.node.log.Info("the link to a member works again", "peer", string(id))
		} else {
			l.node.log.Warn("the link to a member is cut, and another member relays", "peer", string(id), "via", string(via), "silent", silent)
		}
		p.route.leave()
		p.route = newRoute(via)
	}
}

// relayedRoundTrip reports whether the member via can currently relay to the member to, and returns the round trip of that relayed path.
// The caller holds l.mu.
func (l *links) relayedRoundTrip(via, to NodeID, silence time.Duration) (time.Duration, bool) {
	relay := l.peers[via]
	if relay == nil || via == to || !relay.hasFreshReport(silence) || relay.trials.impaired() {
		return 0, false
	}
	onward, hears := relay.report.Hears[to]
	return relay.roundTrip + onward, hears
}

// bestRelay chooses the member that should relay connections to the given member. It prefers the fittest relay, and then the shortest round
// trip. If no relay reaches the member, it returns the fallback passed as otherwise. The caller holds l.mu.
func (l *links) bestRelay(to, otherwise NodeID, silence time.Duration) NodeID {
	var best NodeID
	var shortest time.Duration
	var fittest Fitness
	for via, p := range l.peers {
		took, relays := l.relayedRoundTrip(via, to, silence)
		better := cmp.Or(p.report.Fitness.compare(fittest), cmp.Compare(took, shortest), cmp.Compare(via, best)) < 0
		if relays && (best == "" || better) {
			best, shortest, fittest = via, took, p.report.Fitness
		}
	}
	return cmp.Or(best, otherwise)
}

// dial connects to a member on its present route.
func (n *Node) dial(ctx context.Context, proto string, to raft.Server) (net.Conn, error) {
	on := n.links.routeTo(to)
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	watch.Go(func() {
		select {
		case <-on.left:
			cancel()
		case <-ctx.Done():
		}
	})
	if on.via == "" {
		return n.dialOn(ctx, on, proto, to)
	}
	return n.dialThrough(ctx, on, proto, to)
}

// dialThrough connects to a member through a route's relay.
func (n *Node) dialThrough(ctx context.Context, on *route, proto string, to raft.Server) (net.Conn, error) {
	relay := func(ctx context.Context, _ string) (net.Conn, error) { return n.dialRelay(ctx, on, to) }
	conn, err := dialTLS(ctx, relay, string(to.Address), n.identity.client(proto, to.ID))
	if err != nil {
		return nil, fmt.Errorf("through %s: %w", on.via, err)
	}
	return conn, nil
}

// routeTo returns the present route to a machine.
func (l *links) routeTo(to raft.Server) *route {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[nodeOf(to.ID)]; p != nil && p.server.ID == to.ID {
		return p.route
	}
	return l.routeToUnprobed(to.ID)
}

// routeToUnprobed returns the direct route to a machine that this node does not probe yet. A new member is dialed before its first probe,
// and these early connections must also be closed when the link is cut. The caller holds l.mu.
func (l *links) routeToUnprobed(id raft.ServerID) *route {
	if l.unprobed[id] == nil {
		l.unprobed[id] = newRoute("")
	}
	return l.unprobed[id]
}

// dialDirect connects to a member without a relay, whatever its present route is.
func (n *Node) dialDirect(ctx context.Context, proto string, to raft.Server) (net.Conn, error) {
	return n.dialOn(ctx, nil, proto, to)
}

// dialOn connects to a member directly. The connection joins the given route, unless the route is nil.
func (n *Node) dialOn(ctx context.Context, on *route, proto string, to raft.Server) (net.Conn, error) {
	conn, addr, err := dialAny(ctx, n.addresses(to), func(ctx context.Context, addr string) (net.Conn, error) {
		var raw *routeConn
		conn, err := dialTLS(ctx, func(ctx context.Context, addr string) (net.Conn, error) {
			below, err := n.cfg.Network.Dial(ctx, addr)
			if err != nil {
				return nil, err //nolint:wrapcheck // dialTLS names the address
			}
			raw = &routeConn{Conn: below, route: on}
			return raw.joinRoute()
		}, addr, n.identity.client(proto, to.ID))
		if err != nil {
			return nil, err
		}
		// From now on, data on this connection counts as a sign that the member is reachable. This must wait until the handshake has
		// succeeded, because a different host might be answering at that address.
		raw.direct = n.links.noteProvedAddr(to, addr)
		return conn, nil
	})
	if err != nil {
		n.links.scheduleNewConnTrial(nodeOf(to.ID))
		return nil, err
	}
	n.members.places.note(machineIn(to.ID), addr)
	// Remember the member's host, so that the port treats connections from there as likely to come from a member. The member will dial this
	// node from the same host.
	n.port.known.note(hostOf(conn.RemoteAddr()))
	return conn, nil
}

// joinRoute adds a new connection to its route.
func (c *routeConn) joinRoute() (net.Conn, error) {
	if c.route != nil && !c.route.addConn(c) {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	return c, nil
}

// noteProvedAddr records the address at which a member has proved its key. It returns the member's link, or nil if this node does
// not probe that machine.
func (l *links) noteProvedAddr(to raft.Server, addr string) *peerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[nodeOf(to.ID)]
	if p == nil || p.server.ID != to.ID {
		return nil
	}
	p.addr = addr
	return p
}

// dialRelay asks the route's relay for a connection to a member. The request consists of the member's name and a newline. To save a round
// trip, the relay sends no reply. It either starts forwarding data or closes the connection.
func (n *Node) dialRelay(ctx context.Context, on *route, to raft.Server) (net.Conn, error) {
	relay, err := n.members.locate(on.via)
	if err != nil {
		return nil, err
	}
	conn, err := n.dialDirect(ctx, protoRelay, relay)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(conn, "%s\n", nodeOf(to.ID)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return (&routeConn{Conn: conn, route: on}).joinRoute()
}
