package pipeline

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// unaryInterceptors joins the pipeline's own two where nothing stands between them, because gRPC's chain allocates for each call.
func (s *Pipeline) unaryInterceptors() grpc.ServerOption {
	if len(s.cfg.Unary) > 0 {
		return grpc.ChainUnaryInterceptor(append(append([]grpc.UnaryServerInterceptor{address}, s.cfg.Unary...), s.unary)...)
	}
	return grpc.UnaryInterceptor(func(ctx context.Context, message any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		return address(ctx, message, info, func(ctx context.Context, message any) (any, error) { return s.unary(ctx, message, info, handle) })
	})
}

// unary puts a gRPC call through the door. An error of package kind is a status with an ErrorInfo to gRPC.
func (s *Pipeline) unary(ctx context.Context, message any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
	r := received(ctx, info.FullMethod, subjectOf(message))
	r.message = message
	err = s.door.answer(ctx, r, func(ctx context.Context) (err error) {
		asked, _ := message.(proto.Message)
		m := s.door.methods[info.FullMethod]
		if !inProcess(ctx) { // else its protocol counts it
			if size := proto.Size(asked); size > smallReply {
				free, err := s.memory.hold(visitorOf(ctx), size)
				if err != nil {
					return err
				}
				defer free()
			}
		}
		done, err := s.receive(ctx, m, asked)
		if err != nil {
			return err
		}
		defer done()
		if err := s.checkLevel(ctx, info.FullMethod, asked); err != nil {
			return err
		}
		if m.Cost == Items {
			ctx = context.WithValue(ctx, pipelineKey{}, s)
		}
		if reply, err = handle(ctx, message); err == nil {
			err = s.door.recordRead(ctx, info.FullMethod, message)
		}
		if c, ok := ctx.Value(callKey{}).(*call); ok && len(c.released) > 0 {
			c.reply, reply = reply, c // see codec
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// receive has a request wait for its caller's turn, and checks who sends it and its dates. It runs for every message, also in a stream.
// Unless it fails, the caller calls done when the work is over.
func (s *Pipeline) receive(ctx context.Context, m Method, message proto.Message) (done func(), err error) {
	if done, err = s.rates.charge(ctx, m, message); err != nil {
		return nil, err
	}
	if !m.Anonymous {
		var who policy.Principal
		if who, err = Caller(ctx); err == nil && m.identify {
			err = s.door.known(who)
		}
	}
	if err == nil && !m.undated {
		err = checkDates(message)
	}
	if err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// checkDates refuses an order with a date that is none, or is from before computers had dates: some libraries send such a one for a date that is not set, and it would end a planned one.
func checkDates(message any) error {
	m, ok := message.(proto.Message)
	if !ok {
		return nil
	}
	if m.ProtoReflect().Descriptor().Fields().ByName("request_id") == nil {
		return checkAskedDates(m.ProtoReflect()) // it orders nothing
	}
	return protorange.Range(m.ProtoReflect(), func(at protopath.Values) error {
		v := at.Index(-1)
		if v.Step.Kind() != protopath.FieldAccessStep || v.Step.FieldDescriptor().Message() == nil || v.Step.FieldDescriptor().Cardinality() == protoreflect.Repeated {
			return nil
		}
		t, isDate := v.Value.Message().Interface().(*timestamppb.Timestamp)
		if isDate && (!t.IsValid() || !t.AsTime().After(time.Unix(0, 0))) {
			return fmt.Errorf("%w: %s is %s, which is not a date after 1970; omit it to give no date",
				control.ErrInvalid, v.Step.FieldDescriptor().Name(), plain.Stamp(t.AsTime()))
		}
		return nil
	})
}

// checkAskedDates refuses a question with a date that is none; an early one does no harm there.
// It does not descend: questions have their dates at the top.
func checkAskedDates(m protoreflect.Message) error {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil || f.Cardinality() == protoreflect.Repeated || !m.Has(f) {
			continue
		}
		if t, isDate := m.Get(f).Message().Interface().(*timestamppb.Timestamp); isDate && !t.IsValid() {
			return fmt.Errorf("%w: %s is not a date between the years 1 and 9999", control.ErrInvalid, f.Name())
		}
	}
	return nil
}

// stream is unary for calls that answer with a stream. The tap bounds their time: a reader that does not read ends with it.
func (s *Pipeline) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	return s.door.answer(stream.Context(), received(stream.Context(), info.FullMethod, ""), func(ctx context.Context) error {
		if err := s.checkLevel(ctx, info.FullMethod, nil); err != nil {
			return err
		}
		if s.door.methods[info.FullMethod].Cost == Items { // each item is charged, and reads nothing
			return handle(srv, admitted{stream, context.WithValue(ctx, pipelineKey{}, s)})
		}
		requests := &chargedStream{ServerStream: admitted{stream, ctx}, pipeline: s, method: s.door.methods[info.FullMethod]}
		defer requests.finish()
		err := handle(srv, &recordedStream{ServerStream: requests, door: s.door, method: info.FullMethod})
		if err != nil && ctx.Err() != nil { // a reader that went away hears nothing, and is no defect
			return ctx.Err()
		}
		return err
	})
}

// chargedStream treats each message that it receives as a request of its own.
type chargedStream struct {
	grpc.ServerStream
	pipeline *Pipeline
	method   Method
	done     func() // of the latest request
}

// RecvMsg implements grpc.ServerStream, whose signature needs any.
func (s *chargedStream) RecvMsg(m any) (err error) {
	s.finish()
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	asked, _ := m.(proto.Message)
	s.done, err = s.pipeline.receive(s.Context(), s.method, asked)
	return err
}

func (s *chargedStream) finish() {
	if s.done != nil {
		s.done()
		s.done = nil
	}
}

// received is what gRPC knows of a call.
func received(ctx context.Context, method, subject string) request {
	return request{
		method: method, subject: subject, visitor: visitorOf(ctx),
		requestID: metadata.ValueFromIncomingContext(ctx, requestIDKey), minIndex: metadata.ValueFromIncomingContext(ctx, minIndexKey),
	}
}

// admitted is a stream in the context that the door made.
type admitted struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (a admitted) Context() context.Context { return a.ctx }

// SendMsg implements grpc.ServerStream: results that a method streams have the same way out as those of one that answers once.
func (a admitted) SendMsg(m any) error {
	if _, err := Caller(a.ctx); err != nil { // it may have been renewed, which the next call finds out
		return kind.New(kind.Unavailable, "the credential that opened this stream has expired; call again", nil)
	}
	if c, ok := a.ctx.Value(callKey{}).(*call); ok && len(c.released) > 0 {
		m, c.released = &call{Context: c.Context, visitor: c.visitor, released: c.released, reply: m}, nil
	}
	if v := visitorOf(a.ctx); v.exit != nil && !inProcess(a.ctx) {
		m = outgoing{m, v}
	}
	return a.ServerStream.SendMsg(m)
}

// subjectOf is the name of the key, class or client that a message is about.
func subjectOf(message any) string {
	switch m := message.(type) {
	case interface{ GetName() string }:
		return m.GetName()
	case interface{ GetKey() string }:
		return m.GetKey()
	case *vaultpb.ImportKeyRequest:
		return m.GetKey().GetName()
	}
	return ""
}
