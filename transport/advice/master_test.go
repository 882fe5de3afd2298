package advice_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestMasterKey(t *testing.T) {
	for want, status := range map[string]*vaultpb.StatusReply{
		"":             {},
		"post-quantum": {MasterGeneration: 2, MasterPostQuantum: true},
		"post-quantum since 1970-01-01; for older keys, see: conclave help rotate-master": {
			MasterGeneration: 2, MasterPostQuantum: true, Rotation: &vaultpb.Rotation{FirstPostQuantum: true},
		},
		"not post-quantum; run: conclave ceremony rotate-master": {MasterGeneration: 1},
	} {
		if got := advice.MasterKey(status); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
