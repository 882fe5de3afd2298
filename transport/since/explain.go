package since

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// showNodes lists the level that each node understands.
const showNodes = "conclave level show"

// Cluster is the part of a client that this package needs. The SDK imports this package, so it cannot be named here.
type Cluster interface {
	Status(context.Context, *vaultpb.StatusRequest, ...grpc.CallOption) (*vaultpb.StatusReply, error)
}

// Status returns the cluster's status, or nil if it cannot be read: a failed explanation must not replace what it was to explain.
func Status(ctx context.Context, c Cluster) *vaultpb.StatusReply {
	s, _ := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	return s
}

// Older names the releases that lack f, such as "release 0.5 or earlier".
func (f Feature) Older() string {
	if i := f.index(); i > 0 {
		return "release " + releases[i-1].number + " or earlier"
	}
	return "a release before " + f.Release()
}

// OrOlder returns a clause that adds an older node to the possible causes of a failure. It is empty if the status rules that out.
func (f Feature) OrOlder(s *vaultpb.StatusReply) string {
	if f.Everywhere(s) {
		return ""
	}
	return ", or the node runs " + f.Older()
}

// Lacking says that the node that answered does not have f. Here and below, what names f in the user's terms, such as a flag.
func (f Feature) Lacking(what string) string {
	return fmt.Sprintf("%s needs release %s, and the node runs %s", what, f.Release(), f.Older())
}

// Missing is Lacking as an error of the kind UNSUPPORTED.
func (f Feature) Missing(what string) error { return unsupported(f.Lacking(what)) }

// NeedsLevel is the error for a feature that works only from its release's level. The status may be nil.
func (f Feature) NeedsLevel(what string, s *vaultpb.StatusReply) error {
	why := fmt.Sprintf("%s needs release %s on every node and feature level %d", what, f.Release(), f.Level())
	if level := s.GetFeatureLevel(); level != 0 {
		why += fmt.Sprintf(", and the cluster is at level %d", level)
	}
	return unsupported(why)
}

// CheckLevel fails if the cluster is known to be below f's level. It only explains: the cluster decides.
func (f Feature) CheckLevel(ctx context.Context, c Cluster, what string) error {
	s := Status(ctx, c)
	if level := s.GetFeatureLevel(); level == 0 || level >= f.Level() {
		return nil
	}
	return f.NeedsLevel(what, s)
}

// Explain replaces the error of a request that needs f's level, if the cluster is below it. To an older node, an unknown action is
// one for which nobody has the right, and a request without its unknown field is invalid. Other outcomes cost no call.
func (f Feature) Explain(ctx context.Context, c Cluster, what string, err error) error {
	if k := kind.Of(err); k == kind.Unsupported || k == kind.InvalidArgument || k == kind.Denied {
		return cmp.Or(f.CheckLevel(ctx, c, what), err)
	}
	return err
}

// ExplainMethod names the release that an RPC needs, if err says that the node lacks it. method is gRPC's "/package.Service/Method".
// The original text stays in the message, because a proxy without a route answers with the same code.
func ExplainMethod(method string, err error) error {
	if status.Code(err) != codes.Unimplemented {
		return err
	}
	name := strings.Replace(method[strings.LastIndexByte(method, '.')+1:], "/", ".", 1)
	f := Feature(name)
	fromHandler := len(status.Convert(err).Details()) > 0 // gRPC's own answer has no kind
	if fromHandler || f.index() == 0 {
		return err
	}
	return unsupported(fmt.Sprintf("%s (%v)", f.Lacking("the call "+name), err))
}

func unsupported(why string) error {
	return kind.New(kind.Unsupported, why, map[string]string{kind.MetaTry: showNodes})
}
