package client

import (
	"context"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAStuckStreamKeepsNothingOfCallersWhoGaveUp(t *testing.T) {
	e, stuck := &endpoint{}, &stream{waiting: map[uint64]*waiter{}}
	e.streams.current = stuck
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	answered, err := e.streamed(ctx, true, demand{}, vaultpb.NewItem(&vaultpb.EncryptRequest{Name: "k"}), &vaultpb.EncryptReply{})
	if !answered || err == nil || len(stuck.unsent)+len(stuck.waiting) != 0 {
		t.Errorf("%v, %v; %d unsent and %d waiting", answered, err, len(stuck.unsent), len(stuck.waiting))
	}
}
