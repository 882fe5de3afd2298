package advice_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestReleasesOfAMixedCluster(t *testing.T) {
	const second, third = "v0.0.0-20261227113424-1f413370ace6", "v0.0.0-20261229233053-32b1ffaead65"
	for want, versions := range map[string][]string{
		"0.4-dev":                       {"0.4-dev", "0.4-dev", "0.4-dev"},
		"0.4-dev (n1, n3)":              {"0.4-dev", "", "0.4-dev"},
		"0.3 (n1, n3), 0.4-dev (n2)":    {third, "0.4-dev", third},
		"0.2 (n1), 0.3 or earlier (n2)": {second, "(devel)"},
		third + "+dirty":                {third + "+dirty"},
		"":                              {""},
	} {
		var nodes []*vaultpb.NodeStatus
		for i, version := range versions {
			nodes = append(nodes, &vaultpb.NodeStatus{Id: fmt.Sprint("n", i+1), Version: version})
		}
		if got := advice.Releases(nodes); got != want {
			t.Errorf("%q is shown as %q, want %q", versions, got, want)
		}
	}
}
