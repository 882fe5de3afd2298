package agent

import (
	"bufio"
	"io"
	"net"
	"time"

	"github.com/conclave-vault/conclave/transport/ethereum"
)

// ipcListener lets Ethereum clients share the socket. Given the path of a socket, they write JSON-RPC to it without HTTP.
type ipcListener struct {
	net.Listener
	serve func(io.Reader, io.Writer)
}

// Accept implements net.Listener.
func (l ipcListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &ipcConn{Conn: conn, serve: l.serve}, nil
}

// ipcConn serves such a client inside the HTTP server's first Read, which then sees a connection that ended without a request. That
// way the HTTP server owns every connection and its goroutine, and closes both kinds when it stops.
type ipcConn struct {
	net.Conn
	serve func(io.Reader, io.Writer)
	in    *bufio.Reader // nil until the first Read
}

// Read implements net.Conn.
func (c *ipcConn) Read(p []byte) (int, error) {
	if c.in != nil {
		return c.in.Read(p)
	}
	c.in = bufio.NewReader(c.Conn)
	first, err := c.in.Peek(1)
	if err != nil {
		return 0, err
	}
	if !ethereum.BeginsStream(first[0]) {
		return c.in.Read(p)
	}
	if c.SetDeadline(time.Time{}) == nil { // these clients keep one connection for their whole life
		c.serve(c.in, c.Conn)
	}
	_ = c.Close() // so that the HTTP server cannot take the rest for a request
	c.in.Reset(c.Conn)
	return 0, io.EOF
}
