package fsm

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/internal/seed"
)

func TestTrimmingChangesNeitherATreeNorItsCopies(t *testing.T) {
	order := seed.Rand(t).Perm(5000)
	tree, dues := newSorted[int, int](), newSchedule()
	for i, n := range order {
		tree.Set(n, n)
		dues.Set(dueEntry{at: Time(n)})
		if i%500 != 499 {
			continue
		}
		tree, dues := tree.copy(), dues.copy()
		t.Cleanup(func() { // after all later insertions
			var dates []int
			dues.Ascend(dueEntry{}, func(e dueEntry) bool { dates = append(dates, int(e.at)); return true })
			want := slices.Sorted(slices.Values(order[:i+1]))
			if !slices.Equal(tree.Keys(), want) || !slices.Equal(tree.Values(), want) || !slices.Equal(dates, want) {
				t.Errorf("the copies after %d insertions have other items", i+1)
			}
		})
	}
}

func TestTrimmingReachesEveryLeaf(t *testing.T) {
	for _, size := range []int{1 << 10, 3000, 1 << 16, 100_000} {
		reached := map[int]bool{}
		for n := size; n <= size+size/2; n++ {
			if rank, due := trimmedAt(n); due {
				reached[rank] = true
			}
		}
		for rank := 0; rank < size; rank += 32 {
			if !reached[rank] {
				t.Fatalf("a tree of %d items has grown by half, and item %d was not set again", size, rank)
			}
		}
	}
}
