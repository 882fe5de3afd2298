package transit

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAMinimumThatAnEarlierReleaseSetStillCounts(t *testing.T) {
	for reason, want := range map[string]bool{"superseded": true, "not yet superseded": false} {
		k := &vaultpb.Key{Versions: []*vaultpb.KeyVersion{{Version: 1, State: "deactivated", Reason: reason}}}
		if got := minEncryptionWasSet(k); got != want {
			t.Errorf("%q: %t", reason, got)
		}
	}
}
