package advice_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAProtectionThatAnOlderNodeDropsIsAnError(t *testing.T) {
	with, without := &vaultpb.Class{ProtectInUse: durationpb.New(time.Hour)}, &vaultpb.Class{}
	if err := advice.CheckProtection(with, without); kind.Of(err) != kind.Unsupported {
		t.Errorf("got %v", err)
	}
	if advice.CheckProtection(with, with) != nil || advice.CheckProtection(without, without) != nil {
		t.Error("a class that was stored as it was sent is an error")
	}
}
