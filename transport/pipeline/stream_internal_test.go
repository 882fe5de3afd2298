package pipeline

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
)

// sent is a stream that keeps what it gets.
type sent struct {
	grpc.ServerStream
	last any
}

func (s *sent) SendMsg(m any) error {
	s.last = m
	return nil
}

// TestAStreamedResultIsAskedAboutAgain when it is written, by gRPC and by HTTP, as one that is the only answer.
func TestAStreamedResultIsAskedAboutAgain(t *testing.T) {
	c := &call{Context: t.Context(), visitor: visitorOf(ada(t.Context())), released: make([]guard.Released, 2)}
	ctx := context.WithValue(t.Context(), callKey{}, c)
	out := &sent{}
	reply := &vaultpb.SignReply{Key: "k"}
	if err := (admitted{out, ctx}).SendMsg(reply); err != nil {
		t.Fatal(err)
	}
	used, ok := out.last.(*call)
	if !ok || len(used.released) != 2 || used.reply != reply || len(c.released) != 0 {
		t.Fatalf("gRPC's writer gets %+v", out.last)
	}

	way := &departure{}
	for _, has := range []struct {
		ctx  context.Context
		code codes.Code
	}{{context.WithValue(t.Context(), departureKey{}, way), codes.OK}, {t.Context(), codes.Internal}} {
		s := &insideStream{ctx: has.ctx, answers: make(chan any, 1), ended: make(chan struct{})}
		if err := (insideServer{s}).SendMsg(used); err != nil {
			t.Fatal(err)
		}
		var got vaultpb.SignReply
		if err := s.RecvMsg(&got); status.Code(err) != has.code || (err == nil) != (got.GetKey() == "k") {
			t.Errorf("%v, %v", &got, err)
		}
	}
	if len(way.calls) != 1 || way.calls[0] != used {
		t.Error("HTTP's writer asks nobody")
	}
}
