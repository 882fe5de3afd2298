package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/lobby"
	"github.com/conclave-vault/conclave/internal/refusal"
)

const (
	// maxPortConns bounds all inbound connections: a few per node are normal.
	maxPortConns = 1024
	// maxStrangers bounds those of joining nodes among them, and those of machines that are no members, so that they cannot keep members out.
	maxStrangers = descriptors.NonMembers
	// maxHandshakes bounds connections that have not proved anything yet. Hosts of members have so many places, and strangers have so many.
	maxHandshakes = descriptors.PeerHandshakes
	// maxHandshakesPerHost keeps one host from taking all of these with connections that stay silent.
	maxHandshakesPerHost = 32
	// maxGreetings bounds the goroutines for them: a connection that has lost its place needs a moment to end.
	maxGreetings = 4 * maxHandshakes
	// acceptPause is the wait after a failed accept (out of descriptors, say), so that the loop cannot spin.
	acceptPause = 50 * time.Millisecond
	// maxConnsPerPeer bounds those of one member and protocol. Raft keeps raftConnsPerNode and opens a few more for votes and
	// snapshots, calls, probes and trials take four; the rest are what a broken network has left behind.
	// One too many ends the oldest, so that the dead cannot keep the living out.
	maxConnsPerPeer = 12
	// lingerTime and lingerBytes bound how long and for how much a refused connection is kept, so that the peer reads the alert: closing
	// a connection with unread bytes resets it, and a reset can overtake what was sent before.
	lingerTime  = time.Second
	lingerBytes = 64 << 10
)

// port is the cluster port: one listener, one accept loop, and a queue for each protocol.
type port struct {
	listener net.Listener
	limit    descriptors.Limit
	config   *tls.Config
	identity *identity
	admit    func(ctx context.Context, proto string, id NodeID, m machine) error
	log      *slog.Logger
	refusals *refusal.Log
	memory   *raftBudget
	queues   map[string]*connQueue
	slots    chan struct{} // one per connection that is being greeted
	known    *knownHosts

	leaving atomic.Bool // this node ends its connections: nobody is refused

	mu        sync.Mutex
	conns     map[*trackedConn]struct{}  // nil once closed
	count     uint64                     // of all connections so far
	members   *lobby.Lobby[*trackedConn] // those from hosts of members that have proved nothing yet
	strangers *lobby.Lobby[*trackedConn] // those from elsewhere
}

func newPort(
	l net.Listener, limit descriptors.Limit, i *identity,
	admit func(context.Context, string, NodeID, machine) error, log *slog.Logger,
) *port {
	p := &port{
		listener: l, limit: limit, config: i.server(), identity: i, admit: admit, log: log,
		refusals: refusal.New(log, "cluster"), memory: newRaftBudget(),
		queues: make(map[string]*connQueue), slots: make(chan struct{}, maxGreetings),
		known: newKnownHosts(), conns: make(map[*trackedConn]struct{}),
		members:   lobby.New[*trackedConn](limit.Share(maxHandshakes), maxHandshakesPerHost),
		strangers: lobby.New[*trackedConn](limit.Share(maxHandshakes), maxHandshakesPerHost),
	}
	for _, proto := range []string{protoRaft, protoNode, protoRelay, protoStranger, protoJoin} {
		p.queues[proto] = newConnQueue(l.Addr())
	}
	return p
}

// serve accepts until ctx ends, and returns when every handshake has ended. No failed connection ends it.
func (p *port) serve(ctx context.Context) error {
	var handshakes sync.WaitGroup
	defer handshakes.Wait()
	stop := context.AfterFunc(ctx, func() { p.listener.Close() })
	defer stop()
	for {
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		conn, err := p.listener.Accept()
		if err != nil {
			<-p.slots
			if ctx.Err() != nil || p.closed() {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("cluster port: %w", err) // nobody here asked for that
			}
			p.log.Error("accepting on the cluster port failed", "err", err)
			if !pause(ctx, acceptPause) {
				return nil
			}
			continue
		}
		tracked, err := p.track(conn) // before the next accept, so that a burst cannot hold uncounted descriptors
		if err != nil {
			p.refuse(ctx, conn, "", err)
			_ = conn.Close()
			<-p.slots
			continue
		}
		handshakes.Go(func() {
			defer func() { <-p.slots }()
			p.greet(ctx, tracked)
		})
	}
}

// greet turns a raw connection into a proved one and hands it on, or logs once why not.
func (p *port) greet(ctx context.Context, tracked *trackedConn) {
	conn, err := p.prove(ctx, tracked)
	if err == nil {
		err = p.queues[conn.proto].put(ctx, p.followed(conn))
	}
	if err != nil {
		p.refuse(ctx, tracked, tracked.offer(), cmp.Or(tracked.why(), err))
		linger(tracked)
	}
}

// refuse logs, unless the refusal is this node's own end.
func (p *port) refuse(ctx context.Context, raw net.Conn, purpose string, err error) {
	if ctx.Err() == nil && !p.leaving.Load() {
		p.refusals.Refused(raw.RemoteAddr(), cmp.Or(purpose, "unknown"), err)
	}
}

// linger lets the peer read why it was refused, and closes.
func linger(c *trackedConn) {
	defer c.Close()
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if ok && half.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, lingerBytes)
	}
}

func (p *port) prove(ctx context.Context, tracked *trackedConn) (*peerConn, error) {
	within, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Server(tracked, p.config)
	if err := handshake(within, conn); err != nil {
		return nil, cmp.Or(tracked.doomed, unfinished(within, err))
	}
	return p.recognise(within, tracked, conn)
}

// unfinished says in words what a stranger did that did not even fail.
func unfinished(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%w within %s", errNoHandshake, handshakeTimeout)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: the peer hung up", errNoHandshake)
	}
	return err
}

// followed is a connection whose bytes are looked at before raft decodes them.
func (p *port) followed(c *peerConn) net.Conn {
	if c.proto != protoRaft {
		return c
	}
	return inboundRaft(c, p.memory, func(err error) {
		if !p.leaving.Load() {
			p.refusals.Refused(c.RemoteAddr(), purpose(c.proto, c.id), err)
		}
	})
}

func purpose(proto string, id NodeID) string {
	if id == "" {
		return proto
	}
	return proto + " as " + string(id)
}

// recognise finds out who is at the other end and whether there is a place.
func (p *port) recognise(ctx context.Context, tracked *trackedConn, conn *tls.Conn) (*peerConn, error) {
	state := conn.ConnectionState()
	c := &peerConn{Conn: conn, proto: state.NegotiatedProtocol}
	tracked.offers(c.proto)
	if c.proto == protoJoin {
		return c, p.settle(tracked, c)
	}
	var err error
	if c.id, c.machine, err = p.identity.peer(state); err != nil {
		return nil, err
	}
	switch err := p.admit(ctx, c.proto, c.id, c.machine); {
	case err == nil:
		tracked.member.Store(true)
		p.known.note(tracked.host)
	case c.proto != protoNode:
		return nil, err
	default: // it may have been a member, or be one that this node has not heard of yet, and is told why it is not served
		c.proto = protoStranger
	}
	return c, p.settle(tracked, c)
}

var (
	errNoHandshake = errors.New("cluster: the handshake was not finished")
	errPortFull    = errors.New("cluster: too many connections")
)

// track remembers a connection until it closes, so that it can be closed from here.
func (p *port) track(raw net.Conn) (*trackedConn, error) {
	c := &trackedConn{Conn: raw, port: p, host: hostOf(raw.RemoteAddr())}
	evicted, err := p.enter(c)
	if evicted != nil {
		evicted.Close()
	}
	return c, err
}

// enter gives a connection a place among those that have proved nothing. If it was another one's, the caller must close that one.
func (p *port) enter(c *trackedConn) (evicted *trackedConn, err error) {
	c.lobby = p.strangers
	if p.known.has(c.host) {
		c.lobby = p.members
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, net.ErrClosed
	}
	evicted, why := c.lobby.Enter(c.host, c)
	if why != nil {
		evicted.evicted = fmt.Errorf("%w: %w", errPortFull, why)
		delete(p.conns, evicted)
	}
	if len(p.conns) >= maxPortConns {
		c.lobby.Leave(c)
		return evicted, fmt.Errorf("%w: %d", errPortFull, maxPortConns)
	}
	p.count++
	c.number = p.count
	p.conns[c] = struct{}{}
	return evicted, nil
}

// settle notes what a connection turned out to be. A member's oldest connection ends where there are too many.
func (p *port) settle(t *trackedConn, c *peerConn) error {
	oldest, err := p.place(t, c)
	if oldest != nil {
		p.log.Info("closing the oldest of too many connections of a member", "peer", string(c.id), "protocol", c.proto)
		oldest.Close()
	}
	return err
}

func (p *port) place(t *trackedConn, c *peerConn) (oldest *trackedConn, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	stranger := c.proto == protoJoin || c.proto == protoStranger
	same := p.matching(func(o *trackedConn) bool { return o.proto == c.proto && (stranger || o.machine == c.machine) })
	most := maxConnsPerPeer
	if c.proto == protoRelay {
		most = maxRelayed
	}
	switch {
	case t.evicted != nil: // just now
		return nil, t.evicted
	case stranger && len(same) >= p.limit.Share(maxStrangers):
		return nil, fmt.Errorf("%w: %d from nodes that are not members", errPortFull, len(same))
	case !stranger && len(same) >= most:
		oldest = slices.MinFunc(same, byArrival)
	}
	t.lobby.Leave(t)
	t.proto, t.peer, t.machine = c.proto, c.id, c.machine
	return oldest, nil
}

func byArrival(a, b *trackedConn) int { return cmp.Compare(a.number, b.number) }

// matching is for at most maxPortConns connections, so it may look at each. The lock is held.
func (p *port) matching(match func(*trackedConn) bool) (all []*trackedConn) {
	for c := range p.conns {
		if match(c) {
			all = append(all, c)
		}
	}
	return all
}

// expel closes raft's connections of machines that are gone.
func (p *port) expel(gone map[machine]bool) {
	for _, c := range p.raftConns() {
		if gone[c.machine] {
			p.log.Info("closing a raft connection", "peer", string(c.peer), "err", ErrNotMember)
			c.Close()
		}
	}
}

func (p *port) raftConns() []*trackedConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.matching(func(c *trackedConn) bool { return c.proto == protoRaft })
}

func (p *port) closed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conns == nil
}

// close ends the listener and every connection, for good.
func (p *port) close() {
	p.leaving.Store(true)
	p.mu.Lock()
	all := p.conns
	p.conns = nil
	p.mu.Unlock()
	p.listener.Close()
	for c := range all {
		c.Close()
	}
	for _, q := range p.queues {
		q.Close()
	}
	p.refusals.Close()
}

// trackedConn forgets itself when it closes. It sits below TLS, so that closing it never waits for a peer.
type trackedConn struct {
	net.Conn
	port   *port
	host   string // where it comes from
	lobby  *lobby.Lobby[*trackedConn]
	member atomic.Bool // came from a member's host, as it has proved
	doomed error       // why its handshake must fail, if its ClientHello shows that; only the goroutine of the handshake uses it

	// Under port.mu:
	number  uint64 // in the order of arrival
	evicted error  // why it lost its place before it had proved anything
	offered string // the protocols that the peer asks for
	proto   string // "" until the handshake is over
	peer    NodeID // in its certificate
	machine machine
}

// offers notes what the peer wants, for the log.
func (t *trackedConn) offers(protos ...string) {
	t.port.mu.Lock()
	defer t.port.mu.Unlock()
	t.offered = strings.Join(protos, ",")
}

func (t *trackedConn) offer() string {
	t.port.mu.Lock()
	defer t.port.mu.Unlock()
	return t.offered
}

// why is the reason for which it lost its place, if it did.
func (t *trackedConn) why() error {
	t.port.mu.Lock()
	defer t.port.mu.Unlock()
	return t.evicted
}

func (t *trackedConn) Close() error {
	if t.member.Load() {
		t.port.known.note(t.host) // lately is since the end, not since the beginning
	}
	t.port.mu.Lock()
	delete(t.port.conns, t)
	t.lobby.Leave(t)
	t.port.mu.Unlock()
	return t.Conn.Close()
}
