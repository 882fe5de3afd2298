package commands_test

import (
	"context"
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

// withoutAuthority answers as if the certificate were not known as a CA's. It uses any because gRPC's signature does.
func withoutAuthority(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	reply, err := handle(ctx, req)
	if issued, is := reply.(*vaultpb.IssuedReply); is && issued != nil {
		issued.Authority, issued.Warning = nil, ""
	}
	return reply, err
}
