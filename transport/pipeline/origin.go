package pipeline

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"google.golang.org/grpc/peer"

	"github.com/conclave-vault/conclave/vault/policy"
)

// NewDirectRoute returns an HTTP route for a protocol that must read a request before it can identify the caller. The handler gets every
// request that match accepts, with the URL path exactly as it was sent. The handler must limit how much it reads, call RunAs, and
// send its reply through Release. Cookies and client certificates are ignored on this route, so a malicious web page gains nothing by
// making a user's browser call it.
func NewDirectRoute(match func(*http.Request) bool, handler http.Handler) Route {
	return Route{match: match, Handler: handler, Public: true, Probe: func(*http.Request) bool { return true }}
}

func (route Route) matches(r *http.Request) bool {
	if route.match != nil {
		return route.match(r)
	}
	return strings.HasPrefix(r.URL.Path, route.Prefix)
}

// Origin describes the sender of one request. A protocol that reads credentials from the request itself passes it to RunAs.
type Origin struct {
	// Protocol is the protocol's name in the usage log and in traces.
	Protocol string
	// Signature authenticates the caller. If it is nil, the caller is anonymous, whatever certificate the connection has.
	Signature *Signature
	// RequestID and Note are written to the usage log, but only after the signature has been verified. The protocol must limit their
	// length and make them printable.
	RequestID, Note string
}

var errAnonymous = fmt.Errorf("%w: the protocol has no login", policy.ErrUnauthenticated)

// RunAs is like Run, but identifies the caller by the signature in o instead of by the connection. If the signature is not accepted, RunAs
// records the refusal and does not call do.
func (s *Pipeline) RunAs(ctx context.Context, o *Origin, do func(context.Context) error) error {
	c := visitorOf(ctx)
	v := &visitor{
		CommonAuthInfo: c.CommonAuthInfo, door: o.Protocol, remote: c.remote, address: c.address, from: c.from, clock: c.clock,
		conn: c.conn, exit: c.exit, err: errAnonymous,
	}
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: v.remote, AuthInfo: v})
	// Try to verify the signature before Run takes one of the slots for calls in flight. The slot then counts against the holder of the
	// credential, and not against anonymous callers.
	proved := o.Signature == nil || s.verifyFromMemory(v, o.Signature)
	return s.Run(ctx, Request{Name: o.Protocol}, func(ctx context.Context) error {
		if !proved {
			if err := s.verifyFully(ctx, v, o.Signature); err != nil {
				return s.door.answer(ctx, request{method: o.Protocol, visitor: v}, func(context.Context) error { return err })
			}
		}
		v.origin = o
		return do(ctx)
	})
}

// AddressOf returns the address that the request of ctx came from, even for an anonymous caller. It returns the zero
// address if the request has no address.
func AddressOf(ctx context.Context) netip.Addr { return visitorOf(ctx).from }
