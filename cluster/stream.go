package cluster

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// raftStream is raft's transport below its messages: inbound connections from the port, outbound ones dialed here. These end
// with the stream, because raft would otherwise wait for their time-outs at shutdown.
type raftStream struct {
	*connQueue
	advertise raft.ServerAddress
	dial      func(ctx context.Context, to raft.Server) (net.Conn, error)
	diskTime  func(NodeID) time.Duration

	ctx    context.Context // ends with the stream; raft's Dial has none of its own
	cancel context.CancelFunc
}

func newRaftStream(ctx context.Context, q *connQueue, advertise string,
	dial func(context.Context, raft.Server) (net.Conn, error), diskTime func(NodeID) time.Duration,
) *raftStream {
	s := &raftStream{connQueue: q, advertise: raft.ServerAddress(advertise), dial: dial, diskTime: diskTime}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// streamAddr lets raft's transport know the advertised address as it was given, host name or not.
type streamAddr raft.ServerAddress

func (streamAddr) Network() string  { return "tcp" }
func (a streamAddr) String() string { return string(a) }

// Addr implements net.Listener.
func (s *raftStream) Addr() net.Addr { return streamAddr(s.advertise) }

// Dial implements raft.StreamLayer. The address is what namedAddr made, so that the node at the other end can be checked.
func (s *raftStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	var to raft.Server
	to.ID, to.Address = splitNamedAddr(address)
	conn, err := s.dial(ctx, to)
	if err != nil {
		return nil, &dialError{address, err}
	}
	return &outboundConn{
		Conn: followRaft(conn), forget: context.AfterFunc(s.ctx, func() { _ = conn.Close() }),
		diskTime: func() time.Duration { return s.diskTime(nodeOf(to.ID)) },
	}, nil
}

// shut ends every connection that raft holds.
func (s *raftStream) shut() {
	s.cancel()
	s.Close()
}

// outboundConn extends raft's deadlines by the time that the peer's disk needs. Raft's own timeout cannot be reloaded.
type outboundConn struct {
	net.Conn
	forget   func() bool // by the stream
	diskTime func() time.Duration
}

func (c *outboundConn) SetDeadline(t time.Time) error     { return c.Conn.SetDeadline(c.extend(t)) }
func (c *outboundConn) SetReadDeadline(t time.Time) error { return c.Conn.SetReadDeadline(c.extend(t)) }
func (c *outboundConn) SetWriteDeadline(t time.Time) error {
	return c.Conn.SetWriteDeadline(c.extend(t))
}

func (c *outboundConn) extend(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Add(c.diskTime())
}

func (c *outboundConn) Close() error {
	c.forget()
	return c.Conn.Close()
}

// namedAddr puts a server's id before its address: raft's transport passes only the address on to Dial, and who answers must be the machine that raft means.
func namedAddr(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + addr
}

func splitNamedAddr(a raft.ServerAddress) (raft.ServerID, raft.ServerAddress) {
	id, addr, named := strings.Cut(string(a), "@")
	if !named {
		return "", a
	}
	return raft.ServerID(id), raft.ServerAddress(addr)
}

// connQueue is a net.Listener of connections that somebody else accepted.
type connQueue struct {
	addr  net.Addr
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

// queueDepth is how many proved connections may wait for their server, which takes them at once unless it is stuck.
const queueDepth = 16

func newConnQueue(addr net.Addr) *connQueue {
	return &connQueue{addr: addr, conns: make(chan net.Conn, queueDepth), done: make(chan struct{})}
}

func (q *connQueue) put(ctx context.Context, c net.Conn) error {
	select {
	case q.conns <- c:
		return nil
	case <-q.done:
		return net.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Accept implements net.Listener.
func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr implements net.Listener.
func (q *connQueue) Addr() net.Addr { return q.addr }
