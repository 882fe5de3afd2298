package store_test

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
)

// A node can finish its own snapshot after newer ones have arrived from the leader.
func TestAnOvertakenSnapshotIsNoDiskFailure(t *testing.T) {
	files := ok(store.OpenSnapshots(t.TempDir(), 2, nil, hclog.NewNullLogger(), nil))(t)
	_, addresses := raft.NewInmemTransport("")
	for _, index := range []uint64{30, 20, 10} {
		if err := ok(files.Create(1, index, 1, raft.Configuration{}, 1, addresses))(t).Close(); err != nil {
			t.Fatalf("snapshot %d: %v", index, err)
		}
	}
	if kept := ok(files.List())(t); len(kept) != 2 || kept[0].Index != 30 {
		t.Errorf("kept: %v", kept)
	}
}
