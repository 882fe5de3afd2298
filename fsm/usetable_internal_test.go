package fsm

import (
	"reflect"
	"testing"
)

// Each record replaces each other one, so every change between the brief and the full form occurs.
func TestTheTableOfUsesLosesNothing(t *testing.T) {
	used := func(a UseAccount) []VersionUse { return []VersionUse{{Version: 2, LastUsed: 7, Protected: a}} }
	const brief = 2
	records := []Use{
		{Versions: used(UseAccount{})},
		{Versions: used(UseAccount{Spent: Amount{Operations: 1<<32 - 1}})},
		{Versions: used(UseAccount{Spent: Amount{Operations: 1 << 32}})},
		{Versions: used(UseAccount{Spent: Amount{Bytes: 1}})},
		{Versions: used(UseAccount{Blocks: []UseBlock{}})},
		{Versions: used(UseAccount{Blocks: []UseBlock{{Node: "n1"}}})},
		{Versions: used(UseAccount{}), Limit: UseLimit{Amount: Amount{Operations: 1}}},
		{Versions: used(UseAccount{}), Limited: UseAccount{Blocks: []UseBlock{}}},
		{Versions: []VersionUse{{Version: 1}, {Version: 2}}},
		{},
	}
	rows := newUseRecordsKind(0)
	for _, first := range records {
		for i, second := range records {
			var before, after State
			first.Key, second.Key = "id", "id"
			rows.init(&before)
			before.uses.set(&first)
			rows.copy(&before, &after)
			after.uses.set(&second)
			if old, now := before.uses.get("id"), after.uses.get("id"); !reflect.DeepEqual(old, &first) || !reflect.DeepEqual(now, &second) {
				t.Errorf("got %+v and then %+v, want %+v and then %+v", old, now, first, second)
			}
			if full := after.uses.getFull("id") != nil; full != (i >= brief) {
				t.Errorf("%+v is kept in full: %v", second, full)
			}
			if after.uses.delete("id"); after.uses.get("id") != nil {
				t.Errorf("%+v is not deleted", second)
			}
		}
	}
}
