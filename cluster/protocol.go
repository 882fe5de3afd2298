package cluster

import (
	"context"
	"errors"
	"path"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// What nodes say to each other on the cluster port, besides raft's own messages: gRPC, whose messages are CBOR, each field with its name. So the Go
// structs are the schema. A decoder skips the fields of a newer version.

// Methods of the protocol conclave-node/1: both sides have proved with a certificate which node they are.
const (
	methodCall      = "/conclave.cluster.v1.Peer/Call"      // has the node's handler answer
	methodRenew     = "/conclave.cluster.v1.Peer/Renew"     // asks the leader for a serving lease
	methodReadIndex = "/conclave.cluster.v1.Peer/ReadIndex" // asks the leader for the index of the last command that it has committed
	methodEcho      = "/conclave.cluster.v1.Peer/Echo"      // asks for the node's raft term: a majority of answers proves to a leader that it had not been replaced when it asked
	methodTip       = "/conclave.cluster.v1.Peer/Tip"       // asks the leader for the last entry of its log, committed or not
	methodVouch     = "/conclave.cluster.v1.Peer/Vouch"     // asks what a machine is now, by a state that is current
	methodHere      = "/conclave.cluster.v1.Peer/Here"      // says where the calling member is found now
	methodFence     = "/conclave.cluster.v1.Peer/Fence"     // asks the node to use nothing of a subject before it has applied an index
	methodProbe     = "/conclave.cluster.v1.Peer/Probe"     // measures the round trip, and asks whom the node reaches
	methodTrial     = "/conclave.cluster.v1.Peer/Trial"     // asks the node to return a full-size message

	methodCandidacy = "/conclave.cluster.v1.Peer/Candidacy" // asks how much the node is wanted as leader, and whom it reaches
	methodTakeOver  = "/conclave.cluster.v1.Peer/TakeOver"  // the leader of a term asks the node to start an election

	methodStanding = "/conclave.cluster.v1.Peer/Standing" // asks whom the node follows, whether it votes, and how far its log goes
	// methodSuccession is for machines that are no members: it asks whether the cluster has gone on without them.
	methodSuccession = "/conclave.cluster.v1.Peer/Succession"
)

// methodJoin is that of conclave-join/1: the caller has no certificate yet.
const methodJoin = "/conclave.cluster.v1.Join/Join"

type (
	callRequest struct {
		Kind       string
		Payload    []byte
		LeaderOnly bool // refuse unless the node leads
	}
	// renewReply answers a lease.Renew. A refusal has what the node says of clocks, too.
	renewReply struct {
		Grant  lease.Grant
		Clock  lease.Reading   // its own
		Others []lease.Reading // those that it has heard lately
	}
	fenceRequest struct {
		Subject string
		Index   uint64
	}
	nothing struct{}
)

// answer of a node that a request has reached.
type answer[T any] struct {
	Kind    answerKind
	Message string
	Value   T
}

type answerKind uint8

const (
	answerOK        answerKind = iota + 1
	answerError                // Message has the error's text
	answerNotLeader            // the node does not lead, any more or not quite yet, and nothing was done
)

// answered puts an answer together. An error of ctx is none: the caller has gone.
func answered[T any](ctx context.Context, value T, err error) (*answer[T], error) {
	switch {
	case err == nil:
		return &answer[T]{Kind: answerOK, Value: value}, nil
	case errors.Is(err, ErrNotLeader):
		return &answer[T]{Kind: answerNotLeader, Value: value}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return &answer[T]{Kind: answerError, Message: err.Error()}, nil
}

func (a *answer[T]) result() (T, error) {
	switch a.Kind {
	case answerOK:
		return a.Value, nil
	case answerNotLeader:
		return a.Value, ErrNotLeader
	default:
		return a.Value, &RemoteError{Message: a.Message}
	}
}

// ask has a node answer, wherever the state says that it is.
func ask[T any](ctx context.Context, n *Node, p *pool, to NodeID, method string, request any) (reply T, err error) {
	s, err := n.members.locate(to)
	if err != nil {
		return reply, err
	}
	conn, err := p.get(ctx, s)
	if err != nil {
		return reply, err
	}
	reply, err = invoke[T](ctx, conn, method, request)
	if errors.Is(err, ErrNotMember) {
		n.members.askWhy(ctx, conn)
	}
	return reply, err
}

func invoke[T any](ctx context.Context, conn *grpc.ClientConn, method string, request any) (T, error) {
	var a answer[T]
	if err := conn.Invoke(ctx, method, request, &a); err != nil {
		return a.Value, rpcError(ctx, err)
	}
	return a.result()
}

// serve describes a method of a server S.
func serve[S, Q, T any](method string, reply func(S, context.Context, *Q) (*answer[T], error)) grpc.MethodDesc {
	return grpc.MethodDesc{MethodName: path.Base(method), Handler: func(server any, ctx context.Context, decode func(any) error, admit grpc.UnaryServerInterceptor) (any, error) {
		request := new(Q)
		if err := decode(request); err != nil {
			return nil, err
		}
		handle := func(ctx context.Context, _ any) (any, error) { return reply(server.(S), ctx, request) }
		if admit == nil {
			return handle(ctx, request)
		}
		return admit(ctx, request, &grpc.UnaryServerInfo{Server: server, FullMethod: method}, handle)
	}}
}

// service is that of a method and its siblings.
func service(method string, all ...grpc.MethodDesc) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{ServiceName: path.Dir(method)[1:], HandlerType: (*any)(nil), Methods: all}
}

// codec of the messages. What a decoder builds is bounded: the port bounds the bytes, and the longest list is that of clocks.
type codec struct{ cbor.DecMode }

var messages = func() codec {
	mode, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, MaxNestedLevels: 8, MaxArrayElements: 1 << 10, MaxMapPairs: 64,
	}.DecMode()
	if err != nil {
		panic(err) // of constant options
	}
	return codec{mode}
}()

// Marshal implements encoding.Codec, as its decoder does Unmarshal.
func (codec) Marshal(v any) ([]byte, error) { return cbor.Marshal(v) }

// Name implements encoding.Codec.
func (codec) Name() string { return "cbor" }
