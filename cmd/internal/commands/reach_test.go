package commands_test

import (
	"context"
	"crypto/sha256"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// stage prepares what a script cannot reach with commands. Each of the last three replaces the one before.
//
//	stage login NAME       opens a session with the provider sso
//	stage refuse RPC...    has n1 refuse these calls
//	stage hold KEY...      has n1 list these keys as held, until they are released
//	stage earlier          has n1 list certificates as release 1f413370 does
func stage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: stage login|refuse|hold ARG...")
	}
	c, names := ts.Value(clusterKey{}).(*testCluster), args[1:]
	switch args[0] {
	case "login":
		c.login(names[0])
	case "refuse":
		c.Server("n1").Intercept(refusing(names))
	case "hold":
		c.Server("n1").Intercept(holding(names))
	default:
		ts.Fatalf("stage: unknown verb %s", args[0])
	}
}

func (c *testCluster) login(name string) {
	provider := func() *fsm.ForeignAuthority { return c.Node("n1").Vault.Control.State().Foreign().Authority("sso") }
	if provider() == nil {
		c.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "sso", MaxLife: time.Hour, Provider: &fsm.Provider{
			Issuer: "https://id.example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "preferred_username",
		}}})
	}
	open := fsm.OpenSession{Provider: "sso", Subject: name, Name: name, Key: sha256.Sum256([]byte(name))}
	open.Session.Vouched = provider().Since
	c.Propose(open)
}

// The interceptors below use any because gRPC's signature does.

func refusing(methods []string) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if slices.Contains(methods, path.Base(info.FullMethod)) {
			return nil, kind.New(kind.Denied, "refused by the test", nil)
		}
		return handle(ctx, req)
	}
}

func holding(held []string) grpc.UnaryServerInterceptor {
	var mu sync.Mutex
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		mu.Lock()
		defer mu.Unlock()
		if release, is := req.(*vaultpb.ReleaseKeysRequest); is {
			held = slices.DeleteFunc(held, func(name string) bool { return release.GetAll() || name == release.GetName() })
			return &vaultpb.OrderReply{}, nil
		}
		answer, err := handle(ctx, req)
		if list, is := answer.(*vaultpb.ListKeysReply); is {
			for _, k := range list.GetItems() {
				k.Held = slices.Contains(held, k.GetName())
			}
		}
		return answer, err
	}
}
