package client

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/kind"
)

const (
	// maxReply leaves room for the largest page: 2 MiB of records with their hashes, or 1000 keys with many versions.
	maxReply = 16 << 20
	// window is what a node may send ahead of the client's reading. It is fixed: gRPC's search for a better one costs a ping, there and back, for each call.
	window = 2 << 20
	// connectTimeout: a node that needs longer for TCP and TLS is passed over.
	connectTimeout = 3 * time.Second
)

// reconnect keeps gRPC's own pauses below ours, so that a node that came back is found in the round that looks for it.
var reconnect = grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 500 * time.Millisecond},
	MinConnectTimeout: connectTimeout,
}

// alive finds out that a peer is gone without a word; 10 s is the shortest that gRPC allows a client to ask.
var alive = keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}

// endpoint is one address and its connection. gRPC flattens why it could not connect into a text, so the endpoint
// remembers the error itself.
type endpoint struct {
	address string
	place   int // among the addresses as they were given or discovered
	connect func(context.Context, string) (net.Conn, error)
	conn    *grpc.ClientConn
	fault   atomic.Pointer[fault]
	streams streams

	standing standing
}

// fault is why the last attempt to connect failed.
type fault struct {
	err      error
	impostor bool // we refused the server's, or what it speaks
	version  bool // it speaks another version of TLS
}

func newEndpoint(address string, by *caller) (*endpoint, error) {
	e := &endpoint{address: address, connect: by.Dial}
	if e.connect == nil {
		e.connect = func(ctx context.Context, to string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", to)
		}
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(&watchedCredentials{by.tls, e}),
		grpc.WithContextDialer(e.dial),
		grpc.WithConnectParams(reconnect),
		grpc.WithKeepaliveParams(alive),
		// Retries are Invoke's alone: one place decides what is sent again, and with which request id.
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxReply)),
	}
	if by.token != nil {
		options = append(options, grpc.WithPerRPCCredentials(by.token))
	}
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("%w: address %q: %w", ErrConfig, address, err)
	}
	e.conn = conn
	return e, nil
}

func (e *endpoint) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := e.connect(ctx, address)
	if err != nil {
		e.fault.Store(&fault{err: err})
	}
	return conn, err
}

// handshaken remembers how a handshake ended. A node objects to no certificate there: it answers the calls of whom it does not know.
func (e *endpoint) handshaken(err error) {
	if err == nil {
		e.fault.Store(nil)
		return
	}
	version := kind.RefusesVersion(err.Error()) // no node: every one speaks what this client speaks
	e.fault.Store(&fault{err: err, version: version, impostor: version || errors.Is(err, errNotANode)})
}

// call makes one attempt, on a stream if that pays.
func (e *endpoint) call(ctx context.Context, method string, wants demand, args, reply any, opts []grpc.CallOption) error {
	if item := itemOf(method, args); item != nil && len(opts) == 0 {
		busy := e.streams.calls.Add(1) >= streamFrom
		defer e.streams.calls.Add(-1)
		if answered, err := e.streamed(ctx, busy, wants, item, reply); answered {
			return err
		}
	}
	return e.invoke(wants.headers(ctx), method, args, reply, opts...)
}

// close ends the connection, and waits for its streams.
func (e *endpoint) close() error {
	err := e.conn.Close()
	e.streams.close()
	return err
}

// invoke makes one attempt. If the node was not reached the error says so in the words of the cause.
func (e *endpoint) invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := kind.Received(e.conn.Invoke(ctx, method, args, reply, opts...))
	return e.explained(explainMissingCall(method, err))
}

// explainMissingCall says what to do about a node that lacks an RPC. method is gRPC's "/package.Service/Method".
// The original text stays in the message, because a proxy without a route answers with the same code.
func explainMissingCall(method string, err error) error {
	// A handler's refusal has the same code, but it carries its kind in the details, and gRPC's own answer has none.
	if status.Code(err) != codes.Unimplemented || len(status.Convert(err).Details()) > 0 {
		return err
	}
	call := strings.Replace(method[strings.LastIndexByte(method, '.')+1:], "/", ".", 1)
	return kind.New(kind.Unsupported, fmt.Sprintf("the node lacks the call %s (%v); upgrade nodes before clients", call, err),
		map[string]string{kind.MetaTry: "conclave help upgrade"})
}

// explained puts the cause into the error of a node that was not reached.
func (e *endpoint) explained(err error) error {
	f := e.fault.Load()
	switch {
	case status.Code(err) != codes.Unavailable || f == nil: // the node itself spoke, or the connection broke under way
		return err
	case f.version:
		return kind.New(kind.Unauthenticated, fmt.Sprintf(
			"%s does not speak TLS 1.3, as every node does: something stands between, or another program listens there: %v", e.address, f.err), nil)
	case errors.As(f.err, &x509.UnknownAuthorityError{}):
		return kind.New(kind.Unauthenticated, "the CA certificate belongs to another cluster than the node that answers there: "+f.err.Error(), map[string]string{
			kind.MetaTry: "check CONCLAVE_CACERT (--cacert) and CONCLAVE_ADDR (--addr): both must be of your cluster"})
	case expired(f.err):
		return kind.New(kind.Unauthenticated, f.err.Error(), map[string]string{kind.MetaTry: afterOutage})
	case f.impostor:
		return kind.New(kind.Unauthenticated, f.err.Error(), map[string]string{kind.MetaTry: "check CONCLAVE_ADDR (--addr): it has to name nodes of your cluster that serve clients"})
	}
	return kind.New(kind.Unavailable, f.err.Error(), nil)
}

// afterOutage is the advice when a node's certificate has expired. Nodes renew theirs only while they are unsealed.
const afterOutage = "check this machine's clock and CA certificate. If the cluster was off or sealed for weeks: first custodians " +
	"unseal it, then they appoint an administrator if none is left, who confirms the clock and replaces expired credentials. " +
	"The steps are in: conclave help long-outage"

func expired(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// impostor reports whether the last connection failed because we refused the server's certificate.
func (e *endpoint) impostor() bool {
	f := e.fault.Load()
	return f != nil && f.impostor
}

// watchedCredentials are the TLS credentials of one endpoint.
type watchedCredentials struct {
	credentials.TransportCredentials
	endpoint *endpoint
}

// ClientHandshake remembers why it failed.
func (w *watchedCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, raw)
	w.endpoint.handshaken(err)
	return conn, info, err
}

// Clone is part of the interface; the copy watches the same endpoint.
func (w *watchedCredentials) Clone() credentials.TransportCredentials {
	return &watchedCredentials{w.TransportCredentials.Clone(), w.endpoint}
}
