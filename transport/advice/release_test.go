package advice_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestReleasesOfAMixedCluster(t *testing.T) {
	for want, versions := range map[string][]string{
		"1.1-dev":                    {"1.1-dev", "1.1-dev", "1.1-dev"},
		"1.1-dev (n1, n3)":           {"1.1-dev", "", "1.1-dev"},
		"1.0 (n1, n3), 1.1-dev (n2)": {"1.0", "1.1-dev", "1.0"},
		"":                           {""},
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
