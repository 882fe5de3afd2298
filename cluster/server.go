package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/cluster/lease"
)

const (
	// maxStreams bounds the calls in flight on one connection.
	maxStreams = 256
	// maxCalls bounds the calls that are being handled, of all nodes. Renewals and reads do not count: they must get through.
	maxCalls = 512
	// callWorkers keep their stacks between calls, which a new goroutine would have to grow each time. Further calls get new goroutines.
	callWorkers = 64
	// callWindow is gRPC's window in both directions. It is fixed, because gRPC would otherwise send a ping with nearly every call, to
	// estimate the link. The largest message fits, so no call waits a round trip for more.
	callWindow = MaxMessageBytes + frameSlack
	// maxHeaderBytes bounds the headers of a request: gRPC's own take some hundred bytes.
	maxHeaderBytes = 8 << 10
)

// peerServer serves conclave-node/1.
type peerServer struct {
	node  *Node
	calls chan struct{} // one per call being handled
}

func newPeerServer(n *Node) *grpc.Server {
	s := &peerServer{node: n, calls: make(chan struct{}, maxCalls)}
	server := grpc.NewServer(
		grpc.Creds(handshaken{}),
		grpc.ForceServerCodec(messages),
		grpc.MaxRecvMsgSize(MaxMessageBytes+frameSlack),
		grpc.MaxSendMsgSize(MaxMessageBytes+frameSlack),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.NumStreamWorkers(callWorkers),
		grpc.StaticStreamWindowSize(callWindow),
		grpc.StaticConnWindowSize(callWindow),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2}),
		grpc.WaitForHandlers(true), // Run owns them
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.UnaryInterceptor(s.admit),
	)
	server.RegisterService(service(methodCall,
		serve(methodCall, (*peerServer).call), serve(methodRenew, (*peerServer).renew), serve(methodReadIndex, (*peerServer).readIndex),
		serve(methodEcho, (*peerServer).echo), serve(methodTip, (*peerServer).tip), serve(methodVouch, (*peerServer).vouch),
		serve(methodFence, (*peerServer).fence), serve(methodStanding, (*peerServer).standing),
		serve(methodHere, (*peerServer).here), serve(methodCandidacy, (*peerServer).candidacy), serve(methodProbe, (*peerServer).probe),
		serve(methodTrial, (*peerServer).trial), serve(methodTakeOver, (*peerServer).takeOver),
	), s)
	return server
}

// admit checks membership for every request, because a connection may be older than a removal.
func (s *peerServer) admit(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	id, err := s.node.serves(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	return next(context.WithValue(ctx, callerKey{}, id), req)
}

// serves returns which member calls, or the status that tells a caller who is none.
func (n *Node) serves(ctx context.Context, method string) (NodeID, error) {
	who := callerInfo(ctx)
	// A machine that was removed is no member when another one has been admitted under its name.
	id, err := listed(n.members.known(), who.id, who.machine)
	if err == nil {
		return id, nil
	}
	// Who asks about members, or probes, may be new, and not known here yet: that is no attempt at anything.
	if p, ok := peer.FromContext(ctx); ok && method != methodVouch && method != methodProbe && method != methodTrial {
		n.port.refusals.Refused(p.Addr, method, err)
	}
	refusal := status.New(codes.PermissionDenied, err.Error())
	if n.cfg.Removed != nil && n.cfg.Removed(func(key []byte) bool { return machineOf(key) == who.machine }) {
		if marked, err := refusal.WithDetails(&errdetails.ErrorInfo{Reason: reasonRemoved}); err == nil {
			refusal = marked
		}
	}
	return "", refusal.Err()
}

// reasonRemoved marks the refusal of a machine whose removal is recorded. It is a detail of the status, which older releases ignore.
const reasonRemoved = "REMOVED"

// saysRemoved reports whether a peer's refusal has that mark.
func saysRemoved(refusal *status.Status) bool {
	return slices.ContainsFunc(refusal.Details(), func(detail any) bool {
		info, is := detail.(*errdetails.ErrorInfo)
		return is && info.GetReason() == reasonRemoved
	})
}

// strangerAge bounds a connection of a machine that was no member when it connected: it may be one on the next.
const strangerAge = 250 * time.Millisecond

// newStrangerServer serves conclave-node/1 to machines that are no members: each call is answered with the reason, and nothing that they say is decoded.
func newStrangerServer(n *Node) *grpc.Server {
	return grpc.NewServer(
		grpc.Creds(handshaken{}),
		grpc.ForceServerCodec(messages),
		grpc.MaxSendMsgSize(MaxMessageBytes+frameSlack),
		grpc.MaxConcurrentStreams(1),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: strangerAge, MaxConnectionAgeGrace: time.Second}),
		grpc.WaitForHandlers(true),
		grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
			method, _ := grpc.MethodFromServerStream(call)
			if method == methodSuccession {
				return call.SendMsg(&answer[[]byte]{Kind: answerOK, Value: n.members.succession(callerInfo(call.Context()).machine)})
			}
			if _, err := n.serves(call.Context(), method); err != nil {
				return err
			}
			return status.Error(codes.Unavailable, "this node has heard only now that you are a member: connect again")
		}),
	)
}

func (s *peerServer) call(ctx context.Context, req *callRequest) (*answer[[]byte], error) {
	select {
	case s.calls <- struct{}{}:
		defer func() { <-s.calls }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	reply, err := s.node.handle(ctx, caller(ctx), req)
	if req.LeaderOnly {
		s.node.teller.tell(caller(ctx)) // it waits for what it had committed
	}
	return reply, err
}

func (s *peerServer) renew(ctx context.Context, r *lease.Renew) (*answer[renewReply], error) {
	if NodeID(r.Node) != caller(ctx) {
		return nil, status.Error(codes.PermissionDenied, "a node can only renew its own lease")
	}
	for k := range r.Remaining {
		r.Remaining[k] = max(0, r.Remaining[k]) // below zero it would be an entry that has run out already
	}
	grant, err := s.node.Leases.grant(*r)
	if err != nil {
		err = ErrNotLeader // for this node, whatever the reason
	}
	own, others := s.node.Leases.say()
	return answered(ctx, renewReply{Grant: grant, Clock: own, Others: others}, err)
}

func (s *peerServer) readIndex(ctx context.Context, _ *nothing) (*answer[uint64], error) {
	index, err := s.node.confirms.do(ctx)
	switch {
	case err == nil:
		s.node.teller.tell(caller(ctx)) // it waits for that index
	case errors.Is(err, ErrStopped):
		err = ErrNotLeader
	}
	return answered(ctx, index, err)
}

func (s *peerServer) echo(ctx context.Context, _ *nothing) (*answer[uint64], error) {
	r, err := s.node.running()
	if err != nil {
		return answered(ctx, uint64(0), err)
	}
	return answered(ctx, r.CurrentTerm(), nil)
}

func (s *peerServer) tip(ctx context.Context, _ *nothing) (*answer[tip], error) {
	last, err := s.node.tip()
	return answered(ctx, last, err)
}

func (s *peerServer) standing(ctx context.Context, _ *nothing) (*answer[Standing], error) {
	how, err := standingOf(s.node)
	return answered(ctx, how, err)
}

func (s *peerServer) vouch(ctx context.Context, about *machine) (*answer[belonging], error) {
	is, err := s.node.members.vouch(ctx, *about)
	return answered(ctx, is, err)
}

// handshaken lets gRPC use connections whose TLS handshake is over: the port demultiplexes by the handshake's result, so it
// cannot be left to gRPC.
type handshaken struct{}

var _ credentials.TransportCredentials = handshaken{}

// peerInfo says who is at the other end.
type peerInfo struct {
	credentials.CommonAuthInfo
	id      NodeID // in its certificate
	machine machine
}

// AuthType implements credentials.AuthInfo.
func (peerInfo) AuthType() string { return "tls" }

func info(id NodeID, m machine) peerInfo {
	return peerInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, id, m}
}

var errNotHandshaken = errors.New("cluster: connection did not come through the cluster port")

func (handshaken) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	p, ok := c.(*peerConn)
	if !ok {
		return nil, nil, errNotHandshaken
	}
	return p, info(p.id, p.machine), nil
}

func (handshaken) ClientHandshake(_ context.Context, _ string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return mute{c}, info("", ""), nil // the dialer has checked who it is
}

// mute ends a connection that cannot be written to any more. gRPC v1.85 leaves that to its reader, which may wait long for bytes of somebody who is cut off; and until then it
// tries calls on the dead connection again and again, as fast as a core can.
type mute struct{ net.Conn }

func (m mute) Write(b []byte) (int, error) {
	n, err := m.Conn.Write(b)
	if err != nil {
		_ = m.Close()
	}
	return n, err
}

func (handshaken) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (h handshaken) Clone() credentials.TransportCredentials { return h }

func (handshaken) OverrideServerName(string) error { return nil }

type callerKey struct{}

// caller is the member whose call is being served, as admit found it.
func caller(ctx context.Context) NodeID {
	id, _ := ctx.Value(callerKey{}).(NodeID)
	return id
}

func callerInfo(ctx context.Context) peerInfo {
	if p, ok := peer.FromContext(ctx); ok {
		if i, ok := p.AuthInfo.(peerInfo); ok {
			return i
		}
	}
	return peerInfo{}
}
