package pipeline

import (
	"context"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Request is one request of a protocol.
type Request struct {
	// Name stands in the node's log if the request gets no slot.
	Name string
	// Authorization holds the request's API token as "Bearer TOKEN". If it is empty, the connection's certificate says who calls.
	Authorization []string
}

// Run runs one request. ctx comes from ConnContext. Run settles who calls, takes one of the node's slots and sets a deadline, all
// for this request alone. do calls the API through Client with the context that it is given, and writes its answer with Release.
// Run returns the error of do, or one of package kind if do did not run.
func (s *Pipeline) Run(ctx context.Context, r Request, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx) // gives the slot back
	defer cancel()
	ctx, err := s.enter(ctx, r.Name, r.Authorization)
	if err != nil {
		return err
	}
	return do(context.WithValue(ctx, departureKey{}, &departure{}))
}

// Release writes a request's answer, or a part of it. It first asks the guard again about every key that the request has used. If one
// is stopped by now, it writes nothing and closes the connection.
func Release(ctx context.Context, w io.Writer, answer []byte) (int, error) {
	if d, ok := ctx.Value(departureKey{}).(*departure); ok {
		for _, c := range d.calls {
			if !c.mayLeave() {
				return 0, errWithdrawn
			}
		}
		d.calls = d.calls[max(0, len(d.calls)-1):] // a stream's latest message may take several writes
	}
	return w.Write(answer)
}

// departure holds the calls of a request whose results have not been written yet. A batch has many.
type departure struct{ calls []*call }

type departureKey struct{}

// inProcess reports whether a call is made by a protocol, inside Run.
func inProcess(ctx context.Context) bool { return ctx.Value(departureKey{}) != nil }

// departs leaves a call's results for Release. Outside Run nothing would check them again, so they are refused.
func departs(ctx context.Context, used *call) error {
	d, ok := ctx.Value(departureKey{}).(*departure)
	if !ok {
		return status.Error(codes.Internal, "a result has no way out of the node")
	}
	d.calls = append(d.calls, used)
	return nil
}
