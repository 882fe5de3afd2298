package members

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// TestWhyNobodyLeads: the sentence names who is missing, and what helps depends on how many are.
func TestWhyNobodyLeads(t *testing.T) {
	voters := []fsm.NodeID{"n1", "n2", "n3"}
	nodes := func(n2, n3 string) []NodeStatus {
		return []NodeStatus{{ID: "n1", Role: "follower"}, {ID: "n2", Role: n2}, {ID: "n3", Role: n3}, {ID: "n4", Role: "nonvoter"}}
	}
	for name, c := range map[string]struct {
		voters []fsm.NodeID
		nodes  []NodeStatus
		want   string
	}{
		"two are gone":   {voters, nodes(unreachable, unreachable), "1 of 3 voters answer, and 2 must. Missing: n2, n3. Start them"},
		"one is gone":    {voters, nodes("follower", unreachable), "2 of 3 voters answer: an election"},
		"one was no one": {append(voters, "n9"), nodes("follower", unreachable), "2 of 4 voters answer, and 3 must. Missing: n3, n9."},
		"somebody leads": {voters, nodes("leader", "follower"), "node n2 leads, but cannot reach the node that you called"},
		"no log":         {nil, nodes("nonvoter", "nonvoter"), "does not know who votes"},
	} {
		if got := leaderless(c.voters, c.nodes); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// TestWhatMustNotBeLost: which datacenter the cluster needs follows from who votes and answers now, and not from who is a member.
func TestWhatMustNotBeLost(t *testing.T) {
	node := func(place, role string, voter, sealed bool) NodeStatus {
		return NodeStatus{Datacenter: place, Role: role, Voter: voter, Sealed: sealed}
	}
	a, b, c := node("a", "follower", true, false), node("b", "leader", true, false), node("c", "follower", true, true)
	dead := node("c", unreachable, true, true)
	for name, v := range map[string]struct {
		nodes []NodeStatus
		want  string
	}{
		"three places":              {[]NodeStatus{a, b, c}, `[] ""`},
		"one place":                 {[]NodeStatus{a, a, a}, `[a] "a"`},
		"two places":                {[]NodeStatus{a, a, b}, `[a] ""`},
		"two places, even":          {[]NodeStatus{a, a, b, b}, `[a b] ""`},
		"one of three is dead":      {[]NodeStatus{a, b, dead}, `[a b] ""`},
		"the third does not vote":   {[]NodeStatus{a, b, node("c", "nonvoter", false, false)}, `[a b] ""`},
		"one place is unsealed":     {[]NodeStatus{a, c, node("b", "leader", true, true)}, `[] "a"`},
		"all nodes are sealed":      {[]NodeStatus{c, node("a", "leader", true, true), node("b", "follower", true, true)}, `[] ""`},
		"who is dead is not needed": {[]NodeStatus{a, a, a, dead, dead}, `[a] "a"`},
	} {
		needed, unsealed := dependence(v.nodes)
		if got := fmt.Sprintf("%v %q", needed, unsealed); got != v.want {
			t.Errorf("%s: %s, want %s", name, got, v.want)
		}
	}
}
