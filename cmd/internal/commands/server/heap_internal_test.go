package server

import "testing"

func TestSmallHeapsGrowMoreThanLargeOnes(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 24 << 20: 300, 64 << 20: 100, 128 << 20: 50, 256 << 20: 25, 1 << 40: 25} {
		if got := heapPercent(live); got != want {
			t.Errorf("a heap of %d MiB may grow by %d %%, want %d", live>>20, got, want)
		}
	}
}
