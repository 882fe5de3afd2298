package pipeline

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// outgoing is a reply on its way to the codec, which knows no connection.
type outgoing struct {
	reply any
	to    *visitor
}

// address is the outermost interceptor. It tells the codec whose a reply is.
func address(ctx context.Context, message any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	reply, err := handle(ctx, message)
	if v := visitorOf(ctx); err == nil && v.exit != nil {
		return outgoing{reply, v}, nil
	}
	return reply, err
}

// counted is the bytes of a reply that count against the memory for clients. gRPC frees them when they are written.
type counted struct {
	mem.Buffer
	refs atomic.Int32 // beyond the first
	sent func()
}

// Ref implements mem.Buffer.
func (c *counted) Ref() {
	c.refs.Add(1)
	c.Buffer.Ref()
}

// Free implements mem.Buffer.
func (c *counted) Free() {
	c.Buffer.Free()
	if c.refs.Add(-1) < 0 {
		c.sent()
	}
}
