package audit

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnInterruptedVerificationBlamesNoNode(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	unread := &logCopy{head: &vaultpb.TreeHead{Node: "n1", Size: 1}, page: []*vaultpb.Record{{}}}
	v := &verification{allowMissing: true, copies: []*logCopy{unread}}
	if err := v.compare(ctx, 0); !errors.Is(err, context.Canceled) || len(v.missing) > 0 {
		t.Errorf("%v, with these nodes missing: %v", err, v.missing)
	}
}
