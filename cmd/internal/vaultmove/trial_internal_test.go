package vaultmove

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnIncompleteMoveIsGivenUpOnlyByName(t *testing.T) {
	for _, c := range []struct {
		complete, named bool
		result          Result
		warns           bool
	}{{true, false, Planned, false}, {true, true, Planned, false}, {false, true, Planned, true}, {false, false, Blocked, true}} {
		key := &vaultpb.Key{Name: "shop/k", Source: "vault", NoRotation: true, MoveComplete: c.complete}
		if got, err := checkTrial(t.Context(), nil, key, c.named); err != nil || got.Result != c.result || (got.Problem != "") != c.warns {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}
