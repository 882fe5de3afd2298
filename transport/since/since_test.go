package since_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/since"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// cluster counts the calls of Status, which fail if it has no level.
type cluster struct {
	level uint32
	calls int
}

func (c *cluster) Status(context.Context, *vaultpb.StatusRequest, ...grpc.CallOption) (*vaultpb.StatusReply, error) {
	c.calls++
	if c.level == 0 {
		return nil, kind.Unavailable
	}
	return &vaultpb.StatusReply{FeatureLevel: c.level}, nil
}

func TestExplainAsksOnlyAfterARefusalThatAnOlderNodeCanCause(t *testing.T) {
	for _, tc := range []struct {
		level     uint32
		err, want error
		calls     int
	}{
		{5, nil, nil, 0},
		{5, kind.KeyState, kind.KeyState, 0},
		{5, kind.InvalidArgument, kind.Unsupported, 1},
		{5, kind.Denied, kind.Unsupported, 1},
		{6, kind.InvalidArgument, kind.InvalidArgument, 1},
		{0, kind.InvalidArgument, kind.InvalidArgument, 1},
	} {
		c := &cluster{level: tc.level}
		if got := since.SignOffVersion.Explain(t.Context(), c, "it", tc.err); !errors.Is(got, tc.want) || c.calls != tc.calls {
			t.Errorf("%v at level %d: %v, after %d calls", tc.err, tc.level, got, c.calls)
		}
	}
}

func TestOnlyAnUnknownMethodIsBlamedOnTheRelease(t *testing.T) {
	unknown := status.Error(codes.Unimplemented, "unknown method")
	got := since.ExplainMethod(vaultpb.Keys_SignOff_FullMethodName, unknown)
	if !errors.Is(got, kind.Unsupported) || !strings.Contains(got.Error(), "needs release 0.6, and the node runs release 0.5 or") {
		t.Errorf("an unknown method: %v", got)
	}
	for method, err := range map[string]error{
		vaultpb.Keys_SignOff_FullMethodName:        kind.New(kind.Unsupported, "a handler's refusal", nil),
		vaultpb.Keys_ListDependants_FullMethodName: status.Error(codes.Unavailable, "down"),
		vaultpb.Keys_GetMount_FullMethodName:       nil,
		vaultpb.Keys_GetKey_FullMethodName:         unknown,
		"":                                         unknown,
	} {
		if got := since.ExplainMethod(method, err); !errors.Is(got, err) {
			t.Errorf("%s: %v became %v", method, err, got)
		}
	}
}

func TestAnOlderNodeIsMentionedOnlyWhereThereMayBeOne(t *testing.T) {
	const clause = ", or the node runs release 0.6 or earlier"
	at := func(level, first, second uint32) *vaultpb.StatusReply {
		return &vaultpb.StatusReply{FeatureLevel: level, Nodes: []*vaultpb.NodeStatus{{Understands: first}, {Understands: second}}}
	}
	for s, want := range map[*vaultpb.StatusReply]string{
		at(6, 6, 0): "", at(5, 6, 6): "", at(5, 6, 5): clause, at(5, 6, 0): clause, nil: clause,
	} {
		if got := since.RevokedAuthority.OrOlder(s); got != want {
			t.Errorf("%v: %q", s, got)
		}
	}
}
