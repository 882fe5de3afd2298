package advice_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestADeactivationEndsDecryptionOnlyAfterTheRecipientPeriod(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	versions := []*vaultpb.KeyVersion{
		{Version: 1, State: "compromised", RecipientPeriodEndsAt: timestamppb.New(now)},
		{Version: 2, State: "active", RecipientPeriodEndsAt: timestamppb.New(now)},
		{Version: 3, State: "active", RecipientPeriodEndsAt: timestamppb.New(now.Add(time.Second))},
		{Version: 4, State: "active"},
	}
	for _, c := range []struct {
		algorithm string
		version   uint32
		want      []uint32
	}{{"aes-256-gcm", 0, []uint32{2}}, {"aes-256-gcm", 3, nil}, {"ed25519", 0, nil}} {
		k := &vaultpb.Key{Algorithm: c.algorithm, Versions: versions}
		if got := advice.UnreadableOnceDeactivated(k, c.version, now); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
