package advice_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestMasterKey(t *testing.T) {
	for want, status := range map[string]*vaultpb.StatusReply{
		"":             {FeatureLevel: 3},
		"post-quantum": {FeatureLevel: 3, MasterGeneration: 2, MasterPostQuantum: true},
		"post-quantum since 1970-01-01; for older keys, see: conclave help rotate-master": {
			FeatureLevel: 3, MasterGeneration: 2, MasterPostQuantum: true, Rotation: &vaultpb.Rotation{FirstPostQuantum: true},
		},
		"not post-quantum; run: conclave ceremony rotate-master":                             {FeatureLevel: 3, MasterGeneration: 1},
		"not post-quantum; after conclave level raise, run: conclave ceremony rotate-master": {FeatureLevel: 2, MasterGeneration: 1},
	} {
		if got := advice.MasterKey(status); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
