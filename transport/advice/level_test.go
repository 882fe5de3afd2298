package advice_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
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
		"all nodes are upgraded":     {level: 7, understands: []uint32{8, 8, 8}, want: 8},
		"one level at a time":        {level: 7, understands: []uint32{9, 9, 9}, want: 8},
		"from far below":             {level: 1, understands: []uint32{8, 8, 8}, want: 7},
		"far below, with an old one": {level: 1, understands: []uint32{7, 6, 7}},
		"one node is old":            {level: 7, understands: []uint32{8, 7, 8}},
		"one node does not answer":   {level: 7, understands: []uint32{8, 8, 0}},
		"already raised":             {level: 7, understands: []uint32{7, 7, 7}},
		"no leader":                  {level: 7, understands: []uint32{8, 8, 8}, leaderless: "there is no leader"},
		"the state is not known yet": {level: 0, understands: []uint32{6, 6, 6}},
		"no nodes are known":         {level: 7},
	} {
		s := &vaultpb.StatusReply{FeatureLevel: c.level, Leaderless: c.leaderless}
		for _, level := range c.understands {
			s.Nodes = append(s.Nodes, &vaultpb.NodeStatus{Understands: level})
		}
		namesRaise := func(text string) bool { return strings.Contains(text, "conclave level raise") }
		got, warnings := advice.RaisableTo(s), advice.Warnings(s, time.Time{})
		tooLow := c.level > 0 && c.level < fsm.ServingLevel
		if got != c.want || slices.ContainsFunc(warnings, namesRaise) != (c.want != 0 || tooLow) {
			t.Errorf("%s: level %d with %q, want level %d", name, got, warnings, c.want)
		}
	}
}

func TestARestartBelowTheServingLevelNamesWhatIsLeftToDo(t *testing.T) {
	const viaRelease, stopAll = "bring every node to 1.0.0-rc.2", "stop all nodes with the custodians present"
	for understands, needsUpgrade := range map[uint32]bool{fsm.ServingLevel - 1: true, fsm.ServingLevel: false} {
		s := &vaultpb.StatusReply{FeatureLevel: fsm.ServingLevel - 1, Nodes: []*vaultpb.NodeStatus{{Id: "n1", Understands: understands}}}
		err := advice.CanRestart(s, "n1")
		if err == nil || !strings.HasSuffix(err.Error(), "conclave level raise 7") ||
			strings.Contains(err.Error(), viaRelease) != needsUpgrade || strings.Contains(err.Error(), stopAll) != needsUpgrade {
			t.Errorf("the node supports level %d: %v", understands, err)
		}
	}
}
