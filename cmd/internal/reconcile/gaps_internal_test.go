package reconcile

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAGapCountsForItsActionsAndItsTime(t *testing.T) {
	c := startCluster(t)
	for name, tc := range map[string]struct {
		action, cause  string
		afterGrant     time.Duration
		accept, hidden bool
		stops          string
	}{
		"after the grant":      {action: "sign", cause: "removed", afterGrant: time.Hour, stops: "node n3: its reason"},
		"before the grant":     {action: "sign", cause: "removed", afterGrant: -time.Hour},
		"lasting, slow clock":  {action: "sign", cause: "unreachable", afterGrant: -time.Hour, stops: "has a gap"},
		"of other actions":     {action: "sign", cause: "public", afterGrant: time.Hour},
		"of verifications":     {action: "verify", cause: "public", afterGrant: time.Hour, stops: "has a gap"},
		"of RSA encryptions":   {action: "encrypt", cause: "public", afterGrant: time.Hour, stops: "has a gap"},
		"accepted":             {action: "sign", cause: "removed", afterGrant: time.Hour, accept: true},
		"accepted, but hidden": {action: "sign", cause: "unreachable", accept: true, hidden: true, stops: "may not see"},
	} {
		c.force(c.parse("grants: [{who: ada, actions: [" + tc.action + "], path: a}]"))
		end := timestamppb.New(time.Now().Add(tc.afterGrant))
		answer := &vaultpb.VersionDependants{
			Key: "a/unlisted", Obstacles: []string{"used", "gap"}, CallersHidden: tc.hidden,
			Gaps: []*vaultpb.RecordGap{{Node: "n3", Cause: tc.cause, Reason: "its reason", To: end}},
		}
		server := c.Server(c.Nodes()[0].ID)
		server.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if _, is := req.(*vaultpb.ListDependantsRequest); is {
				return &vaultpb.ListDependantsReply{Items: []*vaultpb.VersionDependants{answer}}, nil
			}
			return handle(ctx, req)
		})
		options := testOptions()
		options.IdleFor = 24 * time.Hour
		options.AcceptGaps = tc.accept
		p, err := New(t.Context(), c.client, c.parse("grants: []"), options)
		c.must(err)
		if err := p.InUse(); (err != nil) != (tc.stops != "") || !strings.Contains(fmt.Sprint(err), tc.stops) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got := publicUses(string(hsm.Ed25519)); got != only(fsm.OpVerify) {
		t.Errorf("the public uses of a signing key are %s", got)
	}
}
