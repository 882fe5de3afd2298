package advice_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// pod and pods model a StatefulSet of nodes. A restart key lives only in the memory of the other unsealed nodes.
type pod struct {
	up, unsealed, updated bool
	keepers               []int
}

type pods []pod

func healthyPods(n int) pods {
	p := pods(slices.Repeat([]pod{{up: true, unsealed: true}}, n))
	p.settle()
	return p
}

func (p pods) count(is func(pod) bool) int {
	return len(slices.DeleteFunc(slices.Clone(p), func(o pod) bool { return !is(o) }))
}
func (p pods) quorum() bool     { return p.count(func(o pod) bool { return o.up }) > len(p)/2 }
func (p pods) ready(i int) bool { return p[i].unsealed && p.quorum() }
func (p pods) sealed() int      { return p.count(func(o pod) bool { return !o.unsealed }) }

func (p pods) stop(i int) {
	p[i].up, p[i].unsealed = false, false
	for j := range p {
		p[j].keepers = slices.DeleteFunc(p[j].keepers, func(k int) bool { return k == i })
	}
}

func (p pods) start(all ...int) {
	for _, i := range all {
		p[i].up = true
	}
	p.settle()
}

func (p pods) replace(i int) {
	p.stop(i)
	p[i].updated = true
	p.start(i)
}

// settle unseals the nodes that can get their restart key, and lets unsealed nodes hand theirs out.
func (p pods) settle() {
	for i := range p {
		p[i].unsealed = p[i].unsealed || p[i].up && p.quorum() && len(p[i].keepers) > 0
	}
	for i := range p {
		for j := range p {
			if i != j && p[i].unsealed && p[j].unsealed && !slices.Contains(p[i].keepers, j) {
				p[i].keepers = append(p[i].keepers, j)
			}
		}
	}
}

func (p pods) status() *vaultpb.StatusReply {
	s := &vaultpb.StatusReply{}
	for i, o := range p {
		n := &vaultpb.NodeStatus{Id: fmt.Sprint(i), Voter: true, Sealed: !o.unsealed, Role: "follower", Standing: "serving"}
		switch {
		case !o.up:
			n.Role, n.Standing = "unreachable", "unreachable"
		case !o.unsealed:
			n.Standing = "sealed"
		case !p.quorum():
			n.Standing = "no lease"
		}
		if o.up && p.quorum() {
			s.Leader = n.GetId()
		}
		for _, k := range o.keepers {
			n.RestartKeepers = append(n.RestartKeepers, fmt.Sprint(k))
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// procedure is the manual's: it replaces every old pod for which can-restart says yes.
func (p pods) procedure() {
	for i := range p {
		if !p[i].updated && advice.CanRestart(p.status(), fmt.Sprint(i)) == nil {
			p.replace(i)
		}
	}
}

// TestBothDeletionOrders replays what Kubernetes does under podManagementPolicy Parallel. RollingUpdate is the control: it must seal nodes.
func TestBothDeletionOrders(t *testing.T) {
	template, err := os.ReadFile("../../scripts/package/helm/templates/statefulset.yaml")
	if err != nil {
		t.Fatal(err)
	}
	chart := regexp.MustCompile(`(?m)^  updateStrategy: \{type: (\w+)\}`).FindSubmatch(template)
	if chart == nil {
		t.Fatal("the chart names no update strategy")
	}
	for name, c := range map[string]struct {
		down       []int
		controller func(pods)
	}{
		"all unready pods at once": {[]int{1, 2}, func(p pods) {
			for i := range p {
				if !p.ready(i) {
					p.stop(i)
				}
			}
			p.start(0)
		}},
		"the highest pod first, whether or not lower ones are ready": {[]int{0}, func(p pods) { p.replace(2); p.replace(1) }},
	} {
		upgrade := func(strategy string) pods {
			p := healthyPods(3)
			for _, i := range c.down {
				p.stop(i)
			}
			if strategy != "OnDelete" {
				c.controller(p)
			}
			p.procedure()
			p.start(c.down...)
			p.procedure()
			return p
		}
		if upgrade("RollingUpdate").sealed() == 0 {
			t.Errorf("%s: the control seals no node", name)
		}
		if p := upgrade(string(chart[1])); p.sealed() > 0 || p.count(func(o pod) bool { return o.updated }) != len(p) {
			t.Errorf("%s: the chart's upgrade ends with %+v", name, p)
		}
	}
}

func TestTheLastKeeperOfANodeThatIsDownStays(t *testing.T) {
	p := healthyPods(5)
	p.stop(0)
	for _, i := range []int{4, 3, 2} {
		p.replace(i)
	}
	if err := advice.CanRestart(p.status(), "1"); kind.ExitCode(err) != kind.ExitSealed {
		t.Errorf("the last keeper: %v", err)
	}
}

func TestCanRestart(t *testing.T) {
	type nodes = []*vaultpb.NodeStatus
	cut := func(n nodes, via string) {
		n[1].Links, n[2].Links = []*vaultpb.NodeLink{{To: "2", Silent: true, Via: via}}, []*vaultpb.NodeLink{{To: "1", Silent: true, Via: via}}
	}
	for name, c := range map[string]struct {
		change func(nodes)
		exit   int
	}{
		"healthy":           {func(nodes) {}, kind.ExitOK},
		"witness":           {func(n nodes) { n[0].Standing, n[0].Sealed, n[0].RestartKeepers = "witness", true, nil }, kind.ExitOK},
		"down, key is kept": {func(n nodes) { n[0].Role, n[0].Sealed = "unreachable", true }, kind.ExitOK},
		"unknown":           {func(n nodes) { n[0].Id = "other" }, kind.ExitNotFound},
		"another is down":   {func(n nodes) { n[1].Role = "unreachable" }, kind.ExitUnavailable},
		"another is cut":    {func(n nodes) { n[1].Standing = "no lease" }, kind.ExitUnavailable},
		"another is behind": {func(n nodes) { n[1].Behind = true }, kind.ExitUnavailable},
		"it is the relay":   {func(n nodes) { cut(n, "0") }, kind.ExitUnavailable},
		"another relays":    {func(n nodes) { cut(n, "3") }, kind.ExitOK},
		"its link is cut":   {func(n nodes) { n[1].Links = []*vaultpb.NodeLink{{To: "0", Silent: true, Via: "2"}} }, kind.ExitOK},
		"two voters":        {func(n nodes) { n[1].Voter = false }, kind.ExitUnavailable},
		"drained":           {func(n nodes) { n[0].Standing = "drained" }, kind.ExitSealed},
		"sealed":            {func(n nodes) { n[0].Sealed = true }, kind.ExitSealed},
		"no restart file":   {func(n nodes) { n[0].RestartTrouble = "not written" }, kind.ExitSealed},
		"no keeper":         {func(n nodes) { n[0].RestartKeepers = nil }, kind.ExitSealed},
		"keepers drained":   {func(n nodes) { n[1].Standing, n[2].Standing = "drained", "drained" }, kind.ExitSealed},
	} {
		s := healthyPods(3).status()
		c.change(s.GetNodes())
		if err := advice.CanRestart(s, "0"); kind.ExitCode(err) != c.exit {
			t.Errorf("%s: %v, want exit code %d", name, err, c.exit)
		}
	}
}

func TestCanRestartWeighsFitness(t *testing.T) {
	type nodes = []*vaultpb.NodeStatus
	slow, failing := &vaultpb.NodeFitness{DiskSlow: true}, &vaultpb.NodeFitness{DeviceFails: true}
	stalled := &vaultpb.NodeFitness{DiskSlow: true, DiskStalled: true}
	seal := func(n *vaultpb.NodeStatus) { n.Sealed, n.Standing = true, "sealed" }
	for name, c := range map[string]struct {
		change  func(nodes) // node 2 leads, and is to restart
		refusal string
		caveat  bool
	}{
		"another disk is slow":    {change: func(n nodes) { n[1].Fitness = slow }},
		"another disk is stalled": {change: func(n nodes) { n[1].Fitness = stalled }, refusal: "its disk is stalled"},
		"another HSM fails":       {change: func(n nodes) { n[1].Fitness = failing }, refusal: "its HSM is failing"},
		"its own disk is stalled": {change: func(n nodes) { n[2].Fitness = stalled }},
		"its own HSM is lost":     {change: func(n nodes) { n[2].Fitness = failing; seal(n[2]) }, caveat: true},
		"it accepts no connection": {change: func(n nodes) {
			n[0].Term, n[1].Term, n[2].Role, n[2].Fitness = 7, 7, "unreachable", failing
		}},
		"the link between the others is faulty": {refusal: "if at all", change: func(n nodes) {
			n[0].Links, n[1].Links = []*vaultpb.NodeLink{{To: "1", Silent: true}}, []*vaultpb.NodeLink{{To: "0", Silent: true}}
		}},
		"it is sick, but needed to vote": {
			change: func(n nodes) { n[2].Fitness, n[1].Role = failing, "unreachable" }, refusal: "1 of 3 voters"},
		"it is sick, but the last to serve": {
			change: func(n nodes) { n[2].Fitness = slow; seal(n[0]); seal(n[1]) }, refusal: "would need custodians"},
	} {
		s := healthyPods(3).status()
		s.Node = "0"
		c.change(s.GetNodes())
		err := advice.CanRestart(s, "2")
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v, want %q", name, err, c.refusal)
		}
		if caveat := advice.RestartCaveat(s, "2"); err == nil && (caveat != "") != c.caveat {
			t.Errorf("%s: the caveat is %q", name, caveat)
		}
	}
}

func TestASickNodeIsNotShownAsPlainlyServing(t *testing.T) {
	for want, f := range map[string]*vaultpb.NodeFitness{
		"serving": nil, "serving, HSM failing": {DeviceFails: true}, "serving, disk slow": {DiskSlow: true},
	} {
		if got := advice.StandingWithFitness(&vaultpb.NodeStatus{Standing: "serving", Fitness: f}); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestNobodyIsToldToUnsealANodeWhoseHistoryDiffers(t *testing.T) {
	s := healthyPods(3).status()
	s.RosterVersion, s.Alerts = 1, []*vaultpb.Alert{{Name: "tree-differs", Node: "0"}}
	for _, n := range s.GetNodes()[:2] {
		n.InRoster, n.Sealed, n.Standing = true, true, "sealed"
	}
	if got := advice.Warnings(s, time.Now()); !strings.HasPrefix(got[0], "sealed: 1;") {
		t.Errorf("the warnings: %q", got)
	}
}

// For a few seconds after its death, a leader is still named by the others. It reports no term to compare theirs with.
func TestTheFollowersOfADeadLeaderCountWithoutIt(t *testing.T) {
	s := &vaultpb.StatusReply{Node: "n1", Leader: "n2", Nodes: []*vaultpb.NodeStatus{
		{Id: "n1", Voter: true, Role: "follower", Term: 4},
		{Id: "n2", Voter: true, Role: "unreachable"},
		{Id: "n3", Voter: true, Role: "follower", Term: 4},
		{Id: "n4", Voter: true, Role: "follower", Term: 3},
	}}
	if counted, short := advice.OtherVoters(s, "n2"); len(counted) != 2 || !slices.Equal(short.Away, []string{"n4"}) {
		t.Errorf("without the leader, %d voters count, and these do not: %+v", len(counted), short)
	}
	if counted, _ := advice.OtherVoters(s, "n4"); len(counted) != 0 {
		t.Errorf("just before an election, another node may leave because of %v", counted)
	}
}
