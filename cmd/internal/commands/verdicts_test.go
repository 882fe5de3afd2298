package commands_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// alterReplies has every node of the cluster change its replies of one type.
func alterReplies[R proto.Message](c *transporttest.Cluster, alter func(R)) {
	for _, n := range c.Nodes() {
		c.Server(n.ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			answer, err := handle(ctx, req)
			if reply, is := answer.(R); is && err == nil {
				alter(reply)
			}
			return answer, err
		})
	}
}

func TestLogVerifyFailsWhileHistoriesDiffer(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	env := environment(t, c)
	alterReplies(c, func(r *vaultpb.TreeHeadsReply) { r.Heads[2].Differs = true }) // although the records agree so far
	wantFailure := func(line string) {
		t.Helper()
		o := run(env, nil, strings.Fields(line)...)
		if o.code != 1 || !strings.HasPrefix(o.stdout, `{"ok":false,"node":"n3"`) || !strings.Contains(o.stderr, "history-differs") {
			t.Errorf("%s: %+v", line, o)
		}
	}
	wantFailure("log verify -o json")
	wantFailure("log verify --allow-missing -o json")
	c.Down("n2")
	wantFailure("log verify -o json")
	wantFailure("log verify --allow-missing -o json")
}

// Such a node may have the true history, and finds that out only when it meets the leader.
func TestLogVerifyDoesNotExcuseANodeThatHasUnappliedEvents(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	env := environment(t, c)
	alterReplies(c, func(r *vaultpb.TreeHeadsReply) { r.Heads[2].Error = "it has events that its state lacks" })
	if o := run(env, nil, "log", "verify", "--allow-missing"); o.code != kind.ExitUnavailable || !strings.Contains(o.stderr, "node n3") {
		t.Errorf("%+v", o)
	}
}

// TestANodeThatIsBehindStopsRestartsAndRemovals also checks that nobody is told to unseal it.
func TestANodeThatIsBehindStopsRestartsAndRemovals(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	env := environment(t, c)
	alterReplies(c, func(r *vaultpb.StatusReply) {
		n := r.GetNodes()[2]
		n.Behind, n.Sealed, n.Standing = true, true, "sealed"
	})
	o := run(env, nil, "node", "can-restart", "n2")
	if o.code != kind.ExitUnavailable || !strings.Contains(o.stderr, "behind the leader: n3") {
		t.Errorf("can-restart: %+v", o)
	}
	if o := run(env, nil, "node", "remove", "n2", "--if-safe", "--yes"); o.code != 1 || !strings.Contains(o.stderr, "n3 has caught up") {
		t.Errorf("remove: %+v", o)
	}
	o = run(env, nil, "status")
	if !strings.Contains(o.stderr, "node n3 is behind") || strings.Contains(o.stderr, "conclave unseal") ||
		!strings.Contains(o.stdout, "sealed, behind") {
		t.Errorf("status: %+v", o)
	}
}
