package commands_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestRevokingACANamesItsOtherCertificates(t *testing.T) {
	c, run := atLevel(t, fsm.FeatureLevel)
	old, issuing := filepath.Join(t.TempDir(), "old"), filepath.Join(t.TempDir(), "issuing")
	run("ca create root --subject CN=Root", 0, "")
	run("ca create team --parent root --subject CN=Team1", 0, "")
	run("ca chain team --out "+old, 0, "")
	run("key rotate team", 0, "")
	run("ca create team --parent root --subject CN=Team2", 0, "")
	run("key rotate team", 0, "")
	run("ca create team --parent root --subject CN=Team3", 0, "")
	run("ca chain team --out "+issuing, 0, "")
	run("ca revoke root --certificate "+old, 0, "still valid (2)")
	run("ca revoke root --certificate "+issuing, 0, "still valid (1)")
	c.Server("n1").Intercept(withoutAuthority)
	unsupported := kind.ExitCode(kind.New(kind.Unsupported, "", nil))
	run("ca revoke root --all-versions --certificate "+issuing, unsupported, "only this certificate is revoked")
}

func TestCACreateRefusesAClusterBelowLevel6(t *testing.T) {
	c, run := atLevel(t, 5)
	// An older node would serve any other call, so the command itself must refuse.
	c.Server("n1").Intercept(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if info.FullMethod != vaultpb.Cluster_Status_FullMethodName {
			t.Errorf("the command calls %s", info.FullMethod)
		}
		return handle(ctx, req)
	})
	chain := filepath.Join(t.TempDir(), "chain.pem")
	if err := os.WriteFile(chain, c.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"ca create root --subject CN=Root", "ca create team --parent root", "ca create team --auto-renew",
		"ca install team --publish-before 2d --chain " + chain,
	} {
		run(line, 2, "conclave level raise 6")
	}
}

// withoutAuthority answers as if the certificate were not known as a CA's. It uses any because gRPC's signature does.
func withoutAuthority(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	reply, err := handle(ctx, req)
	if issued, is := reply.(*vaultpb.IssuedReply); is && issued != nil {
		issued.Authority, issued.Warning = nil, ""
	}
	return reply, err
}
