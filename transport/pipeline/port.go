package pipeline

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/lobby"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/vault/policy"
)

var errPortFull = errors.New("too many connections")

// port is the listener of the API. Connections that are too many end there.
type port struct {
	net.Listener
	refusals  *refusal.Log
	known     func(policy.Principal) error
	busy      func() map[*apiConn]bool // the connections with calls under way
	ticks     atomic.Uint64            // orders the uses of connections
	greetings chan struct{}            // one per connection in the hands of a greeter
	closed    chan struct{}
	close     func()

	mu       sync.Mutex
	unproved *lobby.Lobby[*apiConn]
	proved   places
	conns    map[*apiConn]bool // the proved
}

// newPort fits the limits into the process's descriptors. One identity never gets more than three quarters of the
// connections, because users cannot evict those of an administrator.
func newPort(
	l net.Listener, limit descriptors.Limit, refusals *refusal.Log,
	known func(policy.Principal) error, busy func() map[*apiConn]bool,
) *port {
	all := limit.Share(maxConns)
	closed := make(chan struct{})
	return &port{
		Listener: l, refusals: refusals, known: known, busy: busy, conns: make(map[*apiConn]bool),
		greetings: make(chan struct{}, maxGreetings), closed: closed, close: sync.OnceFunc(func() { close(closed) }),
		unproved: lobby.New[*apiConn](limit.Share(maxUnproved), maxUnprovedPerHost),
		proved: places{
			what: "connections", all: all, each: min(maxConnsPerClient, all*3/4), strangers: maxStrangers,
			kept: limit.Share(keptConns), few: fewConns, of: make(map[fsm.Actor]int),
		},
	}
}

// Accept implements net.Listener.
func (p *port) Accept() (net.Conn, error) { return p.acceptFrom(p.Listener, "") }

// acceptFrom accepts a connection at any of the node's listeners for clients, which share the port's limits. name is what the
// logs call a listener other than the API's.
func (p *port) acceptFrom(l net.Listener, name string) (net.Conn, error) {
	select {
	case p.greetings <- struct{}{}:
	case <-p.closed:
		return nil, net.ErrClosed
	}
	raw, err := l.Accept()
	if err != nil {
		<-p.greetings
		return nil, err
	}
	return p.admit(raw, name), nil
}

// Close implements net.Listener.
func (p *port) Close() error {
	p.close()
	return p.Listener.Close()
}

// admit gives a connection a place among those without a handshake, if need be another one's, which ends.
func (p *port) admit(raw net.Conn, listener string) *apiConn {
	c := &apiConn{Conn: raw, port: p, listener: listener}
	c.exit = newExit(sureClock(), c.late)
	p.mu.Lock()
	evicted := c.wait()
	greeted := evicted != nil && evicted.visitor != nil
	p.mu.Unlock()
	if evicted != nil {
		if greeted { // else whoever greets it writes the line
			p.refusals.Refused(evicted.RemoteAddr(), "connection", evicted.evicted)
		}
		_ = evicted.Close()
	}
	return c
}

// expel closes the connections of those whom the state does not know any more, and with them their calls; also of those whom it may know now, if they connect again.
func (p *port) expel() {
	p.mu.Lock()
	gone := make(map[*apiConn]error) // and why; nil: he may come in when he connects again, so nobody is refused
	for c := range p.conns {
		switch err := p.known(c.holder); {
		case err == nil:
		case c.holder.ByToken(): // it may carry other tokens too, so it only loses its place
			c.unseat()
			if evicted := c.wait(); evicted != nil {
				gone[evicted] = nil
			}
		default:
			gone[c] = err
		}
	}
	for c := range p.unproved.Waiting() {
		if v := c.visitor; v != nil && v.foreign && (v.outdated() || p.known(v.who) == nil) {
			gone[c] = nil
		}
	}
	p.mu.Unlock()
	for c, err := range gone {
		if err != nil {
			p.refusals.Refused(c.RemoteAddr(), "connection", err)
		}
		_ = c.Close() // its calls end with it
	}
}

// apiConn has a place among those that have proved nothing, and then one among the clients' until it closes.
type apiConn struct {
	net.Conn
	port       *port
	listener   string        // see acceptFrom
	used       atomic.Uint64 // port.ticks at its last call
	handedOver atomic.Bool   // by gRPC's server to the other one
	evicted    error         // under port.mu, as what follows: why it lost its place before it had proved anything
	closed     bool
	exit       *exit
	gathered   gathered
	visitor    *visitor // nil until the handshake is over
	client     client
	holder     policy.Principal // by whose credential it has a client's place
}

// RemoteAddr implements net.Conn. The address tells the log of refusals at which listener the connection arrived.
func (c *apiConn) RemoteAddr() net.Addr {
	if c.listener == "" {
		return c.Conn.RemoteAddr()
	}
	return refusal.At(c.listener, c.Conn.RemoteAddr())
}

// wait gives the connection a stranger's place. The caller holds port.mu, and closes the connection whose place that was.
func (c *apiConn) wait() (evicted *apiConn) {
	evicted, why := c.port.unproved.Enter(refusal.Source(c.RemoteAddr()).String(), c)
	if why != nil {
		evicted.evicted = fmt.Errorf("%w: %w", errPortFull, why)
	}
	return evicted
}

// prove ends the connection's time as a stranger and gives it a place of its client, if there is one. The state is asked under the lock, so that
// whoever is revoked meanwhile is refused here or expelled. Who shows no certificate that the state knows stays a stranger, and loses his place to newcomers.
func (c *apiConn) prove(v *visitor) error {
	p := c.port
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.evicted != nil { // just now
		return c.evicted
	}
	if v.outdated() {
		return policy.ErrReconnect
	}
	c.visitor, v.conn, v.exit = v, c, c.exit
	return c.seat(v.who)
}

// adopt gives a stranger's connection a client's place when a request on it has a good token. If there is none it stays a stranger's.
func (c *apiConn) adopt(holder policy.Principal) {
	c.port.mu.Lock()
	defer c.port.mu.Unlock()
	if c.evicted == nil && !c.closed && !c.port.conns[c] {
		_ = c.seat(holder)
	}
}

// seat moves the connection from the strangers to a client that the state knows; port.mu is held.
func (c *apiConn) seat(holder policy.Principal) error {
	p := c.port
	who := clientOf(p.known, holder)
	if who == (client{}) {
		return nil
	}
	if err := p.proved.take(who); err != nil {
		idle := p.spare(who)
		if idle == nil {
			return fmt.Errorf("%w: %w", errPortFull, err)
		}
		idle.unseat()
		p.proved.count(who)
		idle.evicted = fmt.Errorf("%w: it was idle, and %s has the most connections", errPortFull, idle.client.name)
		p.refusals.Refused(idle.RemoteAddr(), "connection", idle.evicted)
		_ = idle.Conn.Close() // not idle.Close, which takes port.mu
	}
	c.touch()
	p.unproved.Leave(c)
	c.client, c.holder, p.conns[c] = who, holder, true
	return nil
}

// spare is the connection that makes room at a full port: of the identity that has the most, the one that has been idle for longest. It is nil unless
// that identity has more than the newcomer will have. Administrators and custodians make room only for each other. mu is held.
func (p *port) spare(newcomer client) (idle *apiConn) {
	busy, most := p.busy(), p.proved.of[newcomer.name]+1
	if newcomer.officer && most == 1 { // an officer's first connection also replaces somebody's only one
		most = 0
	}
	for c := range p.conns {
		if busy[c] || c.client.officer && !newcomer.officer {
			continue
		}
		if n := p.proved.of[c.client.name]; n > most || n == most && idle != nil && c.used.Load() < idle.used.Load() {
			idle, most = c, n
		}
	}
	return idle
}

func (c *apiConn) touch() { c.used.Store(c.port.ticks.Add(1)) }

// unseat gives a client's place back, if the connection has one; port.mu is held.
func (c *apiConn) unseat() {
	if c.port.conns[c] {
		delete(c.port.conns, c)
		c.port.proved.give(c.client)
	}
}

// writeOut is below TLS, so what it lets pass is in the system's hands.
func (c *apiConn) writeOut(p []byte) (int, error) {
	if !c.exit.open() {
		c.exit.end(errLate)
		return 0, errLate
	}
	return c.Conn.Write(p)
}

// late ends a connection whose exit is closed.
func (c *apiConn) late(why error) {
	c.port.refusals.Refused(c.RemoteAddr(), "connection", why)
	_ = c.Close()
}

// SetDeadline implements net.Conn. gRPC's server ends the handshake's deadline also for a connection that another server has by then.
func (c *apiConn) SetDeadline(t time.Time) error {
	if c.handedOver.Load() {
		return nil
	}
	return c.Conn.SetDeadline(t)
}

// why is the reason for which it lost its place, if it did.
func (c *apiConn) why() error {
	c.port.mu.Lock()
	defer c.port.mu.Unlock()
	return c.evicted
}

// Close implements net.Conn.
func (c *apiConn) Close() error {
	c.port.mu.Lock()
	c.closed = true
	c.port.unproved.Leave(c)
	c.unseat()
	c.port.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite ends what this side says; TCP can.
func (c *apiConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
