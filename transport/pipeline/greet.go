package pipeline

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/fsm"
)

// greeter makes the handshake of each connection, for gRPC's server, and hands those of other protocols on. The line in the log and the look at what follows the handshake are here too, because no other place knows both the peer and the reason.
type greeter struct {
	credentials.TransportCredentials // what clients need of the interface, and nobody calls here
	config                           *tls.Config
	refused                          func(remote net.Addr, purpose string, err error)
	others                           map[string]*handover // by what ALPN negotiated; gRPC serves the rest
	state                            func() *fsm.State
	now                              clock
}

// Clone implements credentials.TransportCredentials.
func (g greeter) Clone() credentials.TransportCredentials { return g }

// ServerHandshake implements credentials.TransportCredentials. gRPC bounds its time.
func (g greeter) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	stranger, counted := conn.(*apiConn)
	if counted {
		defer func() { <-stranger.port.greetings }()
	}
	c := tls.Server(conn, g.config)
	if err := c.Handshake(); err != nil {
		why := unfinished(err)
		if counted {
			why = cmp.Or(stranger.why(), why)
		}
		g.refused(conn.RemoteAddr(), "handshake", why)
		return nil, nil, errors.Join(err, conn.Close())
	}
	v := newVisitor(c.ConnectionState(), conn.RemoteAddr(), g.now)
	other := g.others[c.ConnectionState().NegotiatedProtocol]
	if other != nil {
		v.door = other.name
	}
	v.vouched(g.state, c.ConnectionState().PeerCertificates)
	if v.shown && g.state().Unbound(v.serial) {
		v.unbound = c.ConnectionState().PeerCertificates[0].Raw
	}
	if counted {
		if err := stranger.prove(v); err != nil {
			g.refused(conn.RemoteAddr(), "handshake", err)
			return nil, nil, errors.Join(err, c.Close())
		}
	}
	if other != nil {
		_ = conn.SetDeadline(time.Time{}) // if it is closed, the protocol's first read says so
		if counted {
			stranger.handedOver.Store(true)
		}
		other.take(protocolConn{c, v})
		return nil, nil, credentials.ErrConnDispatched
	}
	return c, v, nil
}

// errHungUp is also what the probe of a load balancer does.
var errHungUp = errors.New("the handshake was not finished: the peer hung up")

// unfinished says in words what a stranger did that did not even fail.
func unfinished(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errHungUp
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the handshake was not finished within %s", handshakeTimeout)
	}
	return err
}
