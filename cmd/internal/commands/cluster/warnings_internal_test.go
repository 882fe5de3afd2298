package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestWhereThePresentAuthorityIs: the advice is one that works.
func TestWhereThePresentAuthorityIs(t *testing.T) {
	now := time.Now()
	for left, want := range map[time.Duration]string{100 * cli.Day: "", 10 * cli.Day: "conclave client-cert authority --out FILE",
		-cli.Day: "DATA_DIR/ca.crt"} {
		if got := cli.AuthorityWarning(now.Add(left), now); (got == "") != (want == "") || !strings.HasSuffix(got, want) {
			t.Errorf("%s before its end: %q, want %q", left, got, want)
		}
	}
}

// TestARemovalSaysForWhomItWaits, before somebody takes out a node that is well because another one is down.
func TestARemovalSaysForWhomItWaits(t *testing.T) {
	nodes := func(away ...string) (all []*vaultpb.NodeStatus) {
		for _, id := range []string{"n1", "n2", "n3"} {
			n := &vaultpb.NodeStatus{Id: id, Voter: true, Error: "its HSM is lost"}
			if slices.Contains(away, id) {
				n.Role = "unreachable"
			}
			all = append(all, n)
		}
		return append(all, &vaultpb.NodeStatus{Id: "n4", Role: "unreachable"})
	}
	for _, test := range []struct {
		away []string
		want string
	}{{nil, ""}, {[]string{"n1"}, ""}, {[]string{"n2"}, "n2"}, {[]string{"n2", "n3"}, "n2 n3"}} {
		if got := strings.Join(shortfallWithout(&vaultpb.StatusReply{Nodes: nodes(test.away...)}, "n1").Away, " "); got != test.want {
			t.Errorf("%v away: %q", test.away, got)
		}
	}
}

func TestARemovalCountsTheVotersThatARestartCounts(t *testing.T) {
	for name, test := range map[string]struct {
		third *vaultpb.NodeStatus
		want  string
	}{
		"healthy":      {&vaultpb.NodeStatus{Term: 2}, ""},
		"slow disk":    {&vaultpb.NodeStatus{Term: 2, Fitness: &vaultpb.NodeFitness{DiskSlow: true}}, ""},
		"failing HSM":  {&vaultpb.NodeStatus{Term: 2, Fitness: &vaultpb.NodeFitness{DeviceFails: true}}, "add a node first"},
		"stalled disk": {&vaultpb.NodeStatus{Term: 2, Fitness: &vaultpb.NodeFitness{DiskStalled: true}}, "its disk is stalled"},
		"earlier term": {&vaultpb.NodeStatus{Term: 1}, "until n3 is back"},
		"behind":       {&vaultpb.NodeStatus{Term: 2, Standing: "sealed", Behind: true}, "until n3 has caught up"},
		"no lease":     {&vaultpb.NodeStatus{Term: 2, Standing: "no lease"}, "until n3 is back"},
	} {
		test.third.Id, test.third.Voter = "n3", true
		s := &vaultpb.StatusReply{Leader: "n1", Nodes: []*vaultpb.NodeStatus{
			{Id: "n1", Voter: true, Term: 2}, {Id: "n2", Voter: true, Term: 2}, test.third,
		}}
		short := shortfallWithout(s, "n2")
		if (short.Len() == 0) != (test.want == "") || !strings.Contains(short.BeforeRemoval("n2"), test.want) {
			t.Errorf("%s: %+v, want %q", name, short, test.want)
		}
		if short := shortfallWithout(s, "n3"); short.Len() > 0 {
			t.Errorf("%s: the node itself cannot leave: %+v", name, short)
		}
	}
}

func TestARuleThatLetsNobodyInIsNamed(t *testing.T) {
	var said strings.Builder
	e := &cli.Env{}
	e.Deps.Stderr = &said
	access.WarnOfRules(e, []*vaultpb.ForeignAuthority{{Name: "good"}, {Name: "prod", Outdated: true}}, "conclave client-cert trust")
	if got := said.String(); !strings.HasPrefix(got, "warning: prod accepts no clients") ||
		!strings.HasSuffix(got, "conclave client-cert trust\n") {
		t.Errorf("it said %q", got)
	}
}
