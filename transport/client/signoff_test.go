package client_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestASignOffReportsSkippedVersionsAndDestructions(t *testing.T) {
	const month = 30 * 24 * time.Hour
	ctx, c := t.Context(), transporttest.Start(t).Client(nil)
	class := valueOf(c.GetClass(ctx, &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name = "retiring"
	class.ProtectInUse = durationpb.New(month)
	class.AutoDestroy = durationpb.New(month)
	valueOf(c.CreateClass(ctx, &vaultpb.CreateClassRequest{Class: class}))
	keys := c.Keys()
	made := valueOf(keys.Create(ctx, "k", "aes-256-gcm", &client.KeyOptions{Class: class.GetName()}))
	valueOf(keys.Rotate(ctx, "k"))
	valueOf(keys.Rotate(ctx, "k"))
	valueOf(keys.SignOff(ctx, "k", 2, ""))
	valueOf(keys.WithdrawSignOff(ctx, "k", 1, ""))

	got := valueOf(keys.SignOff(ctx, "k", 3, ""))
	if !slices.Equal(got.Versions, []uint32{2}) || len(got.Skipped) != 1 {
		t.Fatalf("by range: %+v", got)
	}
	if s := got.Skipped[0]; s.Version != 1 || s.Cause != "command" || s.At.Before(made.CreatedAt) {
		t.Errorf("skipped: %+v", s)
	}
	if len(got.DestroyAt) != 1 || !got.DestroyAt[2].After(made.CreatedAt.Add(month)) {
		t.Errorf("destructions: %v", got.DestroyAt)
	}
	if got = valueOf(keys.SignOffVersion(ctx, "k", 1, "")); !slices.Equal(got.Versions, []uint32{1}) {
		t.Errorf("by version: %+v", got)
	}
	if _, err := keys.SignOffVersion(ctx, "k", 3, ""); !errors.Is(err, kind.InvalidArgument) {
		t.Errorf("the primary version: %v", err)
	}
}
