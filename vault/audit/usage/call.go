package usage

import (
	"context"
	"sync/atomic"
)

// Call is what the door knows of a call, for the record of a use.
type Call struct {
	Door      string // protocol by which it came, such as "grpc"
	Address   string // of the client, with its port
	RequestID string // as the client calls its request; may be empty
	// Note is what the protocol says about the request, such as on whose behalf Amazon calls. It is recorded with the reason.
	Note string
	// Refused is set when the call's refusal is recorded, so that the door does not record it again; may be nil.
	Refused *atomic.Bool
}

type callKey struct{}

// CallKey is the key under which a context has its *Call, for a context that holds one without WithCall.
var CallKey any = callKey{} // context keys have no type

// WithCall takes c along, which nobody may change afterwards.
func WithCall(ctx context.Context, c *Call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// CallOf is what WithCall was given; empty if nothing.
func CallOf(ctx context.Context) Call {
	if c, ok := ctx.Value(callKey{}).(*Call); ok {
		return *c
	}
	return Call{}
}

// Reason returns the text of a record's Reason: the given reason or refusal, and the call's note.
func (c Call) Reason(given string) string {
	if given == "" || c.Note == "" {
		return given + c.Note
	}
	return given + " (" + c.Note + ")"
}
