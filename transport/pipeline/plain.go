package pipeline

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

// PlainHTTP returns a protocol that serves HTTP without TLS on the listener l. Its connections count towards the same limits as those of
// the API's port. The handler must follow the rules that Direct documents. Use PlainHTTP only for a protocol that needs no credential and
// protects its own messages, as Tang does.
func (s *Pipeline) PlainHTTP(l net.Listener, handler http.Handler) Protocol {
	p := s.HTTP(NewDirectRoute(func(*http.Request) bool { return true }, handler))
	p.ALPN, p.Listener, p.plain = nil, l, true
	return p
}

// plainConn is a connection without TLS, and therefore without an authenticated caller.
type plainConn struct {
	net.Conn
	visitor *visitor
}

// acceptPlain accepts connections at a port without TLS, and hands them to the protocol's server, as greetAt does for a TLS port. These
// connections always count as unauthenticated, so they may be closed to make room for new connections.
func (p *port) acceptPlain(ctx context.Context, l net.Listener, to *handover, now clock) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := p.acceptFrom(l, to.name)
		switch {
		case err == nil:
			<-p.greetings // free the handshake slot that acceptFrom took, because there is no handshake
			v := newVisitor(tls.ConnectionState{}, conn.RemoteAddr(), now)
			if conn.(*apiConn).prove(v) != nil { // the connection has just been closed to make room for another
				_ = conn.Close()
				continue
			}
			to.take(plainConn{conn, v})
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			time.Sleep(acceptPause)
		}
	}
}
