package store_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
)

// watched is an inner store that tells of each transaction before it begins.
type watched struct {
	*raft.InmemStore
	before func(what string)
}

func (w *watched) DeleteRange(lowest, highest uint64) error {
	w.before("delete")
	return w.InmemStore.DeleteRange(lowest, highest)
}

func (w *watched) StoreLogs(logs []*raft.Log) error {
	w.before("append")
	return w.InmemStore.StoreLogs(logs)
}

func TestAnAppendDoesNotWaitForAWholeCompaction(t *testing.T) {
	const entries = 3000
	for name, c := range map[string]struct {
		lowest, highest, next, first uint64
		want                         []string
	}{
		"compaction":       {1, 2500, entries + 1, 2501, []string{"delete", "append", "delete", "delete"}},
		"conflicting tail": {10, entries, 10, 1, []string{"delete", "append"}},
		"whole log":        {1, entries, 9000, 9000, []string{"delete", "append"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			inner := &watched{raft.NewInmemStore(), func(string) {}}
			s := store.New(inner, inner, store.Checksum{}, nil, store.NewFault(nil))
			add := func(index uint64) {
				if err := s.StoreLog(&raft.Log{Index: index, Term: 1}); err != nil {
					t.Error(err)
				}
			}
			for i := range uint64(entries) {
				add(i + 1)
			}
			var got []string
			inner.before = func(what string) {
				if got = append(got, what); len(got) == 1 {
					go add(c.next)
					synctest.Wait()
				}
			}
			if err := s.DeleteRange(c.lowest, c.highest); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			first, _ := inner.FirstIndex()
			last, _ := inner.LastIndex()
			if !slices.Equal(got, c.want) || first != c.first || last != c.next {
				t.Errorf("%s: %v left entries %d to %d, want %v and %d to %d", name, got, first, last, c.want, c.first, c.next)
			}
		})
	}
}
