package pipeline

import (
	"context"
	"io"
	"reflect"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// inside is a connection to this very node, for doors that translate another protocol into calls of the API: rest and transit. Who calls is in the context, as for a call by gRPC,
// and the call goes through the same door. Results of keys leave through Release, or not at all.
type inside struct {
	server  *Pipeline
	methods map[string]insideMethod
}

type insideMethod struct {
	service any
	unary   func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error)
	stream  grpc.StreamHandler
}

// RegisterService implements grpc.ServiceRegistrar, whose signature needs any.
func (c inside) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		c.methods["/"+desc.ServiceName+"/"+m.MethodName] = insideMethod{service: service, unary: m.Handler}
	}
	for _, s := range desc.Streams {
		c.methods["/"+desc.ServiceName+"/"+s.StreamName] = insideMethod{service: service, stream: s.Handler}
	}
}

// lent lists the other frequent or large calls whose handlers neither keep their request, nor put the state's memory into their reply.
var lent = map[string]bool{
	vaultpb.Crypto_Encrypt_FullMethodName: true, vaultpb.Crypto_Decrypt_FullMethodName: true, vaultpb.Crypto_Mac_FullMethodName: true,
	vaultpb.Keys_GetKey_FullMethodName: true, vaultpb.Keys_ListKeys_FullMethodName: true, vaultpb.Keys_ListKeyNames_FullMethodName: true,
	vaultpb.Issuers_ListIssued_FullMethodName: true,
}

// Invoke implements grpc.ClientConnInterface.
func (c inside) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	m, ok := c.methods[method]
	if !ok || m.unary == nil {
		return status.Errorf(codes.Unimplemented, "there is no unary method %s", method)
	}
	pass := hand
	if c.server.door.methods[method].Cost == Items || lent[method] {
		pass = lend
	}
	answer, err := m.unary(m.service, arriving(ctx), func(into any) error { return pass(into, args) }, c.server.unary)
	if err != nil {
		return err
	}
	if answer, err = unwrap(ctx, answer); err != nil {
		return err
	}
	return pass(reply, answer)
}

// unwrap returns the message of an answer. If there is a result of a key in it, the guard is asked again when it is written.
func unwrap(ctx context.Context, answer any) (any, error) {
	if used, ok := answer.(*call); ok {
		return used.reply, departs(ctx, used)
	}
	return answer, nil
}

// lend is hand without a copy of what the fields refer to. It is for large messages that nobody changes or keeps.
func lend(into, from any) error {
	reflect.ValueOf(into).Elem().Set(reflect.ValueOf(from).Elem())
	return nil
}

func hand(into, from any) error {
	proto.Merge(into.(proto.Message), from.(proto.Message))
	return nil
}

// arriving turns what a client sends along into what a server got.
func arriving(ctx context.Context) context.Context {
	sent, _ := metadata.FromOutgoingContext(ctx)
	return metadata.NewIncomingContext(ctx, sent)
}

// NewStream implements grpc.ClientConnInterface, for methods that answer one request with a stream.
func (c inside) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m, ok := c.methods[method]
	if !ok || m.stream == nil {
		return nil, status.Errorf(codes.Unimplemented, "there is no streaming method %s", method)
	}
	s := &insideStream{ctx: ctx, asked: make(chan any, 1), answers: make(chan any), ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		s.err = c.server.stream(m.service, insideServer{s}, &grpc.StreamServerInfo{FullMethod: method, IsServerStream: true}, m.stream)
	}()
	return s, nil
}

// insideStream is the caller's end of a stream, insideServer the method's. The context ends both.
type insideStream struct {
	ctx     context.Context
	asked   chan any
	answers chan any
	ended   chan struct{}
	err     error // once ended is closed
}

func (s *insideStream) Context() context.Context   { return s.ctx }
func (*insideStream) Header() (metadata.MD, error) { return nil, nil }
func (*insideStream) Trailer() metadata.MD         { return nil }
func (*insideStream) CloseSend() error             { return nil }
func (s *insideStream) SendMsg(m any) error        { s.asked <- m; return nil }
func (s *insideStream) RecvMsg(into any) error {
	select {
	case m := <-s.answers:
		m, err := unwrap(s.ctx, m)
		if err != nil {
			return err
		}
		return hand(into, m)
	case <-s.ended:
		if s.err != nil {
			return s.err
		}
		return io.EOF
	}
}

type insideServer struct{ *insideStream }

func (s insideServer) Context() context.Context   { return arriving(s.ctx) }
func (insideServer) SetHeader(metadata.MD) error  { return nil }
func (insideServer) SendHeader(metadata.MD) error { return nil }
func (insideServer) SetTrailer(metadata.MD)       {}
func (s insideServer) SendMsg(m any) error {
	if used, ok := m.(*call); ok {
		used.reply = proto.Clone(used.reply.(proto.Message)) // the method may use its message again
	} else {
		m = proto.Clone(m.(proto.Message))
	}
	select {
	case s.answers <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s insideServer) RecvMsg(into any) error {
	select {
	case m := <-s.asked:
		return hand(into, m)
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}
