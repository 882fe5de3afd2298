package e2e_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/commands/bench"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// BenchmarkWrite is what a write takes through the leader and through a follower, one after another.
func BenchmarkWrite(b *testing.B) {
	c := dev(b)
	keys := 0
	for _, through := range []struct {
		role string
		node *member
	}{{"leader", c.leader(b)}, {"follower", c.follower(b)}} {
		api := c.sdk(b, c.admin, through.node.api)
		b.Run("create/"+through.role, func(b *testing.B) {
			for b.Loop() {
				keys++
				if _, err := api.CreateKey(b.Context(), &vaultpb.CreateKeyRequest{Name: fmt.Sprintf("bench/%d", keys), Algorithm: "ed25519"}); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("rotate/"+through.role, func(b *testing.B) {
			for b.Loop() {
				if _, err := api.RotateKey(b.Context(), &vaultpb.RotateKeyRequest{Name: "bench/1"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestBenchCluster: every figure came from somewhere, and no process and no file is left.
func TestBenchCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var r bench.ClusterReport
	caller{env: map[string]string{"TMPDIR": dir}}.document(t, &r, "bench", "cluster", "--time", "50ms", "--connections", "2",
		"--keys", "50", "--kills", "1")
	if r.Nodes != 3 || r.Idle <= 0 || len(r.Operations) < 15 || r.Keys != 50 || r.Resident <= 0 || len(r.Pauses) != 1 || r.Pauses[0] <= 0 {
		t.Errorf("%+v", r)
	}
	for _, c := range r.Operations {
		if c.Rate <= 0 || c.Median <= 0 || c.P99 < c.Median || (c.Beside != "") != (c.Floor > 0 && c.Ratio != 0) {
			t.Errorf("%+v", c)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
