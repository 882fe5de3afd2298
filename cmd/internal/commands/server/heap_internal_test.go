package server

import "testing"

func TestSmallHeapsGrowMoreThanLargeOnes(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 24 << 20: 300, 48 << 20: 100, 200 << 20: 25, 1 << 40: 25} {
		if got := heapPercent(live); got != want {
			t.Errorf("a heap of %d MiB may grow by %d %%, want %d", live>>20, got, want)
		}
	}
}
