package commands_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestRevokingACAOnAnOlderCluster(t *testing.T) {
	const returns = "can make it issue again"
	for _, level := range []uint32{5, fsm.FeatureLevel} {
		c, run := atLevel(t, level)
		old, issuing := filepath.Join(t.TempDir(), "old"), filepath.Join(t.TempDir(), "issuing")
		run("ca create root --subject CN=Root", 0, "")
		run("ca create team --parent root --subject CN=Team1", 0, "")
		run("ca chain team --out "+old, 0, "")
		run("key rotate team", 0, "")
		run("ca create team --parent root --subject CN=Team2", 0, "")
		run("key rotate team", 0, "")
		run("ca create team --parent root --subject CN=Team3", 0, "")
		run("ca chain team --out "+issuing, 0, "")
		if said := run("ca revoke root --certificate "+old, 0, "still valid (2)"); strings.Contains(said, returns) {
			t.Errorf("level %d, an old version: %s", level, said)
		}
		if said := run("ca revoke root --certificate "+issuing, 0, "still valid (1)"); strings.Contains(said, returns) != (level == 5) {
			t.Errorf("level %d, the issuing version: %s", level, said)
		}
		c.Server("n1").Intercept(withoutAuthority)
		unsupported := kind.ExitCode(kind.New(kind.Unsupported, "", nil))
		run("ca revoke root --all-versions --certificate "+issuing, unsupported, "only this certificate is revoked")
	}
}

// withoutAuthority answers as release 0.6 does. It uses any because gRPC's signature does.
func withoutAuthority(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	reply, err := handle(ctx, req)
	if issued, is := reply.(*vaultpb.IssuedReply); is && issued != nil {
		issued.Authority, issued.Warning = nil, ""
	}
	return reply, err
}
