// Package syslog is a feed.Sink that speaks RFC 5424 over TLS (RFC 5425).
//
// The protocol has no acknowledgements, and a write that succeeds proves nothing. But a receiver answers the end of a connection (RFC 5425 §4.4), and
// it sees that end only after it has read all before it. So each delivery has a connection of its own. The next one is opened before this one ends,
// so that the receiver cannot restart without breaking one of them. See ../DESIGN.md.
package syslog

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// Sink sends to one receiver. Its files are read for each connection, so a renewed certificate needs no restart.
type Sink struct {
	Address    string // host:port
	ServerName string // in the receiver's certificate; empty: the host
	CA         string // PEM file of the authorities that vouch for the receiver
	Cert, Key  string // PEM files that this node shows; empty: none

	next *connection
}

// connection has a goroutine that waits for the receiver to end it.
type connection struct {
	*tls.Conn
	ended chan struct{}
	err   error // why it ended; nil: in good order
}

// Deliver implements feed.Sink.
func (s *Sink) Deliver(ctx context.Context, records []feed.Record) (err error) {
	c := s.next
	if s.next = nil; c == nil {
		if c, err = s.dial(ctx); err != nil {
			return err
		}
	}
	defer c.drop()
	defer context.AfterFunc(ctx, c.drop)()
	if err = s.deliver(ctx, c, records); err != nil && ctx.Err() != nil {
		return fmt.Errorf("%s did not read all records and close the connection in time: %w", s.Address, ctx.Err())
	}
	return err
}

func (s *Sink) deliver(ctx context.Context, c *connection, records []feed.Record) (err error) {
	broken := func(err error) error {
		return fmt.Errorf("%s reset the connection; it may have restarted or refused this node's certificate: %w", s.Address, err)
	}
	w := bufio.NewWriterSize(c, 16<<10)
	var m []byte
	for _, r := range records {
		if m, err = Append(m[:0], r); err != nil {
			return err
		}
		_, _ = w.Write(append(strconv.AppendInt(w.AvailableBuffer(), int64(len(m)), 10), ' ')) // Flush has the error
		_, _ = w.Write(m)
	}
	if err := w.Flush(); err != nil {
		return broken(err)
	}
	// The handshake stands between the records and the end for a second reason. If the receiver hung up before the records reached it,
	// that is known here two round trips later, and is not taken for its answer. If it hangs up with records unread, TCP resets the connection.
	if s.next, err = s.dial(ctx); err != nil {
		return err
	}
	select {
	case <-c.ended:
		return broken(cmp.Or(c.err, io.EOF))
	default:
	}
	if err := c.CloseWrite(); err != nil {
		return broken(err)
	}
	if <-c.ended; c.err != nil {
		return broken(c.err)
	}
	return nil
}

// Close implements feed.Sink.
func (s *Sink) Close() {
	if s.next != nil {
		_ = s.next.CloseWrite() // or the receiver logs an error; nothing was written, so this does not block
		s.next.drop()
		s.next = nil
	}
}

func (c *connection) drop() {
	_ = c.NetConn().Close()
	<-c.ended
}

func (s *Sink) dial(ctx context.Context) (*connection, error) {
	config, err := feed.TLS(ctx, s.ServerName, s.CA, s.Cert, s.Key)
	if err != nil {
		return nil, err
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", s.Address)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", s.Address, err)
	}
	c := &connection{Conn: conn.(*tls.Conn), ended: make(chan struct{})}
	go func() {
		defer close(c.ended)
		if n, err := c.Read(make([]byte, 1)); n > 0 {
			c.err = errors.New("it sent data, which no syslog receiver does; check the port")
		} else if !errors.Is(err, io.EOF) {
			c.err = err
		}
	}()
	return c, nil
}
