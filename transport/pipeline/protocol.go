package pipeline

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/conclave-vault/conclave/internal/refusal"
)

// Protocol is a way for clients to reach the node, besides gRPC.
type Protocol struct {
	// Name is what the usage log and traces call it.
	Name string
	// ALPN lists the names by which clients choose it at the API's port. The empty name stands for clients that offer none.
	ALPN []string
	// Listener is a port of its own, for clients that cannot choose by ALPN. It may be nil. The pipeline closes it.
	Listener net.Listener
	// Ready says why the node cannot serve the protocol. While it returns an error, Listener's new connections are closed before the
	// handshake, because some clients try their next host only if they cannot connect. It may be nil.
	Ready func() error
	// Serve accepts connections whose TLS handshake is over. When ctx ends it closes l and its connections, and returns nil.
	Serve func(ctx context.Context, l net.Listener) error

	plain bool // its Listener has no TLS: see PlainHTTP
}

// Accept adds a protocol. Call it before Serve.
func (s *Pipeline) Accept(p Protocol) { s.protocols = append(s.protocols, p) }

// ConnContext returns the context in which the requests of a connection run. The connection is one that a Protocol has accepted.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(protocolConn); ok {
		return peer.NewContext(ctx, &peer.Peer{AuthInfo: c.visitor})
	}
	if c, ok := c.(plainConn); ok {
		return peer.NewContext(ctx, &peer.Peer{AuthInfo: c.visitor})
	}
	return ctx // its caller is nobody
}

// protocolConn is a connection whose handshake is over, with who made it.
type protocolConn struct {
	*tls.Conn
	visitor *visitor
}

// SetDeadline implements net.Conn. The connection below ignores it: see apiConn.SetDeadline.
func (c protocolConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// handover is the listener of a protocol: it accepts what the greeter hands on.
type handover struct {
	name   string
	conns  chan net.Conn
	closed chan struct{}
	close  func()
	addr   net.Addr
}

func newHandover(name string, addr net.Addr) *handover {
	closed := make(chan struct{})
	return &handover{name: name, conns: make(chan net.Conn), closed: closed, close: sync.OnceFunc(func() { close(closed) }), addr: addr}
}

// take hands a connection on, or closes it when the server has ended.
func (h *handover) take(c net.Conn) {
	select {
	case h.conns <- c:
	case <-h.closed:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (h *handover) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *handover) Close() error {
	h.close()
	return nil
}

// Addr implements net.Listener.
func (h *handover) Addr() net.Addr { return h.addr }

// acceptPause is how long a listener rests after an error, such as a lack of file descriptors.
const acceptPause = 100 * time.Millisecond

// greetAt makes the handshakes at a protocol's own port until ctx ends. At the API's port, gRPC's server calls the greeter.
func (g greeter) greetAt(ctx context.Context, p *port, protocol Protocol) error {
	l := protocol.Listener
	if protocol.Ready != nil {
		l = whileReady{l, protocol, g.refused}
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var greetings sync.WaitGroup
	defer greetings.Wait()
	for {
		conn, err := p.acceptFrom(l, protocol.Name)
		switch {
		case err == nil:
			greetings.Go(func() {
				defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
				_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // fails only if it is closed, and then so does the handshake
				_, _, _ = g.ServerHandshake(conn)                      // which logs a failure, and otherwise hands the connection on
			})
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			time.Sleep(acceptPause)
		}
	}
}

var errNotReady = errors.New("the node cannot serve")

// whileReady is a protocol's listener that closes new connections while the protocol is not ready.
type whileReady struct {
	net.Listener
	protocol Protocol
	refused  func(remote net.Addr, purpose string, err error)
}

// Accept implements net.Listener.
func (l whileReady) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		why := l.protocol.Ready()
		if why == nil {
			return conn, nil
		}
		l.refused(refusal.At(l.protocol.Name, conn.RemoteAddr()), l.protocol.Name, fmt.Errorf("%w: %w", errNotReady, why))
		_ = conn.Close()
	}
}
