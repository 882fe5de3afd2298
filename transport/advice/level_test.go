package advice_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestWhenARaiseIsPossible(t *testing.T) {
	for name, c := range map[string]struct {
		level       uint32
		understands []uint32
		leaderless  string
		want        uint32
	}{
		"all nodes are upgraded":     {level: 1, understands: []uint32{2, 2, 2}, want: 2},
		"one level at a time":        {level: 1, understands: []uint32{3, 3, 3}, want: 2},
		"one node is old":            {level: 1, understands: []uint32{2, 1, 2}},
		"one node does not answer":   {level: 1, understands: []uint32{2, 2, 0}},
		"already raised":             {level: 2, understands: []uint32{2, 2, 2}},
		"no leader":                  {level: 1, understands: []uint32{2, 2, 2}, leaderless: "there is no leader"},
		"the state is not known yet": {level: 0, understands: []uint32{2, 2, 2}},
		"no nodes are known":         {level: 1},
	} {
		s := &vaultpb.StatusReply{FeatureLevel: c.level, Leaderless: c.leaderless}
		for _, level := range c.understands {
			s.Nodes = append(s.Nodes, &vaultpb.NodeStatus{Understands: level})
		}
		namesRaise := func(text string) bool { return strings.Contains(text, "conclave level raise") }
		if got, notices := advice.RaisableTo(s), advice.Notices(s); got != c.want || slices.ContainsFunc(notices, namesRaise) != (c.want != 0) {
			t.Errorf("%s: level %d with %q, want level %d", name, got, notices, c.want)
		}
		if slices.ContainsFunc(advice.Warnings(s, time.Time{}), namesRaise) {
			t.Errorf("%s: a possible raise is reported as a warning", name)
		}
	}
}

func TestAClusterWithWalletsIsUrgedToRaiseItsLevel(t *testing.T) {
	for _, c := range []struct {
		wallets            uint64
		level, understands uint32
		urged, mustUpgrade bool
	}{{1, 2, 3, true, false}, {1, 2, 2, true, true}, {0, 2, 3, false, false}, {1, 3, 3, false, false}} {
		s := &vaultpb.StatusReply{Wallets: c.wallets, FeatureLevel: c.level, Nodes: []*vaultpb.NodeStatus{{Understands: c.understands}}}
		said := strings.Join(advice.Notices(s), "\n")
		if strings.Contains(said, "has wallets") != c.urged || strings.Contains(said, "is upgraded") != c.mustUpgrade {
			t.Errorf("%+v: %q", c, said)
		}
	}
}
