package report_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// forgetActions makes the node refuse the matching actions as a release does that lacks them. It uses any because gRPC's
// signature does.
func (w *world) forgetActions(inWhoCan, inExplain func(*fsm.Deed) bool) (refusals *atomic.Int32) {
	refusals = new(atomic.Int32)
	forget := func(action *string, unknown func(*fsm.Deed) bool) {
		if unknown(fsm.Action(*action).Deed()) {
			refusals.Add(1)
			*action = "key.of-a-later-release"
		}
	}
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
		switch req := req.(type) {
		case *vaultpb.WhoCanRequest:
			forget(&req.Action, inWhoCan)
		case *vaultpb.ExplainRequest:
			forget(&req.Action, inExplain)
		}
		return h(ctx, req)
	})
	return refusals
}

func TestTheAccessReportSkipsActionsThatAnOlderNodeLacks(t *testing.T) {
	t.Parallel()
	w := worldOf(t, "bob", transporttest.Serve(t, vaulttest.StartAtLevel(t, 4)))
	w.do("", `key create pay/a --algorithm ed25519
		key create shop/b --algorithm aes-256-gcm
		grant bob sign pay`)
	actions := func() (all []string) {
		for _, r := range w.report("", "access --since 0").Items {
			for _, action := range r.Actions {
				all = append(all, r.Who+" "+action+" "+r.Key)
			}
		}
		return slices.Sorted(slices.Values(all))
	}
	ofLevel5 := func(d *fsm.Deed) bool { return d.Level() == 5 }
	none := func(*fsm.Deed) bool { return false }

	all := actions()
	want := slices.DeleteFunc(slices.Clone(all), func(line string) bool {
		return strings.Contains(line, " sign-off ") || strings.Contains(line, " usage ")
	})
	if len(want) == len(all) || !slices.Contains(want, "bob sign pay/a") {
		t.Fatalf("a node that knows every action reports %q", all)
	}
	refusals := w.forgetActions(ofLevel5, ofLevel5)
	if got := actions(); !slices.Equal(got, want) || refusals.Load() != 2 {
		t.Errorf("after %d refusals, and one for each action would do, the report has\n%q, want\n%q", refusals.Load(), got, want)
	}
	w.says(w.report("", "access --since 0 --action sign-off").NotSeen, "key.sign-off")

	w.forgetActions(none, ofLevel5) // the client fails over to an older node between two questions
	if got := actions(); !slices.Equal(got, want) {
		t.Errorf("the report has\n%q, want\n%q", got, want)
	}

	w.forgetActions(func(d *fsm.Deed) bool { return d.Action == fsm.OpSign }, none)
	if stdout, _, code := w.try("", "report access --since 0"); code != 2 {
		t.Errorf("every node knows key.sign, and its refusal ends with exit code %d:\n%s", code, stdout)
	}
}
