package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"

	"github.com/conclave-vault/conclave/internal/refusal"
)

const (
	// maxJoins bounds the join requests being handled: each may cost a signature and an entry in the log.
	maxJoins = 8
	// joinTimeout bounds one of them, and how long a joiner's connection lives.
	joinTimeout = 15 * time.Second
)

// joinServer serves conclave-join/1 to whoever can reach the port.
type joinServer struct {
	handler func(context.Context, []byte) ([]byte, error)
	slots   chan struct{}
	log     *refusal.Log
}

func newJoinServer(handler func(context.Context, []byte) ([]byte, error), log *refusal.Log) *grpc.Server {
	server := grpc.NewServer(
		grpc.Creds(handshaken{}),
		grpc.ForceServerCodec(messages),
		grpc.MaxRecvMsgSize(MaxJoinBytes+frameSlack),
		grpc.MaxSendMsgSize(MaxJoinBytes+frameSlack),
		grpc.MaxConcurrentStreams(1), // one call per connection is all there is to do
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: joinTimeout, MaxConnectionAgeGrace: time.Second}),
		grpc.WaitForHandlers(true),
	)
	server.RegisterService(service(methodJoin, serve(methodJoin, (*joinServer).join)), &joinServer{handler: handler, slots: make(chan struct{}, maxJoins), log: log})
	return server
}

var (
	errManyJoin   = errors.New("too many nodes are joining; try again")
	errAdmitsNone = errors.New("this node does not accept join requests")
)

func (s *joinServer) join(ctx context.Context, payload *[]byte) (*answer[[]byte], error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	reply, err := s.handle(ctx, *payload)
	if err == nil {
		return &answer[[]byte]{Kind: answerOK, Value: reply}, nil
	}
	if p, ok := peer.FromContext(ctx); ok {
		s.log.Refused(p.Addr, protoJoin, err)
	}
	return &answer[[]byte]{Kind: answerError, Message: err.Error()}, nil
}

func (s *joinServer) handle(ctx context.Context, payload []byte) ([]byte, error) {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default: // refused, not queued: strangers must not be able to make members wait
		return nil, errManyJoin
	}
	if s.handler == nil {
		return nil, errAdmitsNone
	}
	return s.handler(ctx, payload)
}

// JoinCall sends a join request to the node at addr, if that has the member's key. The error is ErrUnreachable if there is no such node
// there, and a *RemoteError if it refused. A nil network is TCP.
func JoinCall(ctx context.Context, network Network, addr string, member Fingerprint, payload []byte) ([]byte, error) {
	if len(payload) > MaxJoinBytes {
		return nil, fmt.Errorf("%w: join request of %d bytes, at most %d", ErrTooLarge, len(payload), MaxJoinBytes)
	}
	if network == nil {
		network = &tcp{}
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	// Connected here and not by gRPC, whose errors would hide why a node was refused.
	conn, err := dialTLS(ctx, network.Dial, addr, pinned(member))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer conn.Close()
	client, err := grpc.NewClient("passthrough:///"+addr, clientOptions(once(conn), MaxJoinBytes+frameSlack)...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer client.Close()
	return invoke[[]byte](ctx, client, methodJoin, payload)
}

// once dials by handing out one connection that exists.
func once(conn net.Conn) func(context.Context, string) (net.Conn, error) {
	one := make(chan net.Conn, 1)
	one <- conn
	return func(context.Context, string) (net.Conn, error) {
		select {
		case c := <-one:
			return c, nil
		default:
			return nil, errNoConnection
		}
	}
}
