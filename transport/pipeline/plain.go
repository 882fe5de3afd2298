package pipeline

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

// PlainHTTP returns a protocol that serves HTTP without TLS at a port of its own, within the limits of the API's port. The handler must
// follow the rules of Direct. Use it only for a protocol that needs no credential and protects its own messages, as Tang does.
func (s *Pipeline) PlainHTTP(l net.Listener, handler http.Handler) Protocol {
	p := s.HTTP(Direct(func(*http.Request) bool { return true }, handler))
	p.ALPN, p.Listener, p.plain = nil, l, true
	return p
}

// plainConn is a connection without TLS, and therefore without an authenticated caller.
type plainConn struct {
	net.Conn
	visitor *visitor
}

// acceptPlain is like greetAt, but for a port without TLS. Its connections always count as unauthenticated, so new
// connections can evict them.
func (p *port) acceptPlain(ctx context.Context, l net.Listener, to *handover, now clock) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := p.acceptFrom(l, to.name)
		switch {
		case err == nil:
			<-p.greetings // there is no handshake
			v := newVisitor(tls.ConnectionState{}, conn.RemoteAddr(), now)
			if conn.(*apiConn).prove(v) != nil { // it was evicted just now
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
