// Package kmipclient sends KMIP requests that its caller has composed. The benchmark and the tests use it.
package kmipclient

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

const maxResponse = 8 << 20

// Conn is a connection to a KMIP server. It is not safe for concurrent use.
type Conn struct {
	net.Conn
	in *bufio.Reader
}

// Dial connects to a server.
func Dial(ctx context.Context, addr string, config *tls.Config) (*Conn, error) {
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &Conn{conn, bufio.NewReader(conn)}, nil
}

// Operation makes a Batch Item.
func Operation(op ttlv.Operation, payload ...ttlv.Item) ttlv.Item {
	return ttlv.Structure(ttlv.TagBatchItem, ttlv.Enumeration(ttlv.TagOperation, op), ttlv.Structure(ttlv.TagRequestPayload, payload...))
}

// Request makes a Request Message of KMIP 1.minor. Fields that are not batch items go into its header.
func Request(minor uint32, fields ...ttlv.Item) ttlv.Item {
	header, items := []ttlv.Item{ttlv.Version(1, minor)}, []ttlv.Item{}
	for _, f := range fields {
		if f.Tag == ttlv.TagBatchItem {
			items = append(items, f)
		} else {
			header = append(header, f)
		}
	}
	header = append(header, ttlv.Integer(ttlv.TagBatchCount, uint32(len(items))))
	return ttlv.Structure(ttlv.TagRequestMessage, slices.Insert(items, 0, ttlv.Structure(ttlv.TagRequestHeader, header...))...)
}

// Exchange sends bytes, and returns the Response Message.
func (c *Conn) Exchange(request []byte) (ttlv.Item, error) {
	if _, err := c.Write(request); err != nil {
		return ttlv.Item{}, err
	}
	data, err := ttlv.Read(c.in, ttlv.TagResponseMessage, maxResponse)
	if err != nil {
		return ttlv.Item{}, err
	}
	return ttlv.Decode(data)
}

// Call performs one operation, and returns its Response Payload. A failure that the server reports is a *Failure.
func (c *Conn) Call(minor uint32, op ttlv.Operation, payload ...ttlv.Item) (ttlv.Item, error) {
	response, err := c.Exchange(Request(minor, Operation(op, payload...)).Encode())
	if err != nil {
		return ttlv.Item{}, err
	}
	return Result(response.Find(ttlv.TagBatchItem))
}

// Failure is an operation that failed.
type Failure struct {
	Reason  ttlv.Reason
	Message string
}

func (f *Failure) Error() string { return fmt.Sprintf("KMIP reason %d: %s", f.Reason, f.Message) }

// Result returns the Response Payload of a Batch Item, or its *Failure.
func Result(item ttlv.Item) (ttlv.Item, error) {
	switch status := item.Find(ttlv.TagResultStatus); {
	case !status.Present():
		return ttlv.Item{}, errors.New("the answer has no Result Status")
	case status.Uint32() != ttlv.StatusSuccess:
		return ttlv.Item{}, &Failure{ttlv.Reason(item.Find(ttlv.TagResultReason).Uint32()), item.Find(ttlv.TagResultMessage).Text()}
	}
	return item.Find(ttlv.TagResponsePayload), nil
}
