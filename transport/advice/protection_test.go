package advice_test

import (
	"strings"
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

func TestADroppedControlIsNamedWithItsReleaseAndLevel(t *testing.T) {
	hour := durationpb.New(time.Hour)
	asked := &vaultpb.Class{Name: "c", Mfa: true, ProtectInUse: durationpb.New(0), PublishBefore: hour, AutoDestroy: hour}
	const want = "class c was stored without publish_before, which needs release 0.6 on every node, and feature level 5"
	for _, stored := range []*vaultpb.Class{{}, nil} { // nil: the request failed
		if err := advice.CheckProtection(asked, stored); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
