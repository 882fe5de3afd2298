package alert_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func TestAShortageOfCPUExplainsAlertsAndRaisesNone(t *testing.T) {
	well := alert.Facts{Node: "n1", CPUShortage: "throttled"}
	sick := well
	sick.Impaired = []string{"n2"}
	sick.Network = []topology.View{{Fitness: map[fsm.NodeID]topology.Fitness{"n1": {DiskSlow: true}}}}
	for _, name := range []string{alert.DiskSlow, "link-impaired"} {
		if got := alert.Describe(name, well); got != "" {
			t.Errorf("%s is raised: %s", name, got)
		}
		if got := alert.Describe(name, sick); !strings.Contains(got, "n1 is short of CPU time: throttled") {
			t.Errorf("%s says %q", name, got)
		}
	}
	own := alert.Describe(alert.DiskSlow, sick)
	sick.Node = "n3"
	merged := alert.Merge(map[string][]alert.Alert{
		"n1": {{Name: alert.DiskSlow, Since: 2, What: own}},
		"n3": {{Name: alert.DiskSlow, Since: 1, What: alert.Describe(alert.DiskSlow, sick)}},
	}, nil, nil)
	if len(merged) != 1 || merged[0].What != own {
		t.Errorf("the cluster's list has lost the cause: %+v", merged)
	}
	if got := alert.Describe(alert.DiskSlow, sick); strings.Contains(got, "CPU") {
		t.Errorf("the CPU of n3 is blamed for the disk of n1: %s", got)
	}
}
