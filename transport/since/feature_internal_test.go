package since

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestReleasesOfOneLevelDifferByTheirNumbers(t *testing.T) {
	const added Feature = "Example.field"
	table := releases
	t.Cleanup(func() { releases = table })
	releases = slices.Clone(table)
	releases[slices.IndexFunc(table, func(r release) bool { return r.number == "1.0" })] = release{"1.0", 6, []Feature{added}}

	for version, want := range map[string]bool{
		"0.7-dev": false, "0.7": false, "0.7.1": false, "1.0.0-dev": true, "1.0.0-rc.1": true, "1.0.0": true, "1.1": true,
	} {
		node := &vaultpb.NodeStatus{Understands: 6, Version: version}
		status := &vaultpb.StatusReply{FeatureLevel: 6, Nodes: []*vaultpb.NodeStatus{node}}
		if added.KnownTo(node) != want || added.Everywhere(status) != want || !SignOffVersion.KnownTo(node) {
			t.Errorf("a node of %s has the features of 0.7, and those of 1.0: want %t", version, want)
		}
	}
	for level, want := range map[uint32]bool{6: false, 7: true} {
		if got := added.InForce(&vaultpb.StatusReply{FeatureLevel: level}); got != want {
			t.Errorf("at level %d, InForce is %t", level, got)
		}
	}
}
